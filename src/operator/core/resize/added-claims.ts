/** Claims for disks that a resize attaches. They are created while the VM still runs, so that a quota refuses them in time. */
import { GUEST_LABEL } from "../../../api/vmi-contract.ts";
import { mergeJson } from "../../../lib/json-merge.ts";
import { parseQuantity } from "../../../lib/quantity.ts";
import { type GuestSource, listWritableVolumes } from "../../../cluster/core/guest/guest-source.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Action } from "../../../cluster/core/guest/plan-types.ts";
import { encodeGuestMetadata } from "../../../cluster/core/guest/replica-template.ts";
import { buildResizedSpec, listAttachedClaims } from "../../../cluster/core/guest/resized-spec.ts";
import { type Claim, isTerminating } from "../../../cluster/core/objects/cluster-objects.ts";
import { readHardware, readItemName } from "../../../cluster/core/objects/vm-hardware.ts";
import { claimBytesFor, encodeMebibytes } from "../../../cluster/core/objects/volume-overhead.ts";
import type { GuestContext } from "../../../cluster/core/pair/pair-spec.ts";
import { findOwnerSide } from "../../../cluster/core/guest/power-view.ts";
import { listSideVolumes, type SideVolume } from "../../../cluster/core/guest/side-volumes.ts";

/** On the claim of an added disk: the guest for which it was created. */
const ADDED_ANNOTATION = "twinrun.dev/added-for";

export type DiskClaim = SideVolume & { readonly side: PairSide; readonly object: Claim | undefined };

export type ClaimPlan = { readonly actions: readonly Action[]; readonly problem?: string | undefined };

/** Lists a side's writable volumes. */
export function listDiskClaims({ observed, source, identity }: GuestContext, side: PairSide): readonly DiskClaim[] {
  const writable = listWritableVolumes(source).map(readItemName);
  return listSideVolumes(source, side, identity.namespace)
    .filter(({ volume }) => writable.includes(volume))
    .map((volume) => ({ ...volume, side, object: observed.findClaim(volume.claim) }));
}

export function planAddedClaims(context: GuestContext, view: PairView, next: GuestSource): ClaimPlan {
  const owner = findOwnerSide(view);
  const attached = listWritableVolumes(context.source).map(readItemName);
  const withData = listAttachedClaims(context.observed.protectedVm.spec.hardware).map(({ disk }) => disk);
  const claims = [owner, peerOf(view, owner)]
    .flatMap((side) => listDiskClaims({ ...context, source: next }, side))
    .filter(({ volume }) => !attached.includes(volume) && !withData.includes(volume));
  const described = readHardware(buildResizedSpec(context.observed)).disks.map(({ name }) => name);
  const added = claims.filter(({ volume }) => !described.includes(volume));
  const foreign = added.find(({ object }) => object !== undefined && !isOwn(context, object));
  if (foreign !== undefined) {
    return {
      actions: [],
      problem: `claim ${foreign.claim.name} exists already; give disk ${foreign.volume} another name`,
    };
  }
  // The owner's disks overwrite the other side's, so a disk that was attached before must not come back empty.
  const hasData = (name: string): boolean =>
    described.includes(name) ||
    claims.some(({ volume, object }) => volume === name && object?.status?.phase === "Bound");
  const lost = claims.find(({ side, volume, object }) => side === owner && object === undefined && hasData(volume));
  return lost === undefined
    ? { actions: added.filter(({ object }) => object === undefined).map((claim) => createClaim(context, claim)) }
    : {
        actions: [],
        problem: `disk ${lost.volume} has no claim on ${owner.node}; switch over to the node that has its data`,
      };
}

const isOwn = ({ identity }: GuestContext, claim: Claim): boolean =>
  !isTerminating(claim) &&
  (claim.metadata.annotations?.[ADDED_ANNOTATION] ?? claim.metadata.labels?.[GUEST_LABEL]) === identity.guest;

/** The claim is like the side's first one, whose class has volumes on that node. KubeVirt creates the image. */
function createClaim(context: GuestContext, { side, volume, claim, isManaged }: DiskClaim): Action {
  const { storage, hardware } = context.observed.protectedVm.spec;
  const model = readModel(context, side);
  const { accessModes, storageClassName = model.storageClassName } = storage[side.slot];
  const bytes = parseQuantity(hardware?.disks?.find(({ name }) => name === volume)?.size ?? "") ?? 0;
  const resources = { requests: { storage: encodeMebibytes(claimBytesFor(bytes, model.volumeMode)) } };
  const marks = isManaged
    ? encodeGuestMetadata(context.identity)
    : { annotations: { [ADDED_ANNOTATION]: context.identity.guest } };
  const spec = mergeJson({ accessModes, resources }, { storageClassName, volumeMode: model.volumeMode });
  return {
    tag: "createObject",
    object: { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { ...claim, ...marks }, spec },
  };
}

const readModel = (context: GuestContext, side: PairSide): NonNullable<Claim["spec"]> =>
  listDiskClaims(context, side)[0]?.object?.spec ?? {};
