/**
 * The end of a ProtectedVM. A guest that exists only under protection is deleted with everything that was made for it. An
 * adopted VirtualMachine is given back, and its guest does not notice:
 *
 *   guest on the other side --it moves back--> on its own side --intent Release--> released --> the pair goes --> the
 *   VirtualMachine gets its own fields again, second side and volumes go --> the finalizer goes
 *
 * A template may name claims that were there before, as that of an imported guest does. They are its owner's and stay, so the guest
 * moves back to them first, too: what it wrote elsewhere since goes with the rest. Who does not want it says so.
 *
 * A guest that runs at another site by now is neither moved back nor released: it would run twice. Its instances are deleted, and an
 * adopted VirtualMachine is given back Halted.
 *
 * Each pass takes away one thing, and the next one when that is gone.
 */
import { DISCARD_DISKS_ANNOTATION, requestAnnotations, parseOverrideRequest } from "../../../api/requests.ts";
import { isStranger, isToBeHalted, mayHaveGuest, planHalt, planNoRestart, planReturn, isReserved } from "./adoption.ts";
import { isGoing, type VirtualMachine, type Vmi } from "../objects/cluster-objects.ts";
import { findAnySource, listWrittenVolumes } from "../guest/guest-source.ts";
import { findCourier, findReturnOrder, isSuperseded } from "../guest/courier-view.ts";
import { hasJustLostPair, isPairLost, sayPairLost, wasStalled } from "../guest/lost-pair.ts";
import { isOtherMachine, readAdoptingGuest } from "../guest/other-machine.ts";
import { listOwnQuorums } from "../pair/pair-quorum.ts";
import { LOSS_GRACE_MS, readNodeState } from "../objects/node-fitness.ts";
import { findMoveLack, isCold, type PairView, type PairSide } from "../guest/pair-view.ts";
import { type Action, deleteInstance, type Observed, type PlannedEvent } from "../guest/plan-types.ts";
import { listOriginalClaims } from "../pair/volume-places.ts";
import { type Subject } from "../pair/pair-spec.ts";
import { findLostVolume } from "./owner-volumes.ts";
import { deleteVolume, listOwnedVolumes } from "./volumes.ts";
import { type StalledReason } from "../../../api/conditions.ts";
import { findMissingOriginal, findOutdatedRecord, findUncopiedWrites, sayLastCopy } from "./last-copy.ts";

export const FINALIZER = "twinrun.dev/protection";

export type DeletionStep =
  /** The guest has to be back on its own side first: the pair is looked after until then. */
  | { readonly tag: "handBack"; readonly node: string; readonly says: string }
  /** The owner's engine lets go of the guest. */
  | { readonly tag: "release"; readonly says: string }
  | {
      readonly tag: "remove";
      readonly actions: readonly Action[];
      readonly says: string;
      readonly events?: readonly PlannedEvent[];
      readonly stalled?: { readonly reason: StalledReason; readonly message: string };
    };

/** `subject` is undefined when there is nothing any more that the guest could be made from. */
export function planDeletion(
  observed: Observed,
  guest: string,
  view: PairView | undefined,
  subject: Subject | undefined,
): DeletionStep {
  if (view === undefined) {
    return planWithLostPair(observed, guest) ?? planRemovalAndReturn(observed, guest);
  }
  if (isToBeHalted(observed) && mayDiscard(observed)) {
    return giveUp(observed, view);
  }
  if (hasLeftInReturn(observed) || runsAtOtherSite(view) || isToBeHalted(observed)) {
    return keepUncopiedWrites(observed, view) ?? planSuperseded(observed, view);
  }
  return planLastCopy(observed, view, subject) ?? planWayBack(observed, guest, view);
}

function awaitConsent(observed: Observed, why: string): DeletionStep {
  const stalled = sayLastCopy(observed, why);
  return { tag: "remove", actions: [], says: stalled.message, stalled };
}

function keepUncopiedWrites(observed: Observed, view: PairView): DeletionStep | undefined {
  const isSafe = observed.previous?.recovery?.return?.phase === "Returned" || mayDiscard(observed);
  const why = isSafe || isToBeHalted(observed) || !hasOwnDisks(observed) ? undefined : findUncopiedWrites(view);
  return why === undefined ? undefined : awaitConsent(observed, why);
}

/** Undefined if the disks that stay have the guest's data, or can receive it. */
function planLastCopy(observed: Observed, view: PairView, subject: Subject | undefined): DeletionStep | undefined {
  const kept = subject && keepOnlyCopy(subject, view);
  const why =
    findMissingOriginal(observed, view, subject) ?? (hasOwnDisks(observed) ? findOutdatedRecord(view) : undefined);
  if (kept !== undefined || why === undefined) {
    return kept;
  }
  if (mayDiscard(observed)) {
    return giveUp(observed, view);
  }
  // A user who names the owner repairs the record.
  const forced = parseOverrideRequest(observed.protectedVm.metadata.annotations?.[requestAnnotations.forceOwner]);
  return forced === undefined ? awaitConsent(observed, why) : { tag: "handBack", node: forced.node, says: why };
}

