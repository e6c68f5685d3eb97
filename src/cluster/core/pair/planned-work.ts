/**
 * Work on a guest that can wait: it leaves a node that is in maintenance or ails, and its instances move to new launchers.
 *
 * Each of it takes the guest's protection away until a copy is whole again, so guests take turns. A guest that wants something
 * writes down since when (turnAt, in its pair's notes), and goes when nobody has waited for longer; it has the turn until it is
 * whole again, or cannot become so here, or for ten minutes at most, so that one that is stuck holds up nobody for ever. For the
 * same time new launchers wait for a guest that is not whole for another reason, and not at all for one whose node is lost.
 *
 *   nothing to do --wants something, nothing holds it--> waiting --its turn--> moved --whole again--> nothing to do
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

/** Other pairs see what is written a moment later. */
const SETTLE_MS = 2_000;
const TURN_LIMIT_MS = 600_000;

export type Wish =
  /** A replica's successor is to start; see sides/namespace-move.ts. */
  | { readonly tag: "prepare"; readonly why: string; readonly actions: readonly Action[] }
  /** The guest is to be handed over to its standby. If that is urgent, it waits for its turn, but not for work on other nodes. */
  | { readonly tag: "leave"; readonly why: string; readonly isUrgent?: boolean }
  /** The standby is to be on another node, though it is in sync. */
  | { readonly tag: "giveUp"; readonly why: string }
  /** The standby is to have another instance. */
  | { readonly tag: "renew"; readonly why: string; readonly vmi: Vmi };

export type Work = {
  readonly wish: Wish | undefined;
  /** The time at which this guest's turn began. */
  readonly turnAt: string | undefined;
  readonly says: string | undefined;
  /** The maintenance for which there is nothing to do any more. */
  readonly settledFor: string | undefined;
};

export const noWork: Work = { wish: undefined, turnAt: undefined, says: undefined, settledFor: undefined };

export type Need = {
  /** The node that could take the place of the standby's, which is in maintenance, or not where it is wanted. */
  readonly substitute: ClusterNode | undefined;
  /** Why other guests want this one elsewhere; see misplacement.ts. */
  readonly misplaced: Misplacement | undefined;
  /** The next step of a move into the VM's namespace. */
  readonly move?: Wish | undefined;
};

/** Plans the guest's work. The result has a wish only when it is this guest's turn. */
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

/** To leave hardware that predicts a failure comes before a wish that can wait, and no such wish leads back there. */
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

/** What has to end before the guest may even ask for its turn. */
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
    return isFirst || primary === undefined ? undefined : `until no guest runs on ${emptied} any more`;
  }
  const marked = nodes.find((node) => findMaintenance(node) !== undefined);
  if (marked !== undefined) {
    return `for the end of the maintenance of ${marked.metadata.name}`;
  }
  const broken = others.find((other) => mayBecomeWhole(observed, other));
  return broken === undefined ? undefined : `until ${broken.guest} is whole`;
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

/** Whether the work that was begun in this turn goes on. */
function keepsTurn({ nowMs }: Observed, view: PairView, substitute: ClusterNode | undefined): boolean {
  const { primary, notes, isWhole, hasEnded } = view;
  if (!isFresh(notes.turnAt, nowMs) || isWhole || hasEnded) {
    return false;
  }
  return primary === undefined || substitute !== undefined || peerOf(view, primary).state.obstacle === undefined;
}

/** The maintenance of a node from which nothing of this guest has to move: it rests, it never ran, or only its standby is there. */
function findSettled({ sides, primary, hasEnded, isNew }: PairView, hasMoves: boolean): string | undefined {
  const [side, ...more] = sides.filter(isMaintained);
  const maintenance = findMaintenance(side?.state.node);
  if (side === undefined || maintenance === undefined || more.length > 0 || hasMoves) {
    return undefined;
  }
  const isElsewhere = hasEnded || isNew || (primary !== undefined && primary !== side);
  return isElsewhere ? nameMaintenance(side.node, maintenance) : undefined;
}
