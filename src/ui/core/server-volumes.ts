/** The local volumes of a server that is being replaced: which they are, whose they are, and how they are removed. */
import type { RetiredVolume } from "../../api/retired-volumes.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { hasSideSuffix, parseSideSuffix } from "../../api/guest-names.ts";
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import { claimNameOf, listWritableVolumes } from "../../cluster/core/guest/guest-source.ts";
import { type ClusterObject, isTerminating } from "../../cluster/core/objects/cluster-objects.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { STATE_CLAIM_LABEL } from "../../cluster/core/objects/persistent-state.ts";
import { listRetired } from "../../cluster/core/objects/retired-views.ts";
import { readStringList } from "../../cluster/core/objects/selectors.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { type Json, readObject, readObjects, readText } from "../../lib/json-merge.ts";
import { readVolumeRemoval, REMOVAL_ANNOTATION, type VolumeRemoval } from "../api/volume-removal.ts";

export type VolumeFacts = {
  readonly vms: readonly ProtectedVmView[];
  readonly pairs: readonly GuestPairView[];
  readonly machines: readonly ClusterObject[];
  readonly claims: readonly ClusterObject[];
  readonly volumes: readonly (ClusterObject & { readonly status?: Json | undefined })[];
};

type ActionTarget = {
  readonly kind: "node" | "protectedVm" | "configMap" | "claim" | "dataVolume" | "volume";
  readonly namespace?: string | undefined;
  readonly name: string;
};

/** `done` reports the action to the user. */
export type ServerAction = { readonly done?: string } & (
  | { readonly tag: "create"; readonly object: ClusterObject & { readonly data?: Json } }
  | { readonly tag: "patch"; readonly target: ActionTarget; readonly patch: Json }
  | { readonly tag: "remove"; readonly target: ActionTarget; readonly uid: string | undefined }
);

export type ServerVolume = {
  readonly volume: ClusterObject;
  readonly claim: ClusterObject | undefined;
  readonly vm?: ProtectedVmView;
  readonly retired?: RetiredVolume | undefined;
  /** `userClaim`: a disk that neither Twinrun nor KubeVirt creates. `foreign`: no replica replaces its data, so it stays. */
  readonly use: "generated" | "userClaim" | "released" | "foreign";
};

export const formatObjectName = ({ metadata }: Pick<ClusterObject, "metadata">): string =>
  metadata.namespace === undefined ? metadata.name : `${metadata.namespace}/${metadata.name}`;

export const findPairOf = ({ pairs }: Pick<VolumeFacts, "pairs">, vm: ProtectedVmView): GuestPairView | undefined =>
  pairs.find(({ metadata }) => metadata.name === vm.status?.guest);

/** Provisioners name a node under labels of their own. A zone's volume is not local, even if the zone has no other node. */
function isPinnedTo({ spec }: ClusterObject, names: readonly string[]): boolean {
  const terms = readObjects(spec, "nodeAffinity", "required", "nodeSelectorTerms");
  const isPin = (requirement: Json): boolean => {
    const [value = "", ...others] = readStringList(requirement, "values");
    return requirement["operator"] === "In" && others.length === 0 && names.includes(value);
  };
  return (
    terms.length > 0 &&
    terms.every((term) => [...readObjects(term, "matchExpressions"), ...readObjects(term, "matchFields")].some(isPin))
  );
}

export function listServerVolumes(facts: VolumeFacts, name: string, node: Node | undefined): readonly ServerVolume[] {
  const names = [name, node?.metadata.labels?.["kubernetes.io/hostname"] ?? name];
  return facts.volumes
    .filter((volume) => isPinnedTo(volume, names))
    .map((volume) => {
      const claim = facts.claims.find(({ spec }) => spec?.["volumeName"] === volume.metadata.name);
      if (claim !== undefined) {
        return { volume, claim, ...classifyClaim(facts, claim) };
      }
      // A provisioner cannot delete a volume without its node.
      const isReleased = ["Released", "Failed"].includes(readText(volume.status, "phase") ?? "");
      const isDisposable = isReleased && volume.spec?.["persistentVolumeReclaimPolicy"] === "Delete";
      return { volume, claim, use: isDisposable || readVolumeRemoval(volume) !== undefined ? "released" : "foreign" };
    });
}

function classifyClaim(facts: VolumeFacts, claim: ClusterObject): Pick<ServerVolume, "vm" | "retired" | "use"> {
  const uses = facts.vms.flatMap((vm) => {
    const retired = listRetired(vm).find(({ uid }) => uid === claim.metadata.uid);
    const use = findUse(facts, vm, claim) ?? (retired && "generated");
    return use === undefined ? [] : [{ vm, retired, use }];
  });
  return uses[0] ?? { use: "foreign" };
}

/** A replica's own claims have the suffix of its VMI. The guest's label alone is no proof, because a clone has it too. */
function findUse(facts: VolumeFacts, vm: ProtectedVmView, claim: ClusterObject): "generated" | "userClaim" | undefined {
  const { name, namespace, labels = {} } = claim.metadata;
  const sides = findPairOf(facts, vm)?.spec?.sides ?? [];
  const vmis = sides.flatMap(({ vmi }) => (vmi.namespace === namespace ? [vmi.name] : []));
  const suffixes = vmis.flatMap((vmi) => (vmi === virtualMachineNameOf(vm) ? [] : (parseSideSuffix(vmi) ?? [])));
  const isOwn = mayBeCreatedFor(vm, claim) && suffixes.some((suffix) => hasSideSuffix(name, suffix));
  if (isOwn || vmis.some((vmi) => vmi === labels[STATE_CLAIM_LABEL])) {
    return "generated";
  }
  return namespace === vm.metadata.namespace ? findUseInSpec(readMachineSpec(facts, vm), name) : undefined;
}