/** The VirtualMachine must not boot from disks that are stale, or that KubeVirt creates anew. */
function giveUp(observed: Observed, view: PairView): DeletionStep {
  const says = "the guest's newest disks are discarded";
  const actions = isOtherMachine(observed) ? [] : planHalt(observed, says);
  return { tag: "remove", actions: actions.length === 0 ? [deletePair(view)] : actions, says };
}

/** The disks that stay are not the guest's any more, so the other side's volumes are all that is left of it. */
function keepOnlyCopy(subject: Subject, view: PairView): DeletionStep | undefined {
  const { observed } = subject;
  const { hasEnded, sides } = view;
  const own = sides.find(({ isOrigin }) => isOrigin);
  if (own === undefined || !isToBoot(view, own) || !hasOwnDisks(observed) || mayDiscard(observed)) {
    return undefined;
  }
  const start = hasEnded ? `annotate the ProtectedVM with ${requestAnnotations.start}=true, and then ` : "";
  const says =
    `a volume of the guest on ${own.node} is lost, and the deletion would take the only copy: ${start}do what the ` +
    `condition Stalled says; or annotate it with ${DISCARD_DISKS_ANNOTATION}=true, and the copy is lost`;
  return findLostVolume(subject, view, own) === undefined ? undefined : { tag: "handBack", node: own.node, says };
}

const isToBoot = (view: PairView, side: PairSide): boolean =>
  view.hasEnded ? findLastOwner(view) === side.node : view.primary === side && isCold(side);

const hasOwnDisks = (observed: Observed): boolean =>
  observed.virtualMachine !== undefined || listKeptClaims(observed).length > 0;

function planWayBack(observed: Observed, guest: string, view: PairView): DeletionStep {
  return observed.protectedVm.spec.virtualMachineTemplate === undefined
    ? planReturnToMachine(observed, guest, view)
    : (planReturnToClaims(observed, view) ?? letGo(view));
}

const hasLeftInReturn = ({ previous }: Observed): boolean =>
  ["Returned", "Overtaken"].includes(previous?.recovery?.return?.phase ?? "");

/** A report may still say so when a person has taken disasterRecovery away, to go on here, or a return was called off. */
function runsAtOtherSite(view: PairView): boolean {
  const courier = findCourier(view);
  const hasPolicy = view.pair.spec.recovery !== undefined && findReturnOrder(view.pair) === undefined;
  return hasPolicy && courier !== undefined && isSuperseded(courier);
}

function planSuperseded(observed: Observed, view: PairView): DeletionStep {
  const why = "the guest runs at another site";
  const machine = isOtherMachine(observed) ? undefined : observed.virtualMachine;
  const halting = machine === undefined ? [] : planHalt(observed, why);
  const kept =
    machine === undefined ? "" : `; VirtualMachine ${machine.metadata.name} is given back Halted, with stale disks`;
  const says = `${why}, so it is ended here${kept}`;
  const actions = halting.length === 0 ? [deletePair(view)] : halting;
  return { tag: "remove", actions, says, events: [{ type: "Warning", reason: "Superseded", message: says }] };
}

/**
 * Without its pair the guest cannot move back, so its owner's disks may be stale, and a person has to give the others up. No engine
 * lets the packets of its instance out any more. Undefined when the rest can be removed.
 */
function planWithLostPair(observed: Observed, guest: string): DeletionStep | undefined {
  if (!isPairLost(observed, guest) && !isPairDeletedByOther(observed, guest)) {
    return undefined;
  }
  const stalled = sayPairLost(observed, guest);
  if (!mayDiscard(observed)) {
    return { tag: "remove", actions: [], says: stalled.message, stalled };
  }
  const actions = hasNeverLeft(observed) ? [] : planHalt(observed, "its GuestPair was deleted");
  const says = "the VirtualMachine is given back Halted, for its disks may be stale";
  return actions.length === 0 ? undefined : { tag: "remove", actions, says, stalled };
}

/** The operator deletes the pair only after the status has said Deleting, and never while it waits for consent. */
function isPairDeletedByOther(observed: Observed, guest: string): boolean {
  const wasDeleting = observed.previous?.conditions?.some(({ reason }) => reason === "Deleting") === true;
  return (
    wasStalled(observed, "LastCopy") || (hasJustLostPair(observed, guest) && !wasDeleting && !isReserved(observed))
  );
}

