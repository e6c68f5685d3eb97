/**
 * Node selection for the start of a stopped VM. The owner is preferred. After a clean stop the other replica starts it if the
 * owner cannot (replication/core/cold-start.ts).
 *
 * That choice ends when the owner asks the quorum for permission to boot, so the owner waits until its pod is scheduled, and
 * has checked its volumes. The choice is only a request: if both replicas act on it, the quorum selects one.
 */
import type { StalledReason } from "../../../api/conditions.ts";
import type { PairPower } from "../../../api/power.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import {
  isCold,
  isLost,
  type PairSide,
  type PairView,
  peerOf,
  hasExaminedVolumes,
} from "../../../cluster/core/guest/pair-view.ts";
import {
  findOwnerSide,
  findRunningSide,
  hasLiveInstance,
  isSideDown,
  isStopRequested,
} from "../../../cluster/core/guest/power-view.ts";
import { findCondition, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import type { GuestNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { isNodeReady, LOSS_GRACE_MS } from "../../../cluster/core/objects/node-eligibility.ts";
import { findQuorumFailure } from "../../../cluster/core/objects/switchover-preconditions.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findStartProblem } from "../../../cluster/core/sides/start-check.ts";
import { findSchedulerRefusal } from "../../../cluster/core/pair/unschedulable.ts";
import { evaluateSideCopy, findBootingStandby } from "../../../cluster/core/guest/copy-state.ts";
import { adviseOverride } from "../../../cluster/core/sides/replica-choice.ts";
import { findStartFailure } from "../../../cluster/core/sides/start-failure.ts";
import { isCheckingVolumes } from "./volume-check.ts";
import type { ReplicaContent } from "../../../api/replica-content.ts";

type ColdStartNote = GuestNotes["coldStart"];

/** The other replica needs a pod to check its volumes before it can take the VM. */
const CLAIM_TIMEOUT_MS = 180_000;

/** Set from the end of a stop until the VM runs. `power` is the state that is about to be applied. */
export function planColdStart(context: GuestContext, view: PairView, power: PairPower | undefined): ColdStartNote {
  const before = view.notes.coldStart;
  const isStarting = power?.state === "Running" && (before !== undefined || isStopRequested(view));
  if (!isStarting || view.isNew || findRunningSide(view) !== undefined) {
    return undefined;
  }
  const { node, mayClaim } = chooseNode(context, view);
  const since = before?.node === node ? before.since : new Date(context.observed.nowMs).toISOString();
  return { node, mayClaim, since };
}

function chooseNode(context: GuestContext, view: PairView): Pick<NonNullable<ColdStartNote>, "node" | "mayClaim"> {
  const owner = findOwnerSide(view);
  const peer = peerOf(view, owner);
  if (!mayHaveCleanStop(view, peer) || isBooting(view, owner)) {
    return { node: owner.node, mayClaim: true };
  }
  const isOwnerBlocked = findProblem(context, view, owner) !== undefined || failsOnlyOn(context, view, owner);
  const isPeerBetter = isOwnerBlocked && findProblem(context, view, peer) === undefined;
  return isPeerBetter ? { node: peer.node, mayClaim: true } : { node: owner.node, mayClaim: isScheduled(owner) };
}

/** True if the owner's pod does not start, as when its volume cannot be mounted. The two replicas then take turns. */
function failsOnlyOn({ observed: { launchers, nowMs } }: GuestContext, view: PairView, owner: PairSide): boolean {
  const { node = owner.node, since = "" } = view.notes.coldStart ?? {};
  const fails = ({ vmi }: PairSide): boolean => vmi !== undefined && findStartFailure(launchers, vmi) !== undefined;
  const elapsedMs = elapsedSince(Date.parse(since), nowMs);
  const isPeersTurn = node === owner.node ? elapsedMs >= LOSS_GRACE_MS : elapsedMs < CLAIM_TIMEOUT_MS;
  return isPeersTurn && fails(owner) && !fails(peerOf(view, owner));
}

/** True if a standby boots the VM by itself, and needs nothing but time for that. */
const isBootingOnStandby = (context: GuestContext, view: PairView): boolean => {
  const standby = findBootingStandby(view);
  return standby !== undefined && findProblem(context, view, standby) === undefined;
};

/** True while the other replica is expected to start the VM in the owner's place. */
function isStartingOnPeer(context: GuestContext, view: PairView): boolean {
  const next = planColdStart(context, view, view.pair.spec.power);
  if (next === undefined) {
    return isBootingOnStandby(context, view);
  }
  return (
    !isCheckingVolumes(view) &&
    next.node !== findOwnerSide(view).node &&
    elapsedSince(Date.parse(next.since), context.observed.nowMs) < CLAIM_TIMEOUT_MS
  );
}

/** True if the side may have the data of the last stop. An unknown copy may try: the quorum refuses it if the VM has run since. */
function mayHaveCleanStop(view: PairView, side: PairSide): boolean {
  const copy = evaluateSideCopy(view, side);
  if (copy !== "unknown") {
    return copy === "current";
  }
  // A new engine reports no content until it has read its record. The note then shows what the previous one reported.
  const { coldStart } = view.notes;
  const wasCandidate = coldStart !== undefined && (!coldStart.mayClaim || coldStart.node === side.node);
  return side.report?.content !== undefined || wasCandidate;
}

/** True once the quorum has permitted this side's boot, so that the other replica would be refused. */
const isBooting = ({ pair }: PairView, { report }: PairSide): boolean =>
  report?.state === "booting" && report.power?.cycle === pair.spec.power?.cycle;

const isScheduled = (side: PairSide): boolean =>
  side.vmi?.status?.nodeName !== undefined && hasLiveInstance(side) && !isTerminating(side.vmi);

/** Returns why the VM cannot start on this side. A cordon does not count once its pod is scheduled. */
function findProblem(context: GuestContext, view: PairView, side: PairSide): string | undefined {
  const { observed } = context;
  const refusal = findSchedulerRefusal(observed, view, side);
  if (refusal?.isLasting === true) {
    return `${side.node}: ${refusal.message}`;
  }
  if (isLost(side, observed.nowMs)) {
    return `${side.node}: ${side.state.blocker ?? "it is unavailable"}`;
  }
  return findStartProblem(context, view, side, { hasPod: isScheduled(side) && !isSideDown(side) });
}

/** Explains why a VM that has to boot stays down. */
export function findBlockedStart(
  context: GuestContext,
  view: PairView,
): { readonly reason: StalledReason; readonly message: string } | undefined {
  const owner = findOwnerSide(view);
  const problem = isOverdue(context, view, owner) ? findProblem(context, view, owner) : undefined;
  if (problem === undefined || isBootingOnStandby(context, view)) {
    return undefined;
  }
  const peer = peerOf(view, owner);
  const other = findProblem(context, view, peer) ?? `${peer.node}: its replica may lack the VM's last writes`;
  const advice = adviseOnLostOwner(context, view);
  return {
    reason: "StartBlocked",
    message: `the VM cannot start: ${problem}; ${other}${advice === undefined ? "" : `; ${advice}`}`,
  };
}

/** Names the remedies for a VM that waits for its owner's node. Undefined if that is Ready, because the VM may then run there. */
export function adviseOnLostOwner(context: GuestContext, view: PairView): string | undefined {
  const owner = findOwnerSide(view);
  if (findRunningSide(view) !== undefined || !isLost(owner, context.observed.nowMs) || isNodeReady(owner.state.node)) {
    return undefined;
  }
  const standby = findBootingStandby(view);
  if (standby === undefined) {
    return `bring ${owner.node} back, which may have newer data; otherwise, once it is certain to be off, ${adviseOverride(context, view, owner, { mayPeerBeUp: false })}`;
  }
  return isSideDown(standby)
    ? `bring ${owner.node} or ${standby.node} back; either boots the VM if the replicas were in sync`
    : `${standby.node} boots the VM once the quorum confirms that its replica was in sync`;
}

/** True if a boot has taken too long. Most causes are brief, and a VM that is not being started may still fail over. */
function isOverdue({ observed: { nowMs } }: GuestContext, view: PairView, owner: PairSide): boolean {
  const { coldStart } = view.notes;
  const hasLasted = (since: string | null | undefined, ms: number): boolean =>
    elapsedSince(Date.parse(since ?? ""), nowMs) >= ms;
  if (isStopRequested(view) || findRunningSide(view) !== undefined) {
    return false;
  }
  if (coldStart !== undefined) {
    return hasLasted(coldStart.since, coldStart.node === owner.node ? LOSS_GRACE_MS : CLAIM_TIMEOUT_MS);
  }
  const ready = owner.state.node && findCondition(owner.state.node, "Ready");
  const changes = [ready, findQuorumFailure(owner.report) ?? ready];
  return (
    view.primary === owner &&
    isCold(owner) &&
    changes.every((each) => hasLasted(each?.lastTransitionTime, LOSS_GRACE_MS))
  );
}

/** Stalls a VM whose owner's engine refuses to boot Empty or Inconsistent volumes, and names the replica to select instead. */
export function findUnusableOwner(
  context: GuestContext,
  view: PairView,
): { readonly reason: "VolumeLost"; readonly message: string } | undefined {
  const { primary: owner } = view;
  const content = owner && readRefusedContent(view, owner);
  if (owner === undefined || content === undefined || isStartingOnPeer(context, view)) {
    return undefined;
  }
  const cause = `its replica on ${owner.node} is ${content.state}${content.message === undefined ? "" : ` (${content.message})`}`;
  const repair =
    content.state === "Empty"
      ? `. If the volume can be put back, do that and delete the VMI ${owner.vmiName.name}`
      : "";
  return {
    reason: "VolumeLost",
    message: `the VM does not boot, because ${cause}: ${adviseOverride(context, view, owner)}${repair}`,
  };
}

/** An unknown copy has not been refused yet. */
const readRefusedContent = (view: PairView, owner: PairSide): ReplicaContent | undefined =>
  isCold(owner) && hasExaminedVolumes(owner) && evaluateSideCopy(view, owner) === "unusable"
    ? owner.report?.content
    : undefined;
