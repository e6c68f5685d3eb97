/**
 * A ProtectedVM whose objects come back from a backup: in any order, with new uids, and usually without status and quorum record.
 *
 *   RestoreIncomplete --all objects are there--> RestoreUnconfirmed --a user names the owner--> resumed
 *
 * No instance or volume is created or deleted before the VM is resumed. A user has to confirm, because the objects do not show
 * whether a restored claim has its data yet, nor whether the original VM still runs.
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
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed } from "../../../cluster/core/guest/plan-types.ts";
import { pinContext } from "../../../cluster/core/sides/pinned-context.ts";
import type { GuestIdentity } from "../../../cluster/core/guest/replica-template.ts";
import { type ClusterObject, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { type GuestNotes, readDisplacedOrigin } from "../../../cluster/core/objects/guest-notes.ts";
import { findFreePort, isFree } from "../../../cluster/core/objects/engine-ports.ts";
import {
  awaitsResume,
  encodeId,
  findVmId,
  ID_ANNOTATION,
  readAnnotatedId,
} from "../../../cluster/core/objects/vm-identity.ts";
import { retainRoles, type RolePlan } from "../../../cluster/core/pair/pair-roles.ts";
import { isApplied, ownPort, type GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { planHalt } from "../../../cluster/core/sides/adoption.ts";
import { listWritableClaims } from "../../../cluster/core/sides/owner-volumes.ts";
import { deletePair } from "../../../cluster/core/sides/object-cleanup.ts";
import { planRemovalAndRestore } from "../deletion/final-removal.ts";
import { FINALIZER } from "../deletion/protected-vm-deletion.ts";
import { isDiscarded } from "../deletion/retained-disks.ts";
import { isReplicaVolume } from "../../../cluster/core/sides/volumes.ts";
import type { PartialPlan } from "../creation/creation.ts";
import { planOverrideNote } from "../override/loser-replacement.ts";
import { type OverridePlan, planOverrideRequest } from "../override/override-request.ts";
import { encodePairUpdate } from "../pair-update.ts";

type RestoreStall = { readonly reason: StalledReason; readonly message: string };

const incomplete = (message: string): RestoreStall => ({ reason: "RestoreIncomplete", message });
const conflict = (message: string): RestoreStall => ({ reason: "IdentityConflict", message });
const stall = (stalled: RestoreStall): PartialPlan => ({ actions: [], findings: { stalled }, events: [] });

/** Undefined unless a restore is in progress. */
export function planRestore(
  observed: Observed,
  identity: GuestIdentity,
  view: PairView | undefined,
): PartialPlan | undefined {
  const { protectedVm } = observed;
  if (view !== undefined && !awaitsResume(view.pair, protectedVm.metadata)) {
    return undefined;
  }
  if (isTerminating(protectedVm)) {
    const isRestoring = view !== undefined || wasStalled(observed, "RestoreIncomplete", "RestoreUnconfirmed");
    return isRestoring ? planAbort(observed, view) : undefined;
  }
  if (view !== undefined) {
    return planWithPair(observed, identity, view);
  }
  const stalled = findMissingPair(observed);
  return stalled && stall(stalled);
}