/** The ordinary instance from which the guest was to migrate still runs, and no other one does. Then its disks are not stale. */
function hasNeverLeft(observed: Observed): boolean {
  const { phase, instanceUid } = observed.previous?.liveProtection ?? {};
  const [only, ...others] = observed.vmis.filter(mayHaveGuest);
  const isSource = only !== undefined && instanceUid !== undefined && only.metadata.uid === instanceUid;
  return isSource && others.length === 0 && phase !== "Moved" && !isToBeHalted(observed);
}

export const isDiscarded = ({ protectedVm }: Observed): boolean =>
  protectedVm.metadata.annotations?.[DISCARD_DISKS_ANNOTATION] === "true";

/** The deletion of a namespace takes both replicas. To wait for consent then would save nothing, and block that deletion. */
function mayDiscard(observed: Observed): boolean {
  const { virtualMachine, vmis } = observed;
  const objects = [...vmis, ...listOwnedVolumes(observed), ...(virtualMachine === undefined ? [] : [virtualMachine])];
  return isDiscarded(observed) || (objects.every((object) => isGoing(object)) && listKeptClaims(observed).length === 0);
}

function planReturnToMachine(observed: Observed, guest: string, view: PairView): DeletionStep {
  const own = view.sides.find(({ isVirtualMachine }) => isVirtualMachine);
  const machine = isOtherMachine(observed) ? undefined : observed.virtualMachine;
  if (own === undefined || machine === undefined || own.report?.role === "released") {
    return letGo(view);
  }
  if (view.hasEnded) {
    const last = findLastOwner(view);
    return last === own.node ? letGo(view) : keepNewerDisks(observed, view, own);
  }
  return view.isNew || isUnstarted(view, own) ? planUnstarted(machine, view, { own, guest }) : planRelease(view, own);
}

const letGo = (view: PairView): DeletionStep => ({
  tag: "remove",
  actions: [deletePair(view)],
  says: "the agents let go of the guest",
});

/** Moves the guest back to its owner's claims; undefined when they have its last writes, or nobody wants them. */
function planReturnToClaims(observed: Observed, view: PairView): DeletionStep | undefined {
  const last = view.primary?.node ?? findLastOwner(view);
  const origin = view.sides.find(({ isOrigin }) => isOrigin)?.node;
  if (last === undefined || last === origin || mayDiscard(observed)) {
    return undefined;
  }
  const claims = listKeptClaims(observed);
  const says =
    `what the guest wrote on ${last} is not in PersistentVolumeClaim ${claims.join(", ")}, which stays: ` +
    `${sayWayBack(view, origin)}; or annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true, and it is lost`;
  return claims.length === 0 ? undefined : { tag: "handBack", node: origin ?? last, says };
}

function sayWayBack({ hasEnded }: PairView, origin: string | undefined): string {
  if (origin === undefined) {
    return "the node that had it was replaced, so copy the disks yourself (kubectl twinrun export)";
  }
  return hasEnded
    ? `annotate the ProtectedVM with ${requestAnnotations.start}=true, and the guest moves back to ${origin}`
    : `the guest moves back to ${origin} as soon as that is in sync (half copied, the claim is of no use)`;
}

/** Claims that the guest writes to, that were not made for it, and that are not being deleted. */
function listKeptClaims(observed: Observed): readonly string[] {
  const choice = findAnySource(observed);
  const claims =
    choice.tag === "found" ? listOriginalClaims(observed, choice.source, listWrittenVolumes(choice.source)) : [];
  return claims.filter((claim) => !isGoing(claim)).map(({ metadata }) => metadata.name);
}

/** The last owner, by the quorum's record as it was last read. */
const findLastOwner = ({ sides, term }: PairView): string | undefined =>
  sides.find(({ report }) => report?.term === term)?.report?.primaryNode;

/** The guest ran on without its VirtualMachine's own side, so deleting the other side's volumes would lose what it wrote. */
function keepNewerDisks(observed: Observed, view: PairView, own: PairSide): DeletionStep {
  if (mayDiscard(observed)) {
    return giveUp(observed, view);
  }
  const last = findLastOwner(view) ?? "the other node";
  const says =
    `the guest shut itself down on ${last}, whose disks may be newer than those of its VirtualMachine: annotate the ` +
    `ProtectedVM with ${requestAnnotations.start}=true, and it moves back; or with ${DISCARD_DISKS_ANNOTATION}=true, and they are lost`;
  return { tag: "handBack", node: own.node, says };
}

function planRelease(view: PairView, own: PairSide): DeletionStep {
  const { primary, pair } = view;
  if (primary === own) {
    return { tag: "release", says: "the guest is released from protection" };
  }
  const where = primary === undefined ? "no side runs the guest" : `the guest runs on ${primary.node}`;
  const says = `${where} and has to be back on ${own.node}, where its VirtualMachine is${sayMeanwhile(view)}`;
  // The owner may have been told to release the guest, and may have moved since.
  return pair.spec.intent === "Release" && primary === undefined
    ? { tag: "release", says }
    : { tag: "handBack", node: own.node, says };
}

