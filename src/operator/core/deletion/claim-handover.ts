/**
 * Gives the claims of a replica to an adopted VirtualMachine whose own replica has moved away, when the protection ends. A VM that
 * runs is that VirtualMachine's VMI afterwards, so the usual release follows (protected-vm-deletion.ts), without a restart.
 *
 *   running:  the standby's VMI ends --> the primary runs alone --> the VirtualMachine names the standby's claims -->
 *             the GuestPair names its VMI --> resync --> switchover
 *   stopped:  the owner's volumes are checked --> the VirtualMachine names them --> the GuestPair is deleted
 *
 * The replica whose claims it gets is called the heir. The claims that the VirtualMachine had before are the user's, and stay.
 */
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import { DISCARD_DISKS_ANNOTATION } from "../../../api/requests.ts";
import { GUEST_LABEL, vmiAnnotations } from "../../../api/vmi-contract.ts";
import { diffJson, isSameJson, type Json, mergeJson, asObjects, asText } from "../../../lib/json-merge.ts";
import { evaluateSideCopy } from "../../../cluster/core/guest/copy-state.ts";
import { DEFERRED_ANNOTATION, readEditedSpec } from "../../../cluster/core/guest/deferred-edit.ts";
import { claimNameOf, listClaimVolumes } from "../../../cluster/core/guest/guest-source.ts";
import { ORIGINAL_ANNOTATION, readUndoPatch } from "../../../cluster/core/guest/original-spec.ts";
import { isLost, type PairSide, type PairView, peerOf, viewFutureSide } from "../../../cluster/core/guest/pair-view.ts";
import { findSourceInUse } from "../../../cluster/core/guest/pinned-template.ts";
import { type Action, type Observed, planInstanceEnd } from "../../../cluster/core/guest/plan-types.ts";
import { findOwnerSide, findRunningSide, hasLiveInstance } from "../../../cluster/core/guest/power-view.ts";
import { isTerminating, type VirtualMachine, type Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { readDisplacedOrigin } from "../../../cluster/core/objects/guest-notes.ts";
import { readNodeState } from "../../../cluster/core/objects/node-eligibility.ts";
import { STATE_CLAIM_LABEL } from "../../../cluster/core/objects/persistent-state.ts";
import { readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import { findMissingData } from "../../../cluster/core/pair/claim-holder.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { patchVirtualMachine } from "../../../cluster/core/sides/adoption.ts";
import { listExistingVolumes, patchVolumeMetadata } from "./converted-vm.ts";
import type { Removal } from "../../../cluster/core/sides/object-cleanup.ts";
import { findOverrideLoser } from "../../../cluster/core/sides/override-loser.ts";
import { findLostVolume } from "../../../cluster/core/sides/owner-volumes.ts";
import { mayLoseStandby } from "../../../cluster/core/sides/side-instance.ts";
import { listSideState } from "../../../cluster/core/sides/state-claims.ts";
import { continuesPeer } from "../retirement/volume-disposal.ts";
import type { VolumeMove, PairFacts, Outcome } from "../../../cluster/core/operation.ts";
import { listSideVolumes } from "../../../cluster/core/guest/side-volumes.ts";
import { listOwnedVolumes } from "../../../cluster/core/sides/volumes.ts";
import type { VmSpec } from "../../../api/kube-types.ts";

/**
 * True if an adopted VM has left its VirtualMachine's volumes for good. Volumes that an override has retired do not count, because
 * the VM returns to them once a user releases them.
 */
export const hasLeftOwnVolumes = ({ protectedVm }: Observed<"protectedVm">, { notes, sides }: PairView): boolean =>
  protectedVm.spec.virtualMachineRef !== undefined &&
  readDisplacedOrigin(notes) === undefined &&
  !sides.some(({ isVirtualMachine }) => isVirtualMachine);

/** Selects the heir: the replica whose claims the VirtualMachine gets. */
function findHeir(view: PairView): PairSide {
  const owner = findOwnerSide(view);
  return view.hasShutDown ? owner : peerOf(view, owner);
}

/** Describes the handover before it happens, because the user's manifest keeps naming the former claims. */
export function describeHandover(observed: Observed, view: PairView): ProtectedVmStatus["claimHandover"] {
  const source = hasLeftOwnVolumes(observed, view) ? findSourceInUse(observed) : undefined;
  if (source === undefined) {
    return undefined;
  }
  const heir = findHeir(view);
  const given = listClaimVolumes(source);
  const claims = listSideVolumes(source, heir, heir.vmiName.namespace)
    .map(({ claim }, index) => ({ from: claimNameOf(given[index] ?? {}) ?? "", to: claim.name }))
    .filter(({ from, to }) => from !== to);
  return claims.length === 0 ? undefined : { node: heir.node, claims };
}

type HandoverWait = { readonly wait: { readonly node: string; readonly message: string }; readonly isBlocked: boolean };

/** Returns what a deletion waits for until the handover is done. `node` is where the VM should run meanwhile. */
export function findHandoverWait(context: GuestContext, view: PairView): HandoverWait | undefined {
  if (!hasLeftOwnVolumes(context.observed, view)) {
    return undefined;
  }
  const heir = findHeir(view);
  const blocker = view.hasShutDown ? findStoppedBlocker(context, view, heir) : findRunningBlocker(context, view, heir);
  const step = `the VM has left its VirtualMachine's volumes, so that gets those on ${heir.node}`;
  const message =
    blocker === undefined
      ? step
      : `${step}: ${blocker}; or annotate the ProtectedVM with ${DISCARD_DISKS_ANNOTATION}=true to discard the VM's disks`;
  const isBlocked = blocker !== undefined;
  return view.hasShutDown && !isBlocked ? undefined : { wait: { node: peerOf(view, heir).node, message }, isBlocked };
}

/** Returns why a stopped VM has to start first. Only an engine can copy UEFI variables, which KubeVirt stores by VMI name. */
function findStoppedBlocker(context: GuestContext, view: PairView, heir: PairSide): string | undefined {
  const hasVariables = context.source.spec.domain?.firmware?.bootloader?.efi?.persistent === true;
  const lacksClaim = findMissingData(context.observed, view, heir, view.notes.resize?.applied) !== undefined;
  const needsStart = hasVariables || lacksClaim || heir !== findOwnerSide(view) || hasLostData(context, view, heir);
  return needsStart ? "run kubectl twinrun start" : undefined;
}

function findRunningBlocker(context: GuestContext, view: PairView, heir: PairSide): string | undefined {
  const { nodes, agents, nowMs } = context.observed;
  if (findRunningSide(view) === undefined) {
    const owner = findOwnerSide(view);
    return isLost(owner, nowMs) || hasLostData(context, view, owner) ? "the VM has to run first" : undefined;
  }
  const former = findFormerVmi(context.observed)?.status?.nodeName;
  if (former !== undefined && readNodeState(former, nodes, agents).unavailableSinceMs !== undefined) {
    return `its former VMI is still on ${former}, so bring that node back or delete it`;
  }
  return isLost(heir, nowMs) ? "bring that node back, or stop the VM" : undefined;
}

const hasLostData = (context: GuestContext, view: PairView, side: PairSide): boolean =>
  evaluateSideCopy(view, side) === "unusable" ||
  (!isHandedOver(context, side) && findLostVolume(context, view, side) !== undefined);

/** Puts the handover before a step that ends the protection of a stopped VM, so that the guards of that step apply to it too. */
export function addStoppedHandover<Step extends { readonly tag: string }>(
  step: Step,
  view: PairView,
  context: GuestContext | undefined,
): Step | Removal {
  const vm = context?.source.virtualMachine;
  if (
    context === undefined ||
    vm === undefined ||
    step.tag !== "remove" ||
    !hasLeftOwnVolumes(context.observed, view)
  ) {
    return step;
  }
  const actions = listHandoverActions(context, vm, findOwnerSide(view));
  return actions.length === 0
    ? step
    : { tag: "remove", actions, message: "giving the VirtualMachine the current disks" };
}

const listHandoverActions = (context: GuestContext, vm: VirtualMachine, heir: PairSide): readonly Action[] => [
  ...planVmClaims(context, vm, heir),
  ...planClaimLabels(context, vm, heir),
];

/** Plans the handover for a VM that runs, while a deletion waits for it. */
export function planClaimHandover(facts: PairFacts<"context" | "view" | "handBack">): Outcome | undefined {
  const { context, view, handBack } = facts;
  const { observed, source } = context;
  const vm = source.virtualMachine;
  if (handBack === undefined || vm === undefined || isTerminating(vm) || !hasLeftOwnVolumes(observed, view)) {
    return undefined;
  }
  const heir = findHeir(view);
  return isHeirReady(context, view, heir)
    ? { move: { retiredNode: heir.node, ...planStep(context, view, vm, heir) } }
    : undefined;
}

function planStep(context: GuestContext, view: PairView, vm: VirtualMachine, heir: PairSide): VolumeMove {
  const { namespace = "", name } = vm.metadata;
  if (hasLiveInstance(heir)) {
    return { actions: planInstanceEnd(heir.vmi, `VirtualMachine ${name} takes over its volumes`) };
  }
  // Before the quorum has dropped the standby, a failover could need it.
  if (view.primary?.report?.state !== "alone") {
    return {};
  }
  const actions = listHandoverActions(context, vm, heir);
  const moved = viewFutureSide(context.observed, view, { node: heir.node, vmi: { namespace, name }, isOrigin: true });
  return actions.length > 0 ? { actions } : { moved, isHandover: true };
}

/** True if the heir's volumes are complete, and a resync would overwrite nothing on them that the VM lacks. */
function isHeirReady(context: GuestContext, view: PairView, heir: PairSide): boolean {
  const { observed, source, identity } = context;
  const claims = listSideVolumes(source, heir, identity.namespace).map(({ claim }) => observed.findClaim(claim));
  const hasClaims = claims.every((claim) => claim !== undefined && !isTerminating(claim));
  if (!hasClaims || findOverrideLoser(context, view) !== undefined) {
    return false;
  }
  const isUsable = heir.state.blocker === undefined && findRunningSide(view) === peerOf(view, heir);
  return isUsable && findFormerVmi(observed) === undefined && mayLoseStandby(view) && continuesPeer(observed, view);
}

/** Finds the VirtualMachine's former VMI, which stays while its node is down. The next one needs its name. */
const findFormerVmi = ({ virtualMachine, findVmi }: Observed<"findVmi" | "virtualMachine">): Vmi | undefined =>
  virtualMachine && findVmi({ namespace: virtualMachine.metadata.namespace ?? "", name: virtualMachine.metadata.name });

/** True once the VirtualMachine names the heir's claims. The heir's firmware state may then be relabelled, and seem lost. */
const isHandedOver = (context: GuestContext, heir: PairSide): boolean =>
  context.source.virtualMachine !== undefined &&
  planVmClaims(context, context.source.virtualMachine, heir).length === 0;

/** Makes the VirtualMachine name the heir's claims, also in the patch that undoes the adoption. */
function planVmClaims({ observed, source }: GuestContext, vm: VirtualMachine, heir: PairSide): readonly Action[] {
  const volumes = listExistingVolumes(observed, source, heir);
  const { spec = {} } = vm;
  const edited = readEditedSpec(vm);
  const desired = replaceClaims(edited, volumes);
  if (isSameJson(desired, spec)) {
    return [];
  }
  const undo = readUndoPatch(vm);
  const original = replaceClaims(mergeJson(edited, undo), volumes);
  const annotations = {
    [ORIGINAL_ANNOTATION]: JSON.stringify({ ...diffJson(desired, original), runStrategy: undo["runStrategy"] }),
    [DEFERRED_ANNOTATION]: null,
  };
  return [patchVirtualMachine(vm, { metadata: { annotations }, spec: diffJson(spec, desired) })];
}

/** Replaces volumes, and drops their DataVolume templates: KubeVirt rejects one that no volume refers to. */
function replaceClaims(vmSpec: VmSpec, replacements: readonly Json[]): Json {
  const volumes = asObjects(vmSpec.template?.spec?.volumes).map(
    (volume) => replacements.find((each) => readItemName(each) === readItemName(volume)) ?? volume,
  );
  const templates = asObjects(vmSpec.dataVolumeTemplates).filter((template) =>
    volumes.some((volume) => claimNameOf(volume) === asText(template.metadata?.name)),
  );
  return volumes.length === 0
    ? vmSpec
    : mergeJson(vmSpec, {
        dataVolumeTemplates: templates.length === 0 ? null : templates,
        template: { spec: { volumes } },
      });
}

/**
 * The cleanup deletes every volume that has the guest's label. KubeVirt finds firmware state by a label with the name of the VMI,
 * which the former claim loses first, so that the heir's claim shows whether this is done.
 */
function planClaimLabels(context: GuestContext, { metadata }: VirtualMachine, heir: PairSide): readonly Action[] {
  const { observed, source, identity } = context;
  const state = listSideState(context, heir).flatMap(({ claim }) => claim ?? []);
  const former =
    state.length === 0 ? [] : observed.listStateClaims({ namespace: identity.namespace, name: metadata.name });
  const names = listSideVolumes(source, heir, identity.namespace).map(({ claim }) => claim.name);
  const disks = listOwnedVolumes(observed).filter(
    (volume) => volume.metadata.namespace === identity.namespace && names.includes(volume.metadata.name),
  );
  const annotations = { [vmiAnnotations.protectedVm]: null };
  return [
    ...disks.map((volume) => patchVolumeMetadata(volume, { labels: { [GUEST_LABEL]: null }, annotations })),
    ...former.map((claim) => patchVolumeMetadata(claim, { labels: { [STATE_CLAIM_LABEL]: null } })),
    ...state.map((claim) =>
      patchVolumeMetadata(claim, { labels: { [GUEST_LABEL]: null, [STATE_CLAIM_LABEL]: metadata.name }, annotations }),
    ),
  ];
}
