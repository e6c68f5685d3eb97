/**
 * ProtectedVM deletion. A guest created from a template is deleted with all its objects, unless it is to be kept as a
 * VirtualMachine (converted-vm.ts). An adopted VirtualMachine is released without interrupting its guest:
 *
 *   guest on the other side --switchover--> on its own side --intent Release--> released --> pair deleted -->
 *   VirtualMachine restored, second side and volumes deleted --> finalizer removed
 *
 * If the VirtualMachine's own side has moved away, it first gets the claims of a present one; see claim-handover.ts.
 *
 * A template may reference pre-existing claims, as for an imported guest. They belong to the user and are retained, so
 * the guest first moves back to them too, or its later writes would be lost. Users can opt out with an annotation.
 *
 * In both cases the deletion waits while another volume may have newer data; see deletion-guard.ts.
 *
 * A guest that now runs at another site is neither moved back nor released, because it would run twice. Its VMIs are
 * deleted, and an adopted VirtualMachine is restored as Halted.
 *
 * Each pass deletes one object, and the next pass waits until it is gone.
 */
import { DISCARD_DISKS_ANNOTATION, requestAnnotations, parseOverrideRequest } from "../../../api/requests.ts";
import {
  isUnmanagedVmi,
  isMarkedForHalt,
  mayHaveGuest,
  planHalt,
  planNoRestart,
  planStoppedRelease,
  isReserved,
} from "../../../cluster/core/sides/adoption.ts";
import { isTerminating, type VirtualMachine } from "../../../cluster/core/objects/cluster-objects.ts";
import { findCourier, findFailbackSpec, isSuperseded } from "../../../cluster/core/guest/courier-view.ts";
import { hasJustLostPair, isPairLost, describePairLoss } from "../../../cluster/core/guest/lost-pair.ts";
import { wasDeleting, wasStalled } from "../../../cluster/core/guest/recorded-state.ts";
import { isVmReplaced } from "../../../cluster/core/guest/replaced-vm.ts";
import { findSwitchoverBlocker, isCold, type PairView, type PairSide } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, deleteInstance, type Observed } from "../../../cluster/core/guest/plan-types.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findDisplacedOriginWait } from "../../../cluster/core/sides/override-loser.ts";
import { findLostVolume } from "../../../cluster/core/sides/owner-volumes.ts";
import { deletePair } from "../../../cluster/core/sides/object-cleanup.ts";
import { planRemovalAndRestore } from "./final-removal.ts";
import { findConversionBlocker, findSurvivingSide, isConverting, planConvertedVm } from "./converted-vm.ts";
import { findRetainedSide, hasOwnDisks, isDiscarded, listRetainedClaims, mayDiscard } from "./retained-disks.ts";
import type { DeletionStep, HandBack } from "./deletion-step.ts";
import {
  findMissingOriginal,
  findOutdatedRecord,
  findUncopiedWrites,
  describeLastCopy,
  hasSecondCopy,
} from "../retirement/last-copy.ts";
import {
  decidePeerDeletion,
  findUncheckedOwner,
  findUnprovenPeer,
  findUnreleased,
  findUnretiredLoser,
  formatPeerRefusal,
  formatUnreleased,
} from "./deletion-guard.ts";
import {
  findOwnerSide,
  findRunningSide,
  isStopRequested,
  isUnstarted,
  readPower,
  isStoppedBySpec,
} from "../../../cluster/core/guest/power-view.ts";
import { isUsingDisks } from "../../../cluster/core/guest/snapshot-needs.ts";
import { awaitsVolumeCheck, buildFinalCheck, canCheckVolumes, findCheckResult } from "../power/volume-check.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";
import { addStoppedHandover, findHandoverWait } from "./claim-handover.ts";
import { mayBeJointDeletion, planMoveWithdrawal } from "./joint-deletion.ts";
import { hasUserClaims } from "../../../cluster/core/pair/claim-holder.ts";
import type { VmFacts, Outcome } from "../operation.ts";
import { encodeId, ID_ANNOTATION } from "../../../cluster/core/objects/vm-identity.ts";
import { identifyGuest } from "../../../cluster/core/guest/guest-identity.ts";
import { findAnyContext } from "../../../cluster/core/sides/pinned-context.ts";
import { planRoles } from "../../../cluster/core/pair/pair-roles.ts";
import { findUnusableOwner } from "../power/unusable-owner.ts";
import { planFailback } from "../../../recovery/core/plan/plan-failback.ts";