function sayMeanwhile(view: PairView): string {
  if (view.primary === undefined) {
    return "";
  }
  const lack = findMoveLack(view);
  const waits = lack === undefined ? "" : `; it waits for ${lack}`;
  return view.isInSync ? waits : "; that side has to be in sync first";
}

/** This side is to run the guest, but its agent has no QEMU yet. */
export const isUnstarted = ({ primary }: PairView, own: PairSide): boolean =>
  primary === own && own.report?.wantedShape !== undefined;

/**
 * A guest that no engine has had since it was made is paused: KubeVirt has to start it anew. One that runs as its owner started it is
 * none of ours yet, and goes on.
 */
function planUnstarted(
  machine: VirtualMachine,
  view: PairView,
  { own: { vmi }, guest }: { readonly own: PairSide; readonly guest: string },
): DeletionStep {
  const says = "what was made so far is deleted";
  const rest = planNoRestart(machine);
  if (rest !== undefined) {
    return { tag: "remove", actions: [rest], says };
  }
  const isOurs = vmi !== undefined && !isGoing(vmi) && !isStranger(vmi, guest);
  return remove(isOurs ? deleteInstance(vmi, "it was never started, and is paused") : deletePair(view), says);
}

const DELETED = "the ProtectedVM is being deleted";

/** Only in the version that the plan was made from: the guest may have changed sides since. */
export function deletePair({ pair: { metadata } }: PairView, why = DELETED): Action {
  return {
    tag: "deleteObject",
    kind: "GuestPair",
    name: { namespace: metadata.namespace ?? "", name: metadata.name },
    uid: metadata.uid,
    resourceVersion: metadata.resourceVersion,
    why,
  };
}

/** The VirtualMachine is given back at once: a standby's QEMU that never ran may take half a minute to end. */
export function planRemovalAndReturn(observed: Observed, guest: string): Removal {
  // A copied or half-restored ProtectedVM must not release the VirtualMachine of another guest, which would boot stale disks.
  const isAdopted = (readAdoptingGuest(observed.virtualMachine) ?? guest) === guest;
  const returned =
    isAdopted || (isToBeHalted(observed) && observed.rivals.length === 0) ? planReturn(observed, guest) : [];
  const { actions, says } = planRemoval(observed, guest);
  return { tag: "remove", actions: [...returned, ...actions], says };
}

type Removal = Extract<DeletionStep, { readonly tag: "remove" }>;

function planRemoval(observed: Observed, guest: string): Removal {
  const rest: readonly Action[] = [
    { tag: "deleteCopies", guest },
    { tag: "deleteRecord", guest, quorums: listOwnQuorums(observed) },
    { tag: "removeFinalizer" },
  ];
  return planClearance(observed) ?? { tag: "remove", actions: rest, says: "the last traces are removed" };
}

/** Instances and volumes that were made for the guest go, one after the other; undefined when none is left. */
export function planClearance(observed: Observed, why = DELETED): Removal | undefined {
  const own = observed.protectedVm.spec.virtualMachineRef?.name;
  const instances = observed.vmis.filter((vmi) => !isOwn(vmi, observed, own));
  const [instance] = instances.filter((vmi) => !isGoing(vmi));
  if (instance !== undefined) {
    return remove(deleteInstance(instance, why), `instance ${instance.metadata.name} is deleted`);
  }
  // Objects on a node that is away are deleted when the node comes back or is removed.
  const awaited = instances.find((vmi) => !isAway(vmi, observed));
  if (awaited !== undefined) {
    return { tag: "remove", actions: [], says: `waiting for the end of instance ${awaited.metadata.name}` };
  }
  const [volume] = listOwnedVolumes(observed).filter((object) => !isGoing(object));
  return volume === undefined ? undefined : remove(deleteVolume(volume), `volume ${volume.metadata.name} is deleted`);
}

const remove = (action: Action, says: string): Removal => ({ tag: "remove", actions: [action], says });

const isOwn = ({ metadata }: Vmi, { protectedVm }: Observed, name: string | undefined): boolean =>
  name !== undefined && metadata.name === name && metadata.namespace === protectedVm.metadata.namespace;

function isAway({ status }: Vmi, { nodes, agents, nowMs }: Observed): boolean {
  const node = status?.nodeName;
  const sinceMs = node === undefined ? undefined : readNodeState(node, nodes, agents).awaySinceMs;
  return sinceMs !== undefined && nowMs - sinceMs >= LOSS_GRACE_MS;
}