function findMissingPair(observed: Observed): RestoreStall | undefined {
  const { guest, sameName, settings } = observed;
  if (isPairLost(observed, guest) || hasJustLostPair(observed, guest)) {
    return undefined;
  }
  if (sameName.pairs.length > 1) {
    return conflict(`GuestPairs ${listNames(sameName.pairs)} all name this ProtectedVM: delete all but one`);
  }
  const fix = `restore its GuestPair into namespace ${settings.namespace}. To start a new VM instead,`;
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

/** Earlier releases wrote no id. But the operator writes a status before it adds the finalizer, and a restore drops the status. */
function hasRestoredFinalizer(observed: Observed): boolean {
  const { finalizers = [], annotations = {} } = observed.protectedVm.metadata;
  const cameWithoutStatus = observed.previous?.guest === undefined || wasStalled(observed, "RestoreIncomplete");
  return annotations[ID_ANNOTATION] === undefined && finalizers.includes(FINALIZER) && cameWithoutStatus;
}

const formatNewIdHint = ({ protectedVm: { metadata } }: Observed): string =>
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

function planWithPair(observed: Observed, identity: GuestIdentity, view: PairView): PartialPlan {
  const choice = findAnySource(observed);
  if (choice.tag === "stalled") {
    const isMissing = choice.reason === "VirtualMachineNotFound";
    const name = observed.protectedVm.spec.virtualMachineRef?.name ?? "";
    return stall(isMissing ? incomplete(`VirtualMachine ${name} is missing: restore it`) : choice);
  }
  const context = pinContext({ observed, identity, source: choice.source }, view);
  const blocker = findMismatch(context, view) ?? findUnknownId(context, view);
  return blocker === undefined ? planConfirmation(context, view) : stall(blocker);
}

/** A VM that has left its VirtualMachine's volumes has no replica of that name. */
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

/** An adopted VirtualMachine needs no id: its MAC addresses and its UUID are in its own spec. */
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

const isOverrideApplied = ({ sides }: PairView, override: OverrideRequest | undefined): boolean =>
  override !== undefined && sides.some(({ report }) => report?.override?.at === override.at);

function planConfirmation(context: GuestContext, view: PairView): PartialPlan {
  const { observed } = context;
  const { annotations = {}, uid } = observed.protectedVm.metadata;
  const override = parseOverrideRequest(annotations[requestAnnotations.forceOwner]);
  if (isOverrideApplied(view, override) || isUntouched(context, view)) {
    // The request is closed by the next plan, so that an operator that dies in between does not lose the confirmation.
    const actions = planPairUpdate(context, view, retainRoles(view), uid);
    return { actions, findings: { waitsFor: "the restored VM to resume" }, events: [] };
  }
  return planUnconfirmed(context, view, override?.node ?? view.notes.owner?.node);
}

function planUnconfirmed(context: GuestContext, view: PairView, node: string | undefined): PartialPlan {
  const missing = findMissingClaims(context, view, node);
  const selection = missing === undefined ? planOverrideRequest(context, view, { mayReinstate: false }) : undefined;
  const rolePlan = selection?.rolePlan ?? retainRoles(view);
  const notes = { ...view.notes, override: planRestoredNote(context, view, selection) };
  return {
    actions: [...rolePlan.actions, ...planPairUpdate(context, { ...view, notes }, rolePlan, undefined)],
    findings: { stalled: missing ?? unconfirmedStall(context, view) },
    events: rolePlan.events,
  };
}

function planRestoredNote(
  context: GuestContext,
  view: PairView,
  selection: OverridePlan | undefined,
): GuestNotes["override"] {
  const note = planOverrideNote(context, view, { otherVolumesOn: selection?.otherVolumesOn });
  const { owner = { node: view.notes.first, term: 1 } } = view.notes;
  const request = selection?.rolePlan.override;
  return request?.node === owner.node ? { ...note, restored: { at: request.at, term: owner.term } } : note;
}

/** Only the ProtectedVM was recreated: the quorum has the VM's record, and the claims are the ones that the VM wrote to. */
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

function findMissingClaims(
  context: GuestContext,
  { sides }: PairView,
  node: string | undefined,
): RestoreStall | undefined {
  const claims = sides.filter((side) => side.node === node).flatMap((side) => listWritableClaims(context, side));
  const missing = claims.find(({ uid }) => uid === undefined);
  const other = sides.find((side) => side.node !== node)?.node ?? "";
  return (
    missing &&
    incomplete(
      `PersistentVolumeClaim ${missing.name} of the replica on ${node ?? ""} is missing: restore it. To boot the ` +
        `other replica instead, which may be stale: ${formatForceOwnerCommand(context.identity, other, { mayPeerBeUp: true })}`,
    )
  );
}

function unconfirmedStall({ identity }: GuestContext, { notes: { owner }, sides }: PairView): RestoreStall {
  const where =
    owner === undefined
      ? `It last ran on ${sides.map(({ node }) => node).join(" or ")}: see status.primary.node in the backup`
      : `It last ran on ${owner.node}`;
  const message =
    `the VM was restored from a backup. ${where}. When its volumes have their data and the original VM is off, boot it ` +
    `there: ${formatForceOwnerCommand(identity, owner?.node ?? "NODE", { mayPeerBeUp: true })}`;
  return { reason: "RestoreUnconfirmed", message };
}

/** The engines must run to carry out the confirmation, so they need the nodes' present addresses and a free port. */
function planPairUpdate(
  context: GuestContext,
  view: PairView,
  rolePlan: RolePlan,
  resumedBy: string | undefined,
): readonly Action[] {
  const { usedPorts, settings } = context.observed;
  const nodes = view.sides.map(({ node }) => node);
  const port = isFree(ownPort(view), usedPorts, nodes) ? ownPort(view) : findFreePort(settings.ports, usedPorts, nodes);
  const notes = { ...view.notes, port, resumedBy };
  const change = { rolePlan, intent: "Protect", replacement: undefined, work: {}, claims: notes.claims } as const;
  const pair = encodePairUpdate(context, { ...view, notes }, change);
  return isApplied(view.pair, pair) ? [] : [{ tag: "applyPair", pair }];
}

/** Users delete a half-restored ProtectedVM to try again, so everything else stays unless they set the discard annotation. */
function planAbort(observed: Observed, view: PairView | undefined): PartialPlan {
  const deleting = isDiscarded(observed)
    ? `the restore is abandoned, because of the annotation ${DISCARD_DISKS_ANNOTATION}`
    : "the restore is cancelled; the GuestPair and the volumes stay";
  const actions: readonly Action[] = isDiscarded(observed) ? planDiscard(observed, view) : [{ tag: "removeFinalizer" }];
  return { actions, findings: { deleting, stalled: incomplete(deleting) }, events: [] };
}

function planDiscard(observed: Observed, view: PairView | undefined): readonly Action[] {
  const halting = observed.conflictingVms.length > 0 ? [] : planHalt(observed, "its restored disks may be stale");
  if (halting.length > 0) {
    return halting;
  }
  return view === undefined ? planRemovalAndRestore(observed, observed.guest).actions : [deletePair(view)];
}
