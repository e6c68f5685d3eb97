/**
 * Queue of planned disruptions: leaving a node that is in maintenance or degraded, and moving to new launcher pods.
 *
 * Each leaves the guest unprotected until a resync completes, so guests take turns. A guest records when it was queued
 * (turnAt in its pair's notes), and the longest waiter proceeds. Its turn lasts until it is redundant again or cannot
 * become so, and at most ten minutes, so that a stuck guest does not block the queue. Launcher updates wait equally
 * long for a guest that is unprotected for another reason, and not at all for one whose node is lost.
 *
 *   idle --has an unblocked request--> queued --its turn--> moved --redundant again--> idle
 */
import { type ClusterNode, type Vmi } from "../objects/cluster-objects.ts";
import { findLack } from "../objects/hand-over-needs.ts";
import { findMaintenance, nameMaintenance } from "../objects/maintenance.ts";
import { type PairBrief } from "../objects/pair-brief.ts";
import { findWhyToFlee, isStandbyShunned } from "./degraded-nodes.ts";
import { type Misplacement } from "./misplacement.ts";
import { LOSS_GRACE_MS, readNodeState } from "../objects/node-fitness.ts";
import {
  findMoveLack,
  isAwayFor,
  isMaintained,
  isUnderWay,
  type PairView,
  peerOf,
  type PairSide,
} from "../guest/pair-view.ts";
import { type Action, type Observed } from "../guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";

/** Time for a write to become visible to other pairs. */
const SETTLE_MS = 2_000;
const TURN_LIMIT_MS = 600_000;

export type Wish =
  /** Starts a replica's successor; see sides/namespace-move.ts. */
  | { readonly tag: "prepare"; readonly why: string; readonly actions: readonly Action[] }
  /** Switches over to the standby. An urgent request waits for its turn, but not for work on other nodes. */
  | { readonly tag: "leave"; readonly why: string; readonly isUrgent?: boolean }
  /** Moves the standby to another node, although it is in sync. */
  | { readonly tag: "giveUp"; readonly why: string }
  /** Recreates the standby's VMI. */
  | { readonly tag: "renew"; readonly why: string; readonly vmi: Vmi };

export type Work = {
  readonly wish: Wish | undefined;
  /** The time at which this guest's turn began. */
  readonly turnAt: string | undefined;
  readonly says: string | undefined;
  /** The maintenance window for which this guest has no work left. */
  readonly settledFor: string | undefined;
};

export const noWork: Work = { wish: undefined, turnAt: undefined, says: undefined, settledFor: undefined };

export type Need = {
  /** A replacement for the standby's node, if that is in maintenance or violates the placement. */
  readonly substitute: ClusterNode | undefined;
  /** A group or anti-affinity violation; see misplacement.ts. */
  readonly misplaced: Misplacement | undefined;
  /** The next step of a move into the VM's namespace. */
  readonly move?: Wish | undefined;
};

/** Plans the guest's work. The result has a request only when it is this guest's turn. */
export function planWork(observed: Observed, view: PairView, { substitute, misplaced, move }: Need): Work {
  const wish = findWish(observed, view, { substitute, misplaced, move });
  const settledFor = findSettled(view, wish !== undefined || substitute !== undefined || isUnderWay(view));
  if (wish === undefined) {
    return { ...noWork, turnAt: keepsTurn(observed, view, substitute) ? view.notes.turnAt : undefined, settledFor };
  }
  const hold = findHold(observed, view, wish);
  if (hold !== undefined) {
    return { ...noWork, says: `${wish.why}; it waits ${hold}`, settledFor };
  }
  const turnAt = isFresh(view.notes.turnAt, observed.nowMs)
    ? view.notes.turnAt
    : new Date(observed.nowMs).toISOString();
  const before = findEarlier(observed, view, turnAt);
  const isTurn = before === undefined && observed.nowMs - Date.parse(turnAt) >= SETTLE_MS;
  const after = before === undefined ? "" : `; it waits for ${before.guest}`;
  return { wish: isTurn ? wish : undefined, turnAt, says: `${wish.why}${after}`, settledFor };
}

function findWish(observed: Observed, view: PairView, { substitute, misplaced, move }: Need): Wish | undefined {
  const { primary } = view;
  if (primary === undefined || !view.isWhole) {
    return undefined;
  }
  const standby = peerOf(view, primary);
  if (!isMaintained(primary) && !isMaintained(standby)) {
    const renewal = observed.settings.renewsLaunchers ? findRenewal(primary, standby) : undefined;
    return mindHardware(observed, view, findBetterPlace({ substitute, misplaced, move }) ?? renewal);
  }
  if (isMaintained(primary)) {
    return isMaintained(standby) ? undefined : { tag: "leave", why: `${primary.node} is in maintenance` };
  }
  return substitute === undefined ? undefined : { tag: "giveUp", why: `${standby.node} is in maintenance` };
}

