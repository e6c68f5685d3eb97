/**
 * Restore: a ProtectedVM whose objects come back from a backup, in any order, with new uids and usually without a status.
 *
 *   RestoreIncomplete --all objects are there--> RestoreUnconfirmed --a user names the owner--> resumed
 *
 * A GuestPair that the backup lacks is rebuilt from the ProtectedVM (replica-summary.ts).
 *
 * The quorum's record is usually missing too. No instance or volume is created or deleted before the VM is resumed. A user has to
 * confirm, because the objects do not show whether a restored claim has its data yet, nor whether the original VM still runs.
 */
import { formatForceOwnerCommand } from "../../../api/remedies.ts";
import type { StalledReason } from "../../../api/conditions.ts";
import {
  DISCARD_DISKS_ANNOTATION,
  parseOverrideRequest,
  requestAnnotations,
  type OverrideRequest,
} from "../../../api/requests.ts";
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import { findAnySource, type GuestSource, listReplicatedDisks } from "../../../cluster/core/guest/guest-source.ts";
import { hasJustLostPair, isPairLost } from "../../../cluster/core/guest/lost-pair.ts";
import { wasStalled } from "../../../cluster/core/guest/recorded-state.ts";
import { readAdoptingGuest } from "../../../cluster/core/guest/replaced-vm.ts";
import { type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import { isSideDown } from "../../../cluster/core/guest/power-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { pinContext } from "../../../cluster/core/sides/pinned-context.ts";
import { type ClusterObject, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { readDisplacedOrigin } from "../../../cluster/core/objects/guest-notes.ts";
import {
  awaitsResume,
  encodeId,
  findVmId,
  ID_ANNOTATION,
  readAnnotatedId,
  SUMMARY_ANNOTATION,
} from "../../../cluster/core/objects/vm-identity.ts";
import { retainRoles, type RolePlan } from "../../../cluster/core/pair/pair-roles.ts";
import { ownPort, type GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { planHalt } from "../../../cluster/core/sides/adoption.ts";
import { listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { deletePair } from "../../../cluster/core/sides/object-cleanup.ts";
import { planRemovalAndRestore, FINALIZER } from "../deletion/protected-vm-deletion.ts";
import { isDiscarded } from "../deletion/deletion-guard.ts";
import { isReplicaVolume } from "../../../cluster/core/sides/volumes.ts";
import type { Outcome, VmFacts, PairFacts, VmPass } from "../../../cluster/core/operation.ts";
import { planOverrideNote } from "../override/loser-replacement.ts";
import { type OverridePlan, planOverrideRequest } from "../override/override-request.ts";
import { identifyGuest } from "../../../cluster/core/guest/guest-identity.ts";
import { recoveryStatus } from "../../../api/recover-from.ts";
import { findPort } from "../move/side-replacement.ts";
import { retireRestoredOrigin } from "../retirement/retired-notes.ts";
import { readSummary, rebuildPair } from "./replica-summary.ts";
import { findDatalessClaim, findUnrestoredObject, listRestoredUids, planClaimNodes } from "./restored-claims.ts";
import type { GuestNotes } from "../../../api/notes-schema.ts";

type RestoreStall = { readonly reason: StalledReason; readonly message: string };

const incomplete = (message: string): RestoreStall => ({ reason: "RestoreIncomplete", message });
const conflict = (message: string): RestoreStall => ({ reason: "IdentityConflict", message });
const stall = (stalled: RestoreStall): Outcome => ({ findings: { stalled } });

/** Undefined unless a restore is in progress. The status leaves the pair's reports out, because they may be those of the backup. */
export function planRestore(facts: VmFacts<"observed" | "view" | "updatePair">): Outcome | undefined {
  const outcome = planStep(facts);
  return outcome && { ...outcome, findings: { ...outcome.findings, view: undefined, faults: [] } };
}

function planStep({ observed, view, updatePair }: VmFacts<"observed" | "view" | "updatePair">): Outcome | undefined {
  const { protectedVm } = observed;
  if (view !== undefined && !awaitsResume(view.pair, protectedVm.metadata)) {
    return undefined;
  }
  if (isTerminating(protectedVm)) {
    const isRestoring = view !== undefined || wasStalled(observed, "RestoreIncomplete", "RestoreUnconfirmed");
    return isRestoring ? planAbort(observed, view) : undefined;
  }
  if (view === undefined) {
    return planMissingPair(observed);
  }
  const choice = findAnySource(observed);
  if (choice.tag === "stalled") {
    const isMissing = choice.reason === "VirtualMachineNotFound";
    const name = protectedVm.spec.virtualMachineRef?.name ?? "";
    return stall(isMissing ? incomplete(`VirtualMachine ${name} is missing: restore it`) : choice);
  }
  const context = pinContext({ observed, identity: identifyGuest(observed), source: choice.source }, view);
  const blocker = findMismatch(context, view) ?? findUnknownId(context, view) ?? findMixedObjects(context, view);
  return blocker === undefined ? planConfirmation(context, view, updatePair) : stall(blocker);
}

/** Notes what a later restore needs, because a backup has the GuestPair's annotations, but usually no status. */
export function noteIdentity({ context: { identity, observed }, view }: PairFacts<"context" | "view">): Outcome {
  const { resumedBy, recovered } = view.notes;
  const recovery = observed.previous?.recovery;
  // Parsing puts the fields in a fixed order, so that the text of the notes does not change with the next plan.
  const completed =
    recovery?.completedAt === undefined ? undefined : recoveryStatus.safeParse({ ...recovery, return: undefined }).data;
  return { notes: { id: identity.uid, series: identity.series, resumedBy, recovered: recovered ?? completed } };
}

function planMissingPair(observed: Observed): Outcome | undefined {
  const { guest, sameName } = observed;
  if (isPairLost(observed, guest) || hasJustLostPair(observed, guest)) {
    return undefined;
  }
  if (sameName.pairs.length > 1) {
    return stall(conflict(`GuestPairs ${listNames(sameName.pairs)} all name this ProtectedVM: delete all but one`));
  }
  const summary = looksRestored(observed) ? readSummary(observed) : undefined;
  if (summary === undefined) {
    const stalled = findEarlierVm(observed);
    return stalled && stall(stalled);
  }
  if (observed.protectedVm.metadata.annotations?.[requestAnnotations.forceOwner] !== undefined) {
    return refuseEarlyOverride();
  }
  const pair = rebuildPair(observed, summary);
  // A creation, unlike an apply, cannot change a GuestPair that the cache does not have yet.
  return typeof pair === "string"
    ? stall(incomplete(pair))
    : { ...stall(incomplete("its GuestPair is being rebuilt")), actions: [{ tag: "createObject", object: pair }] };
}

/** A request that precedes the GuestPair may be part of the backup. It would boot the VM without a user's confirmation. */
function refuseEarlyOverride(): Outcome {
  const message = "the override may come from the backup: repeat it when the VM stalls with RestoreUnconfirmed";
  return {
    ...stall(incomplete(message)),
    actions: [{ tag: "clearRequest", annotation: requestAnnotations.forceOwner }],
    events: [{ type: "Warning", reason: "OverrideRefused", message }],
  };
}

function findEarlierVm(observed: Observed): RestoreStall | undefined {
  const fix =
    `restore its ProtectedVM from a backup, with the label twinrun.dev/restored=true, or its GuestPair into namespace ` +
    `${observed.settings.namespace}. To start a new VM instead,`;
  const volumes = listOtherVolumes(observed);
  if (volumes.length > 0) {
    return incomplete(
      `volumes ${listNames(volumes)} belong to an earlier VM of this name: ${fix} remove their label ${GUEST_LABEL}`,
    );
  }
  return looksRestored(observed)
    ? incomplete(`this VM was protected before, and its disks here may be stale: ${fix} ${formatNewIdHint(observed)}`)
    : undefined;
}

function looksRestored(observed: Observed): boolean {
  const { protectedVm, virtualMachine, conflictingVms, guest } = observed;
  const id = readAnnotatedId(protectedVm.metadata);
  if (id !== undefined) {
    return id !== protectedVm.metadata.uid;
  }
  const isAdoptedByOther = conflictingVms.length === 0 && (readAdoptingGuest(virtualMachine) ?? guest) !== guest;
  return isAdoptedByOther || hasRestoredFinalizer(observed);
}

/** Recognizes a backup of a release that wrote no id: the operator writes a status before the finalizer, and a restore drops it. */
function hasRestoredFinalizer(observed: Observed<"previous" | "protectedVm">): boolean {
  const { finalizers = [], annotations = {} } = observed.protectedVm.metadata;
  const cameWithoutStatus = observed.previous?.guest === undefined || wasStalled(observed, "RestoreIncomplete");
  return annotations[ID_ANNOTATION] === undefined && finalizers.includes(FINALIZER) && cameWithoutStatus;
}

const formatNewIdHint = ({ protectedVm: { metadata } }: Observed<"protectedVm">): string =>
  `annotate the ProtectedVM with ${ID_ANNOTATION}=${encodeId(metadata, metadata.uid ?? "")}`;

const listOtherVolumes = (observed: Observed): readonly ClusterObject[] =>
  observed.sameName.volumes.filter(
    (volume) =>
      (volume.metadata.labels?.[GUEST_LABEL] ?? observed.guest) !== observed.guest &&
      isReplicaVolume(observed, volume) &&
      !isTerminating(volume),
  );

const NAMES_MAX = 8;

function listNames(objects: readonly Pick<ClusterObject, "metadata">[]): string {
  const names = [...new Set(objects.map(({ metadata }) => `${metadata.namespace ?? ""}/${metadata.name}`))].toSorted();
  return names.slice(0, NAMES_MAX).join(", ") + (names.length > NAMES_MAX ? ", ..." : "");
}

/** A VM that was created from its manifest, for example by GitOps, before the backup of its predecessor was restored. */
export function findIdentityConflict(observed: Observed): RestoreStall | undefined {
  const { sameName, guest } = observed;
  const others = [...sameName.pairs.filter(({ metadata }) => metadata.name !== guest), ...listOtherVolumes(observed)];
  return others.length === 0
    ? undefined
    : conflict(
        `this VM may run on the wrong disks, because ${listNames(others)} belong to another VM of its name. To run ` +
          "the other one, delete the ProtectedVM, which deletes the volumes created for this one, and apply it again. " +
          `To keep this one, delete the other GuestPair and remove the label ${GUEST_LABEL} from the other volumes`,
      );
}

/** True if the pair is that of this VirtualMachine. A VM that has left its VirtualMachine's volumes has no replica of that name. */
function isSameVm({ virtualMachine }: GuestSource, { pair, notes, sides }: PairView): boolean {
  if (virtualMachine === undefined) {
    return notes.virtualMachineUid === undefined;
  }
  const own = readDisplacedOrigin(notes)?.vmi ?? sides.find(({ isOrigin }) => isOrigin)?.vmiName.name;
  return own === undefined
    ? readAdoptingGuest(virtualMachine) === pair.spec.guest
    : own === virtualMachine.metadata.name;
}

function findMismatch({ source }: GuestContext, view: PairView): RestoreStall | undefined {
  const { pair, notes } = view;
  const name = `GuestPair ${listNames([pair])}`;
  if (pair.spec.liveProtection !== undefined) {
    return incomplete(`${name} was backed up while the VM migrated into its protection: restore another backup`);
  }
  const disks = [...listReplicatedDisks(source).map((disk) => disk.name), ...(notes.copied ?? [])];
  return isSameVm(source, view) && pair.spec.disks.every((disk) => disks.includes(disk))
    ? undefined
    : conflict(
        `${name} names this ProtectedVM, but has another VirtualMachine or other disks (${pair.spec.disks.join(", ")}): ` +
          "restore the ProtectedVM from the same backup, or give this one another name",
      );
}

/** Stalls a template's VM whose id is unknown. A VirtualMachine needs none: its MAC addresses and UUID are in its own spec. */
function findUnknownId({ observed, source }: GuestContext, { pair }: PairView): RestoreStall | undefined {
  const { metadata } = observed.protectedVm;
  const isKnown = findVmId(pair, metadata) !== undefined || readAnnotatedId(metadata) === metadata.uid;
  return isKnown || source.virtualMachine !== undefined
    ? undefined
    : incomplete(
        `the backup is from a release that stored no id: annotate the ProtectedVM with ${ID_ANNOTATION}=` +
          `${encodeId(metadata, "UID")}, where UID is its metadata.uid in the backup. To accept new MAC addresses and a ` +
          `new firmware UUID instead, ${formatNewIdHint(observed)}`,
      );
}

/**
 * True until the first confirmation of a GuestPair that has only what the ProtectedVM's backup says. No other pending one has an
 * owner.
 */
const isRebuilt = (observed: Observed, { notes }: PairView): boolean =>
  notes.isPending === true && (notes.owner ?? readSummary(observed)) !== undefined;

function findMixedObjects(context: GuestContext, view: PairView): RestoreStall | undefined {
  if (!isRebuilt(context.observed, view)) {
    return undefined;
  }
  const summary = readSummary(context.observed);
  if (summary === undefined) {
    return incomplete(
      `the ProtectedVM has lost its restore's label or the annotation ${SUMMARY_ANNOTATION}, as when a manifest ` +
        "replaces it: pause GitOps, delete all objects of the VM, and restore again",
    );
  }
  const object = findUnrestoredObject(context, view, summary.notes);
  return object === undefined
    ? undefined
    : incomplete(
        `${object} was not restored with this ProtectedVM, and may have newer data or be in use: delete the ` +
          "ProtectedVM, which leaves the volumes. To discard their data, also delete the VM's other objects, and restore again",
      );
}

const isOverrideApplied = ({ sides }: PairView, override: OverrideRequest | undefined): boolean =>
  override !== undefined && sides.some(({ report }) => report?.override?.at === override.at);

function planConfirmation(context: GuestContext, view: PairView, updatePair: VmPass["updatePair"]): Outcome {
  const { observed } = context;
  const { annotations = {}, uid } = observed.protectedVm.metadata;
  const override = parseOverrideRequest(annotations[requestAnnotations.forceOwner]);
  // The engines must run to carry out the confirmation, so they need the nodes' present addresses and a free port.
  const port = findPort(
    observed,
    ownPort(view),
    view.sides.map(({ node }) => node),
  );
  const update = (notes: Partial<GuestNotes>, rolePlan: RolePlan): readonly Action[] =>
    updatePair(context, { ...view, notes: { ...view.notes, ...notes, port } }, { rolePlan });
  if (isOverrideApplied(view, override) || isUntouched(context, view)) {
    // The request is closed by the next plan, so that an operator that dies in between does not lose the confirmation.
    return {
      actions: update({ resumedBy: uid, ...retireRestoredOrigin(context, view) }, retainRoles(view)),
      findings: { waitsFor: "the restored VM to resume" },
    };
  }
  const missing = findMissingClaims(context, view, override?.node ?? view.notes.owner?.node);
  const selection = missing === undefined ? planOverrideRequest(context, view, { mayReinstate: false }) : undefined;
  const rolePlan = selection?.rolePlan ?? retainRoles(view);
  const notes = { override: planRestoredNote(context, view, selection), resumedBy: undefined };
  return {
    actions: [...rolePlan.actions, ...update(notes, rolePlan), ...planClaimNodes(context, view)],
    findings: { stalled: missing ?? unconfirmedStall(context, view) },
    events: rolePlan.events,
  };
}

/** A GuestPair that has outlived the ProtectedVM, or comes from another backup, may not describe the restored volumes. */
const readBackedUpOwner = (observed: Observed, notes: GuestNotes): GuestNotes["owner"] =>
  readSummary(observed)?.notes.owner ?? notes.owner;

function planRestoredNote(
  context: GuestContext,
  view: PairView,
  selection: OverridePlan | undefined,
): GuestNotes["override"] {
  const note = planOverrideNote(context, view, { otherVolumesOn: selection?.otherVolumesOn });
  const owner = readBackedUpOwner(context.observed, view.notes) ?? { node: view.notes.first, term: 1 };
  const request = selection?.rolePlan.override;
  if (request === undefined) {
    return note;
  }
  const confirmed = { ...note, restoredClaims: listRestoredUids(context, view) };
  const restored = {
    at: request.at,
    term: owner.term,
    isRebuilt: isRebuilt(context.observed, view) || note?.restored?.isRebuilt,
    checkUntil: planCheckDeadline(context.observed, view, request),
  };
  return request.node === owner.node ? { ...confirmed, restored } : confirmed;
}

/** How long a VM that was restored with its GuestPair waits for the other replica's generation. */
const CHECK_TIMEOUT_MS = 120_000;

/** Undefined if the other replica's node is down. The request's own time is that of the user's clock. */
function planCheckDeadline(
  { nowMs }: Observed,
  { notes, sides }: PairView,
  request: OverrideRequest,
): string | undefined {
  if (sides.some((side) => side.node !== request.node && isSideDown(side))) {
    return undefined;
  }
  const { at, checkUntil } = notes.override?.restored ?? {};
  return (at === request.at ? checkUntil : undefined) ?? new Date(nowMs + CHECK_TIMEOUT_MS).toISOString();
}

/** True if only the ProtectedVM was recreated: the quorum has the VM's record, and the claims are those that the VM wrote to. */
function isUntouched(context: GuestContext, { term, notes, sides }: PairView): boolean {
  return (
    term > 0 &&
    sides.every((side) =>
      listWritableClaims(context, side).every(
        ({ volume, uid }) => uid !== undefined && uid === notes.claims?.[side.node]?.[volume],
      ),
    )
  );
}

function findMissingClaims(context: GuestContext, view: PairView, node: string | undefined): RestoreStall | undefined {
  const side = view.sides.find((each) => each.node === node);
  if (side === undefined) {
    return undefined;
  }
  const dataless = findDatalessClaim(context, view, side);
  if (dataless !== undefined) {
    return incomplete(
      `PersistentVolumeClaim ${dataless} was restored without data, as from a backup of storage that has no snapshots: ` +
        "restore its volume, or recover the VM from another backup",
    );
  }
  const missing = listWritableClaims(context, side).find(({ uid }) => uid === undefined);
  const other = peerOf(view, side).node;
  return (
    missing &&
    incomplete(
      `PersistentVolumeClaim ${missing.name} of the replica on ${side.node} is missing: restore it. To boot the ` +
        `other replica instead, which may be stale: ${formatForceOwnerCommand(context.identity, other, { mayPeerBeUp: true })}`,
    )
  );
}

function unconfirmedStall({ identity, observed }: GuestContext, { notes, sides }: PairView): RestoreStall {
  const owner = readBackedUpOwner(observed, notes)?.node === notes.owner?.node ? notes.owner : undefined;
  const where =
    owner === undefined
      ? `It last ran on ${sides.map(({ node }) => node).join(" or ")}: see status.primary.node in the backup of its volumes`
      : `It last ran on ${owner.node}`;
  const message =
    `the VM was restored from a backup. ${where}. When its volumes have their data and the original VM is off, boot it ` +
    `there: ${formatForceOwnerCommand(identity, owner?.node ?? "NODE", { mayPeerBeUp: true })}`;
  return { reason: "RestoreUnconfirmed", message };
}

/** Ends a restore that is deleted. Users do that to try again, so everything else stays unless they set the discard annotation. */
function planAbort(observed: Observed, view: PairView | undefined): Outcome {
  const deleting = isDiscarded(observed)
    ? `the restore is abandoned, because of the annotation ${DISCARD_DISKS_ANNOTATION}`
    : "the restore is cancelled; the restored objects and volumes stay";
  // A rebuilt GuestPair would not describe the volumes of the next attempt, which may use another backup.
  const end: Action = view !== undefined && isRebuilt(observed, view) ? deletePair(view) : { tag: "removeFinalizer" };
  const actions = isDiscarded(observed) ? planDiscard(observed, view) : [end];
  return { actions, findings: { deleting, stalled: incomplete(deleting) } };
}

function planDiscard(observed: Observed, view: PairView | undefined): readonly Action[] {
  const halting = observed.conflictingVms.length > 0 ? [] : planHalt(observed, "its restored disks may be stale");
  if (halting.length > 0) {
    return halting;
  }
  return view === undefined ? planRemovalAndRestore(observed).actions : [deletePair(view)];
}
