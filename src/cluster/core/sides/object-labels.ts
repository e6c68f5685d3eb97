/**
 * Repair of the labels and annotations by which the operator finds a guest's objects. Without them, a VMI or volume
 * would be orphaned when the guest is deleted.
 */
import { vmiAnnotations } from "../../../api/vmi-contract.ts";
import { hasJson } from "../../../lib/json-merge.ts";
import { type Claim, type DataVolume, isGoing, type Vmi } from "../objects/cluster-objects.ts";
import { type Subject } from "../pair/pair-spec.ts";
import { type PairSide } from "../guest/pair-view.ts";
import { type Action, type Observed } from "../guest/plan-types.ts";
import { encodeMarks } from "../guest/twin-template.ts";
import { listSideVolumes } from "./volumes.ts";

export function planMarks(subject: Subject, side: PairSide): readonly Action[] {
  const { guest } = subject.identity;
  const { labels, annotations } = encodeMarks(subject.identity);
  const { vmi } = side;
  // A VMI from before the adoption is not a side of the guest.
  const isStranger = side.isVirtualMachine && vmi?.metadata.annotations?.[vmiAnnotations.guest] !== guest;
  return [
    ...(vmi === undefined || isStranger
      ? []
      : planPatch(vmi, { labels, annotations: { ...annotations, [vmiAnnotations.guest]: guest } })),
    ...listOwnVolumes(subject, side).flatMap((volume) => [
      ...planDisowning(volume),
      ...planPatch(volume, { labels, annotations }),
    ]),
  ];
}

/** Earlier releases made the ProtectedVM the owner of its volumes, which lets the garbage collector delete the last copy. */
function planDisowning(volume: DataVolume | Claim): readonly Action[] {
  const { namespace = "", name, ownerReferences: owners = [] } = volume.metadata;
  const ownerReferences = owners.filter(({ kind }) => kind !== "ProtectedVM");
  const kind = volume.kind as "DataVolume" | "PersistentVolumeClaim";
  return ownerReferences.length === owners.length
    ? []
    : [{ tag: "patchObject", kind, name: { namespace, name }, patch: { metadata: { ownerReferences } } }];
}

function listOwnVolumes({ observed, source, identity }: Subject, side: PairSide): readonly (DataVolume | Claim)[] {
  return listSideVolumes(source, side, identity.namespace)
    .filter(({ isOurs }) => isOurs)
    .flatMap(({ claim }) => findVolume(observed, claim) ?? []);
}

/** A DataVolume's claim is managed by CDI. */
const findVolume = (observed: Observed, name: Parameters<Observed["findClaim"]>[0]): DataVolume | Claim | undefined =>
  observed.findDataVolume(name) ?? observed.findClaim(name);

function planPatch(object: Vmi | DataVolume | Claim, marks: ReturnType<typeof encodeMarks>): readonly Action[] {
  const { namespace = "", name, labels = {}, annotations = {} } = object.metadata;
  if (isGoing(object) || hasJson({ labels, annotations }, marks)) {
    return [];
  }
  const kind = object.kind as "VirtualMachineInstance" | "DataVolume" | "PersistentVolumeClaim";
  return [{ tag: "patchObject", kind, name: { namespace, name }, patch: { metadata: marks } }];
}