/** Evacuating degraded hardware takes precedence, and no other request may move the guest back onto it. */
function mindHardware(observed: Observed, view: PairView, wish: Wish | undefined): Wish | undefined {
  const why = findWhyToFlee(observed, view);
  if (why !== undefined) {
    return { tag: "leave", why, isUrgent: true };
  }
  return wish?.tag === "leave" && isStandbyShunned(observed, view) ? undefined : wish;
}

function findBetterPlace({ substitute, misplaced, move }: Need): Wish | undefined {
  if (misplaced === undefined || substitute === undefined) {
    return move;
  }
  return { tag: misplaced.side === "primary" ? "leave" : "giveUp", why: misplaced.why };
}

/** The standby is renewed first, so that the guest then moves to a side that is new already. */
function findRenewal(primary: PairSide, standby: PairSide): Wish | undefined {
  if (primary.state.obstacle !== undefined || standby.state.obstacle !== undefined) {
    return undefined;
  }
  if (standby.vmi !== undefined && standby.isOutdated) {
    return { tag: "renew", why: `the launcher of its standby on ${standby.node} is outdated`, vmi: standby.vmi };
  }
  return primary.isOutdated ? { tag: "leave", why: `its launcher on ${primary.node} is outdated` } : undefined;
}

/** Finds what prevents the guest from being queued. */
function findHold(observed: Observed, view: PairView, wish: Wish): string | undefined {
  const lack = wish.tag === "leave" ? findMoveLack(view) : findLack(view.primary?.report);
  if (lack !== undefined) {
    return `for ${lack}`;
  }
  return wish.tag === "leave" && wish.isUrgent === true ? undefined : findHoldOfOthers(observed, view, wish);
}

function findHoldOfOthers(observed: Observed, { primary, sides }: PairView, wish: Wish): string | undefined {
  const { others, nodes } = observed;
  const emptied = sides.find(isMaintained)?.node;
  if (emptied !== undefined) {
    const isFirst = wish.tag !== "giveUp" || !others.some((other) => other.primary === emptied && other.isWhole);
    return isFirst || primary === undefined ? undefined : `until no VM runs on ${emptied} any more`;
  }
  const marked = nodes.find((node) => findMaintenance(node) !== undefined);
  if (marked !== undefined) {
    return `for the end of the maintenance of ${marked.metadata.name}`;
  }
  const broken = others.find((other) => mayBecomeWhole(observed, other));
  return broken === undefined ? undefined : `until ${broken.guest} is protected again`;
}

function mayBecomeWhole({ nodes, agents, nowMs }: Observed, other: PairBrief): boolean {
  const isLostNode = (name: string): boolean => isAwayFor(readNodeState(name, nodes, agents), nowMs, LOSS_GRACE_MS);
  return !other.isWhole && isFresh(other.syncChangedAt, nowMs) && !other.nodes.some(isLostNode);
}

const isFresh = (turnAt: string | undefined, nowMs: number): turnAt is string =>
  turnAt !== undefined && elapsedSince(Date.parse(turnAt), nowMs) < TURN_LIMIT_MS;

function findEarlier({ others, nowMs }: Observed, { pair }: PairView, turnAt: string): PairBrief | undefined {
  const own = pair.metadata.name;
  return others.find(
    (other) =>
      isFresh(other.turnAt, nowMs) && (other.turnAt < turnAt || (other.turnAt === turnAt && other.guest < own)),
  );
}

/** True while the work that started in this turn is in progress. */
function keepsTurn({ nowMs }: Observed, view: PairView, substitute: ClusterNode | undefined): boolean {
  const { primary, notes, isWhole, hasEnded } = view;
  if (!isFresh(notes.turnAt, nowMs) || isWhole || hasEnded) {
    return false;
  }
  return primary === undefined || substitute !== undefined || peerOf(view, primary).state.obstacle === undefined;
}

/** Finds a maintenance that requires no move: the guest is shut down, never ran, or has only its standby on that node. */
function findSettled({ sides, primary, hasEnded, isNew }: PairView, hasMoves: boolean): string | undefined {
  const [side, ...more] = sides.filter(isMaintained);
  const maintenance = findMaintenance(side?.state.node);
  if (side === undefined || maintenance === undefined || more.length > 0 || hasMoves) {
    return undefined;
  }
  const isElsewhere = hasEnded || isNew || (primary !== undefined && primary !== side);
  return isElsewhere ? nameMaintenance(side.node, maintenance) : undefined;
}