function mayBeCreatedFor({ status }: ProtectedVmView, claim: ClusterObject): boolean {
  const guest = claim.metadata.labels?.[GUEST_LABEL];
  return guest === undefined ? findDataVolumeUid(claim) !== undefined : guest === status?.guest;
}

function readMachineSpec({ machines }: VolumeFacts, vm: ProtectedVmView): Json {
  const name = `${vm.metadata.namespace ?? ""}/${virtualMachineNameOf(vm) ?? ""}`;
  const machine = machines.find((each) => formatObjectName(each) === name);
  return machine?.spec ?? readObject(vm.spec, "virtualMachineTemplate", "spec");
}

/** A user's CD or read-only disk may have no copy on the other node. */
function findUseInSpec(machineSpec: Json, claim: string): "generated" | "userClaim" | undefined {
  if (readObjects(machineSpec, "dataVolumeTemplates").some((each) => readText(each, "metadata", "name") === claim)) {
    return "generated";
  }
  const spec = readObject(machineSpec, "template", "spec");
  const source = { spec, labels: {}, annotations: {}, dataVolumeTemplates: [], virtualMachine: undefined };
  return listWritableVolumes(source).some((volume) => claimNameOf(volume) === claim) ? "userClaim" : undefined;
}

const findDataVolumeUid = ({ metadata }: ClusterObject): string | undefined =>
  metadata.ownerReferences?.find(({ kind }) => kind === "DataVolume")?.uid;

/** Drops what Kubernetes and CDI have recorded about the old volume. */
const pickUserEntries = (entries: Readonly<Record<string, string>> = {}): Record<string, string> =>
  Object.fromEntries(
    Object.entries(entries).filter(
      ([key]) => !/^((pv|volume|kubectl)[.].*kubernetes[.]io|.*kubevirt[.]io|twinrun[.]dev)\//.test(key),
    ),
  );

function encodeSuccessor(claim: ClusterObject): VolumeRemoval["successor"] {
  const { accessModes, resources, storageClassName, volumeMode } = claim.spec ?? {};
  return {
    isDataVolume: findDataVolumeUid(claim) !== undefined,
    labels: pickUserEntries(claim.metadata.labels),
    annotations: pickUserEntries(claim.metadata.annotations),
    spec: { accessModes, resources, storageClassName, volumeMode },
  };
}

/** With the policy Retain the provisioner leaves the volume, and so its annotation, until the claim has its successor. */
export function planClaimRemoval(
  { volume, claim }: ServerVolume,
  server: Pick<VolumeRemoval, "node" | "nodeUid">,
  needsSuccessor: boolean,
): readonly ServerAction[] {
  const { namespace = "", name = "", uid = "" } = claim?.metadata ?? {};
  const removal: VolumeRemoval = {
    ...readVolumeRemoval(volume),
    ...server,
    ...(claim && { claim: { namespace, name }, successor: needsSuccessor ? encodeSuccessor(claim) : undefined }),
  };
  const patch = {
    metadata: { uid: volume.metadata.uid, annotations: { [REMOVAL_ANNOTATION]: JSON.stringify(removal) } },
    spec: { persistentVolumeReclaimPolicy: "Retain" },
  };
  const mark: ServerAction = { tag: "patch", target: { kind: "volume", name: volume.metadata.name }, patch };
  if (claim === undefined) {
    return [mark];
  }
  const ownerUid = findDataVolumeUid(claim);
  const owner: ServerAction = { tag: "remove", target: { kind: "dataVolume", namespace, name }, uid: ownerUid };
  return [
    mark,
    ...(ownerUid === undefined ? [] : [owner]),
    { tag: "remove", target: { kind: "claim", namespace, name }, uid, done: `deleted claim ${namespace}/${name}` },
  ];
}

export type PendingRemoval = {
  readonly volume: ClusterObject;
  readonly removal: VolumeRemoval;
  /** The old claim, while a pod still holds it. */
  readonly claim: ClusterObject | undefined;
};

/** The server's volumes whose claims are deleted. One whose claim is intact may be in use again, whatever its annotation says. */
export function listPendingRemovals({ volumes, claims }: VolumeFacts, node: string): readonly PendingRemoval[] {
  return volumes.flatMap((volume) => {
    const removal = readVolumeRemoval(volume);
    const claim = claims.find(({ spec }) => spec?.["volumeName"] === volume.metadata.name);
    return removal?.node === node && (claim === undefined || isTerminating(claim)) ? [{ volume, removal, claim }] : [];
  });
}

/** The finalizers wait for a provisioner on the server that is gone. */
export function planVolumeRemoval({ volume: { metadata }, removal, claim }: PendingRemoval): readonly ServerAction[] {
  const target = { kind: "volume", name: metadata.name } as const;
  return claim !== undefined
    ? []
    : [
        ...planSuccessor(removal),
        { tag: "remove", target, uid: metadata.uid },
        { tag: "patch", target, patch: { metadata: { finalizers: null } } },
      ];
}

function planSuccessor({ claim, successor }: VolumeRemoval): readonly ServerAction[] {
  if (claim === undefined || successor === undefined) {
    return [];
  }
  const { isDataVolume, labels, annotations, spec } = successor;
  const metadata = { namespace: claim.namespace, name: claim.name, labels, annotations };
  const object = isDataVolume
    ? {
        apiVersion: "cdi.kubevirt.io/v1beta1",
        kind: "DataVolume",
        metadata,
        spec: { source: { blank: {} }, pvc: spec },
      }
    : { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata, spec };
  return [{ tag: "create", object, done: `created the empty claim ${formatObjectName(object)}` }];
}