export const FINALIZER = "twinrun.dev/protection";

/** No finalizer can be added to an object that is being deleted. */
export function planFinalizer({ observed }: VmFacts<"observed">): Outcome | undefined {
  const { metadata } = observed.protectedVm;
  const id = encodeId(metadata, identifyGuest(observed).uid);
  const isDone = metadata.finalizers?.includes(FINALIZER) === true && metadata.annotations?.[ID_ANNOTATION] === id;
  return isDone || isTerminating(observed.protectedVm)
    ? undefined
    : { actions: [{ tag: "applyFinalizer", annotations: { [ID_ANNOTATION]: id } }] };
}

export function planDeletion(facts: VmFacts<"observed" | "view" | "protect" | "updatePair">): Outcome | undefined {
  const { observed, view, protect, updatePair } = facts;
  if (!isTerminating(observed.protectedVm) || awaitsFailback(observed, view)) {
    return undefined;
  }
  const [{ guest }, context] = [observed, findAnyContext(observed, view)];
  const step =
    view === undefined
      ? (planWithLostPair(observed, guest) ?? planRemovalAndRestore(observed, guest))
      : addRetiredWarning(
          observed,
          view,
          guardConversion(observed, view, planWithPair(observed, guest, view, context)),
        );
  return carryOut(step, { observed, view, protect, updatePair }, context);
}

function carryOut(
  step: DeletionStep,
  facts: VmFacts<"observed" | "view" | "protect" | "updatePair">,
  context: GuestContext | undefined,
): Outcome {
  const { observed, view, protect, updatePair } = facts;
  const deleting = step.message;
  if (step.tag === "remove") {
    return { actions: step.actions, events: step.events ?? [], findings: { deleting, stalled: step.stalled } };
  }
  if (view === undefined || context === undefined) {
    return { findings: { deleting } };
  }
  if (step.tag === "release") {
    const rolePlan = planRoles(observed, view, { handBackTo: view.primary?.node ?? "" });
    return { actions: updatePair(context, view, { rolePlan, intent: "Release" }), findings: { deleting } };
  }
  // Whatever blocks the VM's move back also blocks the deletion. A stopped VM waits only for its start.
  const { actions, events, findings } = protect(context, view, { handBack: step, holds: ["deletion"] });
  const { power, waitsFor, stalled = findUnusableOwner(context, view) } = findings;
  const wait = waitsFor === undefined || view.hasShutDown ? "" : ` (waiting for ${waitsFor})`;
  return { actions, events, findings: { power, stalled, deleting: deleting + wait } };
}

/** The deletion reads the outcome of a failback from the status, so it also waits until that is written. */
function awaitsFailback(observed: Observed, view: PairView | undefined): boolean {
  const failback = planFailback({ observed, view });
  const written = observed.previous?.recovery?.return?.phase;
  return failback !== undefined && (failback.blocksDeletion || failback.findings.recovery.return?.phase !== written);
}

/** A guest that is to be kept stays protected until its VirtualMachine can be created, and has its pair until that exists. */
function guardConversion(observed: Observed, view: PairView, step: DeletionStep): DeletionStep {
  if (!isConverting(observed) || !endsProtection(view, step)) {
    return step;
  }
  const { node, report } = findSurvivingSide(observed, view);
  const isReleased = report?.role === "released";
  const message = findConversionBlocker(observed, view);
  if (message !== undefined) {
    return isReleased ? { tag: "remove", actions: [], message } : { tag: "handBack", node, message };
  }
  return (
    (step.tag === "remove" ? planConvertedVm(observed, view, isReleased || !mustStayOff(observed, view)) : undefined) ??
    step
  );
}

