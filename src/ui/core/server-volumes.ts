/** The local volumes of a server that is being replaced: which they are, whose they are, and how they are removed. */
import { findDataVolumeUid } from "../../cluster/core/objects/backup-tools.ts";
import type { RetiredVolume } from "../../api/retired-volumes.ts";
import { virtualMachineNameOf } from "../../api/recover-from.ts";
import { hasSideSuffix, parseSideSuffix } from "../../api/guest-names.ts";
import { GUEST_LABEL } from "../../api/vmi-contract.ts";
import { hasLeftClaim, listVmDisks, namesRealClaim, type VmDisk } from "../../cluster/core/guest/vm-disks.ts";
import { type ClusterObject, isTerminating } from "../../cluster/core/objects/cluster-objects.ts";
import { type DeletionPermit, formatDeletionProof } from "../../cluster/core/objects/deletion-rule.ts";
import type { Node } from "../../cluster/core/objects/object-views.ts";
import { STATE_CLAIM_LABEL } from "../../cluster/core/objects/persistent-state.ts";
import { listRetired } from "../../cluster/core/objects/retired-views.ts";
import type { GuestPairView, ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { SELECTED_NODE_ANNOTATION } from "../../cluster/core/pair/volume-affinity.ts";
import { type Json, readObjects, readText, asStrings } from "../../lib/json-merge.ts";
import { readVolumeRemoval, REMOVAL_ANNOTATION, type VolumeRemoval } from "../api/volume-removal.ts";
import type { ServerAction } from "./server-step.ts";

export type VolumeFacts = {
  readonly vms: readonly ProtectedVmView[];
  readonly pairs: readonly GuestPairView[];
  readonly machines: readonly ClusterObject[];
  readonly claims: readonly ClusterObject[];
  readonly volumes: readonly (ClusterObject & { readonly status?: Json | undefined })[];
};

export type ServerVolume = {
  readonly volume: ClusterObject;
  readonly claim: ClusterObject | undefined;
  readonly vm?: ProtectedVmView;
  readonly retired?: RetiredVolume | undefined;
  /** Set if the VM's spec names the claim, and a replica uses it or is about to. */
  readonly disk?: VmDisk | undefined;
  /** `userClaim`: a disk that neither Twinrun nor KubeVirt creates. `foreign`: no replica replaces its data, so it stays. */
  readonly use: "generated" | "userClaim" | "released" | "foreign";
};

export const formatObjectName = ({ metadata }: Pick<ClusterObject, "metadata">): string =>
  metadata.namespace === undefined ? metadata.name : `${metadata.namespace}/${metadata.name}`;

export const findPairOf = ({ pairs }: Pick<VolumeFacts, "pairs">, vm: ProtectedVmView): GuestPairView | undefined =>
  pairs.find(({ metadata }) => metadata.name === vm.status?.guest);

/** OpenEBS lets an administrator choose the value of such a label. */
const isNodeIdLabel = (key: string): boolean => key.endsWith("/nodeid");

const readSelectedNode = (claim: ClusterObject | undefined): string | undefined =>
  claim?.metadata.annotations?.[SELECTED_NODE_ANNOTATION];

/**
 * Provisioners name a node under labels of their own. A zone's volume is not local, even if the zone has no other node. Nor is one
 * that another node matches, as after its disks and its ID were moved there.
 */
function isLocalTo(
  name: string,
  nodes: readonly Node[],
  { volume, claim }: Pick<ServerVolume, "volume" | "claim">,
): boolean {
  const labels = nodes.find(({ metadata }) => metadata.name === name)?.metadata.labels;
  const isOwn = (key: string, value: string): boolean =>
    [name, labels?.["kubernetes.io/hostname"]].includes(value) ||
    // The claim shows the node of an ID after the Node is deleted.
    (isNodeIdLabel(key) && (labels === undefined ? readSelectedNode(claim) === name : labels[key] === value));
  const isPin = (requirement: Json): boolean => {
    const [key, [value = "", ...others]] = [readText(requirement, "key") ?? "", asStrings(requirement["values"])];
    const isShared = nodes.some(({ metadata }) => metadata.name !== name && metadata.labels?.[key] === value);
    return requirement["operator"] === "In" && others.length === 0 && isOwn(key, value) && !isShared;
  };
  const terms = readObjects(volume.spec, "nodeAffinity", "required", "nodeSelectorTerms");
  return (
    terms.length > 0 &&
    terms.every((term) => [...readObjects(term, "matchExpressions"), ...readObjects(term, "matchFields")].some(isPin))
  );
}

/** TopoLVM's finalizer deletes the driver's claims on a Node that is deleted, and retains the Node until it has done so. */
export function isDeletedWithNode({ volume, claim }: ServerVolume, node: Node | undefined): boolean {
  const driver = readText(volume.spec, "csi", "driver") ?? "";
  const hasFinalizer = driver.startsWith("topolvm.") && node?.metadata.finalizers?.includes(`${driver}/node`) === true;
  return hasFinalizer && readSelectedNode(claim) === node.metadata.name;
}

export function listServerVolumes(facts: VolumeFacts, name: string, nodes: readonly Node[]): readonly ServerVolume[] {
  return facts.volumes
    .map((volume) => ({
      volume,
      claim: facts.claims.find(({ spec }) => spec?.["volumeName"] === volume.metadata.name),
    }))
    .filter((each) => isLocalTo(name, nodes, each))
    .map(({ volume, claim }) => {
      if (claim !== undefined) {
        return { volume, claim, ...classifyClaim(facts, claim) };
      }
      // A provisioner cannot delete a volume without its node.
      const isReleased = ["Released", "Failed"].includes(readText(volume.status, "phase") ?? "");
      const isDisposable = isReleased && volume.spec?.["persistentVolumeReclaimPolicy"] === "Delete";
      return { volume, claim, use: isDisposable || readVolumeRemoval(volume) !== undefined ? "released" : "foreign" };
    });
}

export const listDisksOf = (facts: VolumeFacts, protectedVm: ProtectedVmView): readonly VmDisk[] =>
  listVmDisks({
    protectedVm,
    pair: findPairOf(facts, protectedVm),
    findVirtualMachine: (metadata) =>
      facts.machines.find((each) => formatObjectName(each) === formatObjectName({ metadata })),
  });

function classifyClaim(facts: VolumeFacts, claim: ClusterObject): Omit<ServerVolume, "volume" | "claim"> {
  const { name, namespace, uid } = claim.metadata;
  const uses = facts.vms.flatMap((vm) => {
    const retired = listRetired(vm).find((each) => each.uid === uid);
    const disks = namespace === vm.metadata.namespace ? listDisksOf(facts, vm) : [];
    const named = disks.find((each) => each.claim === name && namesRealClaim(vm, each));
    const disk = named && hasLeftClaim(findPairOf(facts, vm), named) ? undefined : named;
    // A claim that the VM has left is known to have only its former data while it is retired.
    const retiredUse = named === undefined ? "generated" : findDiskUse(named);
    const diskUse = retired === undefined ? findDiskUse(disk) : retiredUse;
    const use = isReplicaClaim(facts, vm, claim) ? "generated" : diskUse;
    return use === undefined ? [] : [{ vm, retired, disk, use } as const];
  });
  // A claim that one VM has retired may be a disk of another.
  return uses.find(({ disk }) => disk !== undefined) ?? uses[0] ?? { use: "foreign" };
}

/** A replica's own claims have the suffix of its VMI. The guest's label alone is no proof, because a clone has it too. */
function isReplicaClaim(facts: VolumeFacts, vm: ProtectedVmView, claim: ClusterObject): boolean {
  const { name, namespace, labels = {} } = claim.metadata;
  const sides = findPairOf(facts, vm)?.spec?.sides ?? [];
  const vmis = sides.flatMap(({ vmi }) => (vmi.namespace === namespace ? [vmi.name] : []));
  const suffixes = vmis.flatMap((vmi) => (vmi === virtualMachineNameOf(vm) ? [] : (parseSideSuffix(vmi) ?? [])));
  const isOwn = mayBeCreatedFor(vm, claim) && suffixes.some((suffix) => hasSideSuffix(name, suffix));
  return isOwn || vmis.some((vmi) => vmi === labels[STATE_CLAIM_LABEL]);
}

function mayBeCreatedFor({ status }: ProtectedVmView, claim: ClusterObject): boolean {
  const guest = claim.metadata.labels?.[GUEST_LABEL];
  return guest === undefined ? findDataVolumeUid(claim) !== undefined : guest === status?.guest;
}

/** A user's CD or read-only disk may have no copy on the other node. */
function findDiskUse(disk: VmDisk | undefined): "generated" | "userClaim" | undefined {
  if (disk?.isGenerated === true) {
    return "generated";
  }
  return disk?.isWritable === true ? "userClaim" : undefined;
}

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
  permit: DeletionPermit,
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
  const done = `deleted claim ${namespace}/${name}: ${formatDeletionProof(permit)}`;
  const owner: ServerAction = { tag: "remove", target: { kind: "dataVolume", namespace, name }, uid: ownerUid };
  return [
    mark,
    ...(ownerUid === undefined ? [] : [owner]),
    { tag: "remove", target: { kind: "claim", namespace, name }, uid, done },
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
