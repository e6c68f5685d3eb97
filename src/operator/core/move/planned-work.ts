/**
 * Queue of planned disruptions, which moves and renewal share: leaving a node that is in maintenance or degraded, moving to other
 * volumes, renewing launchers and hooks, turning on durable commits, and returning to the preferred node.
 *
 * Each leaves the guest unprotected until a resync completes, so guests take turns. A guest records when it was queued
 * (turnAt in its pair's notes), and the longest waiter proceeds. Its turn lasts until it is redundant again or cannot
 * become so, and at most ten minutes, so that a stuck guest does not block the queue. Launcher updates wait equally
 * long for a guest that is unprotected for another reason, and not at all for one whose node is lost.
 *
 *   idle --has an unblocked request--> queued --its turn--> moved --redundant again--> idle
 */
import { type ClusterNode, REVISION_LABEL } from "../../../cluster/core/objects/cluster-objects.ts";
import { findUnmetFailoverCondition } from "../../../cluster/core/objects/switchover-preconditions.ts";
import { findMaintenance, maintenanceIdOf } from "../../../cluster/core/objects/maintenance.ts";
import type { PairSummary } from "../../../cluster/core/objects/pair-summary.ts";
import { findEvacuationReason, shouldAvoidStandby } from "./degraded-nodes.ts";
import type { Misplacement } from "./misplacement.ts";
import { LOSS_GRACE_MS, readNodeState, isNodeReady } from "../../../cluster/core/objects/node-eligibility.ts";
import {
  findSwitchoverBlocker,
  isUnavailableFor,
  isSideInMaintenance,
  isSwitchingOver,
  mayBeFailingOver,
  type PairView,
  peerOf,
  type PairSide,
} from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { findPause, findRetryDelay } from "../../../cluster/core/pair/failed-switchovers.ts";
import type { WorkRequest } from "../../../cluster/core/operation.ts";
import { hasPodNetwork } from "../../../api/network-blockers.ts";

/** Time for a write to become visible to other pairs. */
const SETTLE_MS = 2_000;
const TURN_TIMEOUT_MS = 600_000;

type WorkPlan = {
  readonly request?: WorkRequest | undefined;
  /** The time at which this guest's turn began. */
  readonly turnAt?: string | undefined;
  readonly message?: string | undefined;
  /** The maintenance window for which this guest has no work left. */
  readonly settledFor?: string | undefined;
};

export type WorkInput = {
  /** A replacement for the standby's node, if that is in maintenance or violates the placement. */
  readonly substitute: ClusterNode | undefined;
  /** A violation of the placement; see misplacement.ts. */
  readonly misplaced: Misplacement | undefined;
  /** The next step of a move to other volumes; see operator/core/move/volume-move.ts. */
  readonly move?: WorkRequest | undefined;
  /** The next step of a renewal; see renewal/renewal.ts. */
  readonly renewal?: WorkRequest | undefined;
  /** The next step of a return to the preferred node. */
  readonly returning?: WorkRequest | undefined;
  /** A new session with durable commits; see durable-commits.ts. */
  readonly durability?: WorkRequest | undefined;
  /** A trial has just failed, or the agents are being upgraded. */
  readonly isTrialFutile?: boolean | undefined;
};

/** Plans the guest's work. The result has a request only when it is this guest's turn. */
export function planWork(observed: Observed, view: PairView, input: WorkInput): WorkPlan {
  const { substitute } = input;
  const request = findRequest(observed, view, input);
  const settledFor = findSettled(view, request !== undefined || substitute !== undefined || isSwitchingOver(view));
  if (request === undefined) {
    return { turnAt: holdsTurn(observed, view, substitute) ? view.notes.turnAt : undefined, settledFor };
  }
  const blocker = findBlocker(observed, view, request);
  if (blocker !== undefined) {
    return { message: `${request.reason}; it waits ${blocker}`, settledFor };
  }
  return { ...awaitTurn(observed, view, request), settledFor };
}

function awaitTurn(observed: Observed, view: PairView, request: WorkRequest): WorkPlan {
  if (request.tag === "switchover" && request.isManual === true) {
    return { request, message: request.reason };
  }
  const turnAt = isWithinTurn(view.notes.turnAt, observed.nowMs)
    ? view.notes.turnAt
    : new Date(observed.nowMs).toISOString();
  const before = findEarlier(observed, view, turnAt);
  const isTurn = before === undefined && observed.nowMs - Date.parse(turnAt) >= SETTLE_MS;
  const after = before === undefined ? "" : `; it waits for ${before.guest}`;
  return { request: isTurn ? request : undefined, turnAt, message: `${request.reason}${after}` };
}