const mustStayOff = (observed: Observed, view: PairView): boolean =>
  view.hasShutDown || isStoppedBySpec(observed) || isDiscarded(observed) || runsAtOtherSite(view);

function planWithPair(
  observed: Observed,
  guest: string,
  view: PairView,
  context: GuestContext | undefined,
): DeletionStep {
  if (context !== undefined && awaitsVolumeCheck(view)) {
    return planVolumeCheck(observed, view);
  }
  if (isMarkedForHalt(observed) && mayDiscard(observed)) {
    return planDiscard(observed, view);
  }
  if (hasFailedBack(observed) || runsAtOtherSite(view) || isMarkedForHalt(observed)) {
    const step = guardUncopiedWrites(observed, view) ?? planSuperseded(observed, view);
    return guardEnd(observed, view, step, findUnreleased(observed, view));
  }
  return planUnprotect(observed, guest, view, context);
}

function planUnprotect(
  observed: Observed,
  guest: string,
  view: PairView,
  context: GuestContext | undefined,
): DeletionStep {
  const step =
    planLastCopy(observed, view, context) ??
    guardStaleOrigin(observed, view, context) ??
    addStoppedHandover(planHandBack(observed, guest, view), view, context);
  const guarded = guardEnd(observed, view, step, findDoubt(observed, view, context));
  const verdict = context && mayLoseData(observed, view, guarded) ? decidePeerDeletion(context, view) : undefined;
  if (verdict?.tag !== "refused") {
    return guarded;
  }
  return verdict.code === "Uninspected" && view.hasShutDown && hasUncheckedVolumes(observed, view)
    ? planVolumeCheck(observed, view)
    : { tag: "handBack", node: findOwnerSide(view).node, message: formatPeerRefusal(view) };
}

/** A check that has begun ends with a stop in any case, so that the VM is released as a stopped one. */
function planVolumeCheck(observed: Observed, view: PairView): HandBack {
  const { node } = findOwnerSide(view);
  const message =
    `checking that the disks on ${node}, which are retained, still have the stopped VM's data; to skip that, annotate the ` +
    `ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true`;
  const isNeeded = hasUncheckedVolumes(observed, view) && !mayDiscard(observed);
  return { tag: "handBack", node, message, check: isNeeded ? buildFinalCheck(observed, view) : undefined };
}

const hasUncheckedVolumes = (observed: Observed, view: PairView): boolean =>
  canCheckVolumes(findOwnerSide(view)) && findCheckResult(view, buildFinalCheck(observed, view)) === undefined;

const findDoubt = (observed: Observed, view: PairView, context: GuestContext | undefined): string | undefined =>
  findUnreleased(observed, view) ??
  findUnretiredLoser(context, view) ??
  findUnprovenPeer(observed, view) ??
  findUncheckedOwner(view);

/** Postpones a step that would end the protection while `doubt` names data that the user's own disks may lack. */
function guardEnd(observed: Observed, view: PairView, step: DeletionStep, doubt: string | undefined): DeletionStep {
  return doubt !== undefined && mayLoseData(observed, view, step)
    ? { tag: "handBack", node: findOwnerSide(view).node, message: doubt }
    : step;
}

const mayLoseData = (observed: Observed, view: PairView, step: DeletionStep): boolean =>
  endsProtection(view, step) && hasOwnDisks(observed) && !mayDiscard(observed);

/** A release cannot be taken back once it was requested. */
const endsProtection = ({ pair }: PairView, step: DeletionStep): boolean =>
  step.tag === "release" ? pair.spec.intent !== "Release" : step.tag === "remove" && step.stalled === undefined;

