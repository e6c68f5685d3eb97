/**
 * Planning of each side's claim for firmware state (persistent-state.ts), which the engines fill. KubeVirt creates that of an
 * adopted VirtualMachine. For any other VMI it would delete the claim with the VMI, so the operator creates one first, on the
 * side's storage and with the lifetime of its disks.
 */
import { readFirmwareSettings } from "../../../api/firmware-settings.ts";
import { sideName } from "../../../api/guest-names.ts";
import { listWritableVolumes } from "../guest/guest-source.ts";
import type { PairSide } from "../guest/pair-view.ts";
import type { Observed } from "../guest/plan-types.ts";
import { encodeGuestMetadata } from "../guest/replica-template.ts";
import { type Claim, type ClusterObject, isTerminating, type ObjectName } from "../objects/cluster-objects.ts";
import { parseNotes } from "../objects/guest-notes.ts";
import { hasPersistentState, STATE_CLAIM_LABEL, STATE_VOLUME } from "../objects/persistent-state.ts";
import type { GuestContext } from "../pair/pair-spec.ts";
import { listOriginalClaims } from "../pair/volume-affinity.ts";
import { listSideVolumes } from "../guest/side-volumes.ts";
import type { VolumeInput, VolumePlan } from "./volumes.ts";
import { asObject, asText } from "../../../lib/json-merge.ts";

/** The state needs 1 MiB, but XFS needs 300. */
const CLAIM_SIZE = "512Mi";

const stateClaimNameOf = ({ vmiName, suffix }: PairSide): ObjectName => ({
  namespace: vmiName.namespace,
  name: sideName(STATE_VOLUME, suffix),
});

const endsWithInstance = ({ metadata }: Claim): boolean =>
  metadata.ownerReferences?.some(({ kind }) => kind === "VirtualMachineInstance") === true;

/** 0.1.0 refused a TPM, and left the claim for UEFI variables to KubeVirt, which deleted it with the VMI. */
const mayPredateClaim = ({ observed: { pair }, source }: GuestContext, side: PairSide): boolean =>
  !side.isVirtualMachine &&
  !readFirmwareSettings(asObject(source.spec.domain)).hasTpm &&
  (pair && parseNotes(pair))?.claims?.[side.node]?.[STATE_VOLUME] === undefined;

/**
 * Lists the claim that the side's VMI uses, with `claim` undefined if it is missing. Empty if the side has no state that outlives
 * its VMI, as under an earlier release.
 */
export function listSideState(
  context: GuestContext,
  side: PairSide,
): readonly { readonly name: ObjectName; readonly claim: Claim | undefined }[] {
  const { observed, source } = context;
  if (!hasPersistentState(source.spec)) {
    return [];
  }
  const claims = observed.listStateClaims(side.vmiName).filter((each) => !isTerminating(each));
  if (claims.length === 0 ? mayPredateClaim(context, side) : claims.every(endsWithInstance)) {
    return [];
  }
  // KubeVirt creates and uses a second claim if it sees the VMI before the operator's claim.
  const own = stateClaimNameOf(side);
  const claim = claims.find(({ metadata }) => metadata.name !== own.name) ?? claims[0];
  const expected = side.isVirtualMachine ? `${STATE_CLAIM_LABEL}-${side.vmiName.name}` : own.name;
  return [{ name: { ...own, name: claim?.metadata.name ?? expected }, claim }];
}

type StatePlan = Partial<Omit<VolumePlan, "sources">>;

/** Adds the claim to the plan of a side that has no VMI. */
export function withStateClaim(observed: Observed, input: VolumeInput, disks: VolumePlan): VolumePlan {
  if (!hasPersistentState(input.source.spec) || (disks.waitsFor ?? disks.problem) !== undefined) {
    return disks;
  }
  const state = planStateClaim(observed, input);
  return { ...disks, ...state, actions: [...disks.actions, ...(state.actions ?? [])] };
}

function planStateClaim(observed: Observed, input: VolumeInput): StatePlan {
  const { side } = input;
  const claims = observed.listStateClaims(side.vmiName);
  const ending = claims.find((claim) => isTerminating(claim) || endsWithInstance(claim));
  if (ending !== undefined) {
    return { waitsFor: `the deletion of volume ${ending.metadata.name}` };
  }
  const label = `${STATE_CLAIM_LABEL}=${side.vmiName.name}`;
  if (claims.length > 1) {
    const names = claims.map(({ metadata }) => metadata.name).join(", ");
    return { problem: `volumes ${names} all have the label ${label}; leave it only on the one that the VM used last` };
  }
  if (claims.length === 1 || side.isVirtualMachine) {
    return {};
  }
  const name = stateClaimNameOf(side);
  if (observed.findClaim(name) !== undefined) {
    return { problem: `volume ${name.name} does not have the label ${label}; restore it, if the volume is this VM's` };
  }
  // The VMI follows in a later pass, so that KubeVirt sees the claim first.
  return { actions: [{ tag: "createObject", object: encodeClaim(observed, input) }], waitsFor: `volume ${name.name}` };
}

function encodeClaim(observed: Observed, input: VolumeInput): ClusterObject {
  const { side, identity, source } = input;
  const { labels: guestLabels, annotations } = encodeGuestMetadata(identity);
  // The user's own disks outlive the VM, and may be unreadable without its TPM. Only claims with the guest's label are deleted.
  const isRetained = side.isOrigin && listOriginalClaims(observed, source, listWritableVolumes(source)).length > 0;
  const labels = isRetained ? {} : guestLabels;
  const { storageClassName = findDiskClass(observed, input) } = observed.protectedVm.spec.storage[side.slot];
  return {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: {
      ...stateClaimNameOf(side),
      // With the last label, CDI raises the size to the minimum of the storage class.
      labels: { ...labels, [STATE_CLAIM_LABEL]: side.vmiName.name, "cdi.kubevirt.io/applyStorageProfile": "true" },
      annotations,
    },
    spec: {
      accessModes: ["ReadWriteOnce"],
      volumeMode: "Filesystem",
      resources: { requests: { storage: CLAIM_SIZE } },
      storageClassName,
    },
  };
}

/** The side's disks may be created in the same pass, from a template or with the class of the peer's. */
function findDiskClass(observed: Observed, { source, identity, side, peer }: VolumeInput): string | undefined {
  return [side, peer]
    .flatMap((each) => listSideVolumes(source, each, identity.namespace))
    .flatMap(({ claim, template }) => [
      asText(observed.findClaim(claim)?.spec?.storageClassName),
      ...[template?.spec?.storage, template?.spec?.pvc].map((each) => asText(each?.storageClassName)),
    ])
    .find((name) => name !== undefined);
}