function findRequest(observed: Observed, view: PairView, input: WorkInput): WorkRequest | undefined {
  const { primary } = view;
  if (primary === undefined || !view.isRedundant) {
    return undefined;
  }
  const standby = peerOf(view, primary);
  if (!isSideInMaintenance(primary) && !isSideInMaintenance(standby)) {
    return applyHardwarePolicy(observed, view, findOptionalRequest(observed, view, standby, input));
  }
  if (isSideInMaintenance(primary)) {
    return isSideInMaintenance(standby)
      ? undefined
      : { tag: "switchover", reason: `${primary.node} is in maintenance` };
  }
  const reason = `${standby.node} is in maintenance`;
  return input.substitute === undefined ? undefined : { tag: "relocateStandby", reason };
}

/**
 * Selects the first of: a move to another node or to other volumes, a renewal, the switch back after a live protection, the return
 * to the preferred node, and a new session, which any of the others may make needless. None is worth the VM's protection, so an
 * outdated standby gets a trial before a replica ends.
 * Maintenance and failing hardware get none, because their replica is lost in any case.
 */
function findOptionalRequest(
  observed: Observed<"protectedVm">,
  view: PairView,
  standby: PairSide,
  input: WorkInput,
): WorkRequest | undefined {
  return [
    findRelocation(input),
    input.renewal,
    findSwitchBack(observed, view, standby),
    input.returning,
    input.durability,
  ]
    .filter((request) => request !== undefined)
    .map((request) => (standby.isOutdated && endsReplica(request) ? { ...request, needsTrial: true } : request))
    .find(({ needsTrial }) => needsTrial !== true || input.isTrialFutile !== true);
}

const endsReplica = ({ tag }: WorkRequest): boolean => tag !== "prepare" && tag !== "restartSession";

/** Evacuating degraded hardware takes precedence, and no other request may move the guest back onto it. */
function applyHardwarePolicy(
  observed: Observed,
  view: PairView,
  request: WorkRequest | undefined,
): WorkRequest | undefined {
  const reason = findEvacuationReason(observed, view);
  if (reason !== undefined) {
    return { tag: "switchover", reason, isUrgent: true };
  }
  return request?.tag === "switchover" && shouldAvoidStandby(observed, view) ? undefined : request;
}

function findRelocation({ substitute, misplaced, move }: WorkInput): WorkRequest | undefined {
  if (misplaced === undefined || substitute === undefined) {
    return move;
  }
  return { tag: misplaced.side === "primary" ? "switchover" : "relocateStandby", reason: misplaced.reason };
}

/** Requests the return after a live protection. It undoes only that move, so a later switchover or failover stays in effect. */
function findSwitchBack(
  { protectedVm: { spec } }: Observed<"protectedVm">,
  { notes }: PairView,
  standby: PairSide,
): WorkRequest | undefined {
  const isRequested =
    spec.liveProtection?.switchBack === true && (spec.failover.group ?? spec.placement.preferredNode) === undefined;
  const isAtTarget =
    notes.running !== undefined && standby.isVirtualMachine && standby.report?.lastTakeover === undefined;
  return isRequested && isAtTarget && standby.state.blocker === undefined
    ? { tag: "switchover", reason: `its VirtualMachine is on ${standby.node}`, isManual: true }
    : undefined;
}

/** Finds what prevents the guest from being queued. */
function findBlocker(observed: Observed, view: PairView, request: WorkRequest): string | undefined {
  const unmet =
    findPause(observed, view) ??
    (request.tag === "switchover"
      ? (findSwitchoverBlocker(view) ?? findRetryDelay(observed, view))
      : findStandbyNeed(view));
  if (unmet !== undefined) {
    return `for ${unmet}`;
  }
  return request.tag === "switchover" && (request.isUrgent === true || request.isManual === true)
    ? undefined
    : findClusterBlocker(observed, view, request);
}

/** Finds why the standby must not end now. */
const findStandbyNeed = (view: PairView): string | undefined =>
  mayBeFailingOver(view) ? "the end of a failover" : findUnmetFailoverCondition(view.primary?.report);