/** The user has asked to delete the VM's disks, but may have forgotten these. */
function addRetiredWarning(observed: Observed, view: PairView, step: DeletionStep): DeletionStep {
  const claims = formatUnreleased(observed, view);
  if (step.tag !== "remove" || step.stalled !== undefined || claims === "") {
    return step;
  }
  const message = `retired volumes ${claims} are deleted with the ProtectedVM`;
  return { ...step, events: [...(step.events ?? []), { type: "Warning", reason: "VolumesReleased", message }] };
}

/** Without its agent, nothing would keep the VM from booting half-restored disks. */
function guardRestore(observed: Observed, view: PairView): DeletionStep | undefined {
  const owner = view.sides.find(({ node }) => node === findLastOwner(view));
  const isAffected = isUsingDisks(observed) || owner?.report?.snapshots?.isIncomplete === true;
  if (owner === undefined || !isAffected || !hasOwnDisks(observed)) {
    return undefined;
  }
  const message = `waiting until the VM's disks are completely restored; to give them up, annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true`;
  return mayDiscard(observed) ? planDiscard(observed, view) : { tag: "handBack", node: owner.node, message };
}

function awaitConsent(observed: Observed, reason: string, actions: readonly Action[] = []): DeletionStep {
  const stalled = describeLastCopy(observed, reason);
  return { tag: "remove", actions, message: stalled.message, stalled };
}

function guardUncopiedWrites(observed: Observed, view: PairView): DeletionStep | undefined {
  const isSafe = observed.previous?.recovery?.return?.phase === "Returned" || mayDiscard(observed);
  const reason = isSafe || isMarkedForHalt(observed) || !hasOwnDisks(observed) ? undefined : findUncopiedWrites(view);
  return reason === undefined ? undefined : awaitConsent(observed, reason);
}

/** Undefined if the disks that stay have the guest's data, or can receive it. */
function planLastCopy(observed: Observed, view: PairView, context: GuestContext | undefined): DeletionStep | undefined {
  const guardStep = guardRestore(observed, view) ?? (context && guardOnlyCopy(context, view));
  const reason =
    findMissingOriginal(observed, view, context) ?? (hasOwnDisks(observed) ? findOutdatedRecord(view) : undefined);
  if (guardStep !== undefined || reason === undefined) {
    return guardStep;
  }
  if (mayDiscard(observed)) {
    return planDiscard(observed, view);
  }
  // A user who names the owner repairs the record.
  const forced = parseOverrideRequest(observed.protectedVm.metadata.annotations?.[requestAnnotations.forceOwner]);
  return forced === undefined
    ? awaitConsent(observed, reason, planMoveWithdrawal(view))
    : { tag: "handBack", node: forced.node, message: reason };
}

function guardStaleOrigin(observed: Observed, view: PairView, context?: GuestContext): DeletionStep | undefined {
  const handover = context && findHandoverWait(context, view);
  const wait = handover?.wait ?? findDisplacedOriginWait(observed, view);
  const isGivenUp = mayDiscard(observed) && handover?.isBlocked !== false;
  return wait && (isGivenUp ? planDiscard(observed, view) : { tag: "handBack", ...wait });
}

/** The VirtualMachine must not boot from disks that are stale, or that KubeVirt recreates. */
function planDiscard(observed: Observed, view: PairView): DeletionStep {
  const message = "the VM's newest disks are discarded";
  const actions = isVmReplaced(observed) ? [] : planHalt(observed, message);
  return { tag: "remove", actions: actions.length === 0 ? [deletePair(view)] : actions, message };
}

/** If the retained disks were lost or replaced, the other side's volumes are the only copy. */
function guardOnlyCopy(context: GuestContext, view: PairView): DeletionStep | undefined {
  const { observed } = context;
  const own = findRetainedSide(observed, view);
  if (own === undefined || !bootsNext(view, own) || !hasOwnDisks(observed) || mayDiscard(observed)) {
    return undefined;
  }
  const start = view.hasShutDown ? "run kubectl twinrun start, and then " : "";
  const message =
    `a volume of the VM on ${own.node} is lost, and the deletion would destroy the only copy: ${start}follow the ` +
    `instructions in the Stalled condition; or annotate it with ${DISCARD_DISKS_ANNOTATION}=true to discard the copy`;
  return hasLostData(context, view, own) ? { tag: "handBack", node: own.node, message } : undefined;
}

/** An unknown copy is not lost yet: the deletion waits for its boot (deletion-guard.ts) or its check (volume-check.ts). */
const hasLostData = (context: GuestContext, view: PairView, side: PairSide): boolean =>
  findLostVolume(context, view, side) !== undefined || evaluateSideCopy(view, side) === "unusable";

const bootsNext = (view: PairView, side: PairSide): boolean =>
  view.hasShutDown ? findLastOwner(view) === side.node : view.primary === side && isCold(side);

function planHandBack(observed: Observed, guest: string, view: PairView): DeletionStep {
  if (isConverting(observed)) {
    return planHandBackToSurvivor(observed, view);
  }
  return observed.protectedVm.spec.virtualMachineTemplate === undefined
    ? planHandBackToVm(observed, guest, view)
    : (planHandBackToClaims(observed, view) ?? planClaimsRelease(observed, view) ?? planPairDeletion(view));
}

function planHandBackToSurvivor(observed: Observed, view: PairView): DeletionStep {
  const own = findSurvivingSide(observed, view);
  if (own.report?.role === "released") {
    return planPairDeletion(view);
  }
  const hasNoQemu = view.isNew || isUnstarted(view, own);
  return planStopped(observed, view, { own }) ?? (hasNoQemu ? planPairDeletion(view) : planRelease(view, own));
}

/** Only the owner's release proves that no failover has happened since its last report, and that none will. */
function planClaimsRelease(observed: Observed, view: PairView): DeletionStep | undefined {
  const running = findRunningSide(view);
  const isNeeded =
    running !== undefined && hasUserClaims(running) && hasSecondCopy(view) && listRetainedClaims(observed).length > 0;
  return isNeeded && !mayDiscard(observed) ? planRelease(view, running) : undefined;
}

const hasFailedBack = ({ previous }: Observed): boolean =>
  ["Returned", "Overtaken"].includes(previous?.recovery?.return?.phase ?? "");

/** A report may still show Superseded after a user removed disasterRecovery to resume here, or cancelled a failback. */
function runsAtOtherSite(view: PairView): boolean {
  const courier = findCourier(view);
  const hasPolicy = view.pair.spec.recovery !== undefined && findFailbackSpec(view.pair) === undefined;
  return hasPolicy && courier !== undefined && isSuperseded(courier);
}

function planSuperseded(observed: Observed, view: PairView): DeletionStep {
  const reason = "the VM runs at another site";
  const virtualMachine = isVmReplaced(observed) ? undefined : observed.virtualMachine;
  const halting = virtualMachine === undefined ? [] : planHalt(observed, reason);
  const vmDetail =
    virtualMachine === undefined
      ? ""
      : `; VirtualMachine ${virtualMachine.metadata.name} is released as Halted, with stale disks`;
  const message = `${reason}, so it is stopped here${vmDetail}`;
  const actions = halting.length === 0 ? [deletePair(view)] : halting;
  return { tag: "remove", actions, message, events: [{ type: "Warning", reason: "Superseded", message }] };
}

/**
 * Without its pair the guest cannot move back, so the original disks may be stale and a user must agree to discard the
 * others. No engine releases the VMI's output any more. Returns undefined once the remaining objects can be removed.
 */
function planWithLostPair(observed: Observed, guest: string): DeletionStep | undefined {
  if (!isPairLost(observed, guest) && !isPairDeletedByOther(observed, guest)) {
    return undefined;
  }
  const stalled = describePairLoss(observed, guest);
  if (!mayDiscard(observed)) {
    return { tag: "remove", actions: [], message: stalled.message, stalled };
  }
  const actions = isStillAtSource(observed) ? [] : planHalt(observed, "its GuestPair was deleted");
  const message = "the VirtualMachine is released as Halted, because its disks may be stale";
  return actions.length === 0 ? undefined : { tag: "remove", actions, message, stalled };
}