function findClusterBlocker(
  observed: Observed,
  { primary, sides }: PairView,
  request: WorkRequest,
): string | undefined {
  const { others, nodes } = observed;
  const drainingNode = sides.find(isSideInMaintenance)?.node;
  if (drainingNode !== undefined) {
    const isFirst =
      request.tag !== "relocateStandby" || !others.some((other) => other.primary === drainingNode && other.isRedundant);
    return isFirst || primary === undefined ? undefined : `until no VM runs on ${drainingNode} any more`;
  }
  const maintenanceNode = nodes.find((node) => findMaintenance(node) !== undefined);
  if (maintenanceNode !== undefined) {
    return `for the end of the maintenance of ${maintenanceNode.metadata.name}`;
  }
  const unprotected = others.find((other) => mayRegainRedundancy(observed, other));
  return unprotected === undefined ? undefined : `until ${unprotected.guest} is protected again`;
}

function mayRegainRedundancy({ nodes, agents, nowMs }: Observed, other: PairSummary): boolean {
  const isLostNode = (name: string): boolean =>
    isUnavailableFor(readNodeState(name, nodes, agents), nowMs, LOSS_GRACE_MS);
  return !other.isRedundant && isWithinTurn(other.syncChangedAt, nowMs) && !other.nodes.some(isLostNode);
}

export const isWithinTurn = (turnAt: string | undefined, nowMs: number): turnAt is string =>
  turnAt !== undefined && elapsedSince(Date.parse(turnAt), nowMs) < TURN_TIMEOUT_MS;

function findEarlier({ others, nowMs }: Observed, { pair }: PairView, turnAt: string): PairSummary | undefined {
  const own = pair.metadata.name;
  return others.find(
    (other) =>
      isWithinTurn(other.turnAt, nowMs) && (other.turnAt < turnAt || (other.turnAt === turnAt && other.guest < own)),
  );
}

/** True while the work that started in this turn is in progress. */
function holdsTurn({ nowMs }: Observed<"nowMs">, view: PairView, substitute: ClusterNode | undefined): boolean {
  const { primary, notes, isRedundant, hasShutDown } = view;
  if (!isWithinTurn(notes.turnAt, nowMs) || isRedundant || hasShutDown) {
    return false;
  }
  return primary === undefined || substitute !== undefined || peerOf(view, primary).state.blocker === undefined;
}

/** Finds a maintenance that requires no move: the guest is shut down, never ran, or has only its standby on that node. */
function findSettled({ sides, primary, hasShutDown, isNew }: PairView, hasMoves: boolean): string | undefined {
  const [side, ...more] = sides.filter(isSideInMaintenance);
  const maintenance = findMaintenance(side?.state.node);
  if (side === undefined || maintenance === undefined || more.length > 0 || hasMoves) {
    return undefined;
  }
  const isElsewhere = hasShutDown || isNew || (primary !== undefined && primary !== side);
  return isElsewhere ? maintenanceIdOf(side.node, maintenance) : undefined;
}

/** True while agents of two revisions run. The agent of a node that is down is not replaced, and does not count. */
export function areAgentsUpgrading({ agents, nodes }: Observed<"agents" | "nodes">): boolean {
  const ready = nodes.filter(isNodeReady);
  const names = new Set(ready.map(({ metadata }) => metadata.name));
  const running = agents.filter(({ spec }) => names.has(spec?.nodeName ?? ""));
  return new Set(running.map(({ metadata }) => metadata.labels?.[REVISION_LABEL])).size > 1;
}

/** Explains why an upgrade leaves a switchover to the user: it would break connections of the VM or of its group. */
export function findPodNetworkBlocker(observed: Observed, view: PairView): string | undefined {
  const { name, namespace = "" } = observed.protectedVm.metadata;
  const sides = [view, ...listGroupMembers(observed)].flatMap(({ pair }) => pair?.spec?.sides ?? []);
  return sides.some(({ vmi }) => hasPodNetwork(observed.findVmi(vmi)?.spec))
    ? `a switchover breaks connections on the pod network, so start it yourself: kubectl twinrun switchover ${name} -n ${namespace}`
    : undefined;
}

export function listGroupMembers(observed: Observed<"neighbours" | "protectedVm">): Observed["neighbours"] {
  const { group } = observed.protectedVm.spec.failover;
  return group === undefined
    ? []
    : observed.neighbours.filter((each) => each.protectedVm.spec?.failover?.group === group);
}