/** The operator deletes the pair only after the status shows Deleting, and never while it waits for consent. */
function isPairDeletedByOther(observed: Observed, guest: string): boolean {
  return (
    wasStalled(observed, "LastCopy") ||
    (hasJustLostPair(observed, guest) && !wasDeleting(observed) && !isReserved(observed))
  );
}

/** True if the migration's source is the only running VMI, so its disks are current. */
function isStillAtSource(observed: Observed): boolean {
  const { phase, instanceUid } = observed.previous?.liveProtection ?? {};
  const [only, ...others] = observed.vmis.filter(mayHaveGuest);
  const isSource = only !== undefined && instanceUid !== undefined && only.metadata.uid === instanceUid;
  return isSource && others.length === 0 && phase !== "Moved" && !isMarkedForHalt(observed);
}

function planHandBackToVm(observed: Observed, guest: string, view: PairView): DeletionStep {
  const heir = view.hasShutDown ? findOwnerSide(view) : undefined;
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine) ?? heir;
  const virtualMachine = isVmReplaced(observed) ? undefined : observed.virtualMachine;
  if (own === undefined || virtualMachine === undefined || own.report?.role === "released") {
    return planPairDeletion(view);
  }
  return (
    planStopped(observed, view, { own, virtualMachine }) ??
    postponeMoveBack(observed, view, own) ??
    planStarted(virtualMachine, view, { own, guest })
  );
}

function postponeMoveBack(observed: Observed, view: PairView, own: PairSide): HandBack | undefined {
  const { node } = findRunningSide(view) ?? own;
  const message = `the VM runs on ${node} and is about to move back to ${own.node}, where its VirtualMachine is`;
  return node !== own.node && mayBeJointDeletion(observed) ? { tag: "handBack", node, message } : undefined;
}

/** If it were released now, a VM that is being stopped would boot, and one that is off for a restart would stay off. */
function isPowerChanging(observed: Observed, view: PairView): boolean {
  const { state, since, stoppedBy } = readPower(view);
  const isChanging = state === "Off" ? stoppedBy === undefined && !isStoppedBySpec(observed) : since !== undefined;
  return isChanging && !view.isNew && !view.sides.some(({ isUnresponsive }) => isUnresponsive);
}

const isBeingDeleted = (vm: VirtualMachine | undefined): boolean => vm !== undefined && isTerminating(vm);

/** Undefined unless the VM is stopped, or being stopped or restarted. */
function planStopped(
  observed: Observed,
  view: PairView,
  { own, virtualMachine }: { own: PairSide; virtualMachine?: VirtualMachine },
): DeletionStep | undefined {
  if (isPowerChanging(observed, view) && !isBeingDeleted(virtualMachine) && !mayDiscard(observed)) {
    return { tag: "handBack", node: own.node, message: "waiting for the VM to stop or restart" };
  }
  if (!view.hasShutDown) {
    return isStopRequested(view) && !view.isNew
      ? { tag: "handBack", node: own.node, message: "waiting for the VM to stop" }
      : undefined;
  }
  return view.isNew || findLastOwner(view) === own.node
    ? planStoppedDeletion(virtualMachine, view)
    : guardNewerDisks(observed, view, own);
}

function planStoppedDeletion(virtualMachine: VirtualMachine | undefined, view: PairView): DeletionStep {
  const halt = view.pair.spec.power?.state === "Off" ? virtualMachine && planStoppedRelease(virtualMachine) : undefined;
  return halt === undefined
    ? planPairDeletion(view)
    : { tag: "remove", actions: [halt], message: "the VirtualMachine is released as Halted" };
}

function planStarted(
  virtualMachine: VirtualMachine,
  view: PairView,
  { own, guest }: { own: PairSide; guest: string },
): DeletionStep {
  return view.isNew || isUnstarted(view, own)
    ? planUnstarted(virtualMachine, view, { own, guest })
    : planRelease(view, own);
}

const planPairDeletion = (view: PairView): DeletionStep => ({
  tag: "remove",
  actions: [deletePair(view)],
  message: "the agents are releasing the VM",
});

/** Moves the guest back to the user's claims. Returns undefined if they are current or the data may be discarded. */
function planHandBackToClaims(observed: Observed, view: PairView): DeletionStep | undefined {
  const last = view.primary?.node ?? findLastOwner(view);
  const origin = view.sides.find(({ isOrigin }) => isOrigin)?.node;
  if (last === undefined || last === origin || mayDiscard(observed)) {
    return undefined;
  }
  const claims = listRetainedClaims(observed);
  const message =
    `data that the VM wrote on ${last} is not in PersistentVolumeClaim ${claims.join(", ")}, which is retained: ` +
    `${formatHandBackHint(view, origin)}; or annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true to discard the data`;
  return claims.length === 0 ? undefined : { tag: "handBack", node: origin ?? last, message };
}

function formatHandBackHint({ hasShutDown }: PairView, origin: string | undefined): string {
  if (origin === undefined) {
    return "the VM has left it, so run unprotect with --keep-vm, or copy the disks yourself (kubectl twinrun export)";
  }
  return hasShutDown
    ? `run kubectl twinrun start to move the VM back to ${origin}`
    : `the VM moves back to ${origin} once that replica is in sync (a partially copied claim is unusable)`;
}

/** The last owner, by the quorum's record as it was last read. */
const findLastOwner = ({ sides, term }: PairView): string | undefined =>
  sides.find(({ report }) => report?.term === term)?.report?.primaryNode;

/** The guest ran on without its VirtualMachine's own side, so deleting the other side's volumes would lose what it wrote. */
function guardNewerDisks(observed: Observed, view: PairView, own: PairSide): DeletionStep {
  if (mayDiscard(observed)) {
    return planDiscard(observed, view);
  }
  const last = findLastOwner(view) ?? "the other node";
  const message =
    `the VM was stopped on ${last}, whose disks may be newer than those of its VirtualMachine: run kubectl twinrun start ` +
    `to move it back, or annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true to discard them`;
  return { tag: "handBack", node: own.node, message };
}

function planRelease(view: PairView, own: PairSide): DeletionStep {
  const { primary, pair } = view;
  if (primary === own) {
    return { tag: "release", message: "the VM is being released from protection" };
  }
  // The VM may well run without a reported primary: during the switchover back, or while an agent restarts.
  const message =
    primary === undefined
      ? `waiting for the replica on ${own.node}, where the VirtualMachine is, to report that it runs the VM`
      : `the VM runs on ${primary.node} and must move back to ${own.node}, where its VirtualMachine is${formatWaitSuffix(view)}`;
  // The owner may have been told to release the guest, and may have moved since.
  return pair.spec.intent === "Release" && primary === undefined
    ? { tag: "release", message }
    : { tag: "handBack", node: own.node, message };
}

function formatWaitSuffix(view: PairView): string {
  const unmet = findSwitchoverBlocker(view);
  const waits = unmet === undefined ? "" : `; it waits for ${unmet}`;
  return view.isInSync ? waits : "; that replica has to be in sync first";
}

/** A VMI that no engine ever attached to is still paused, so KubeVirt must recreate it. An unmanaged VMI keeps running. */
function planUnstarted(
  virtualMachine: VirtualMachine,
  view: PairView,
  { own: { vmi }, guest }: { readonly own: PairSide; readonly guest: string },
): DeletionStep {
  const message = "deleting the objects created so far";
  const noRestart = planNoRestart(virtualMachine);
  if (noRestart !== undefined) {
    return { tag: "remove", actions: [noRestart], message };
  }
  const isOurs = vmi !== undefined && !isTerminating(vmi) && !isUnmanagedVmi(vmi, guest);
  const action = isOurs ? deleteInstance(vmi, "it was never started, and is paused") : deletePair(view);
  return { tag: "remove", actions: [action], message };
}
