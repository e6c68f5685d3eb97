/** A stand-in for Velero with KubeVirt's plugin and CSI snapshots, which backs up and restores the tenant's namespace. */
import { randomUUID } from "node:crypto";
import type { ClusterObject } from "../../src/cluster/core/objects/cluster-objects.ts";
import { type Json, mergeJson, readObjects, readText } from "../../src/lib/json-merge.ts";
import { hasKubeCode } from "../../src/platform/kube/kube-failure.ts";
import { asRestored, asRestoredFrom } from "../fixtures/cluster/restored-object.ts";
import { kubectl } from "./kubectl.ts";
import { type Platform, tenantNamespace } from "./platform.ts";

export type Backup = {
  /** The names of the objects that the backup lacks. Velero calls it PartiallyFailed then. */
  readonly failed: readonly string[];
  /** Rejects if an object cannot be restored. */
  readonly restore: () => Promise<void>;
};

/** In the order of Velero's restore. The plugin restores no launcher pods. */
const KINDS = "pvc,datavolumes,network-attachment-definitions,protectedvms,virtualmachineinstances,virtualmachines";

export async function backUpNamespace(platform: Platform): Promise<Backup> {
  const list = JSON.parse(await kubectl(platform, "get", KINDS, "-n", tenantNamespace, "-o", "json")) as Json;
  const objects = readObjects(list, "items") as readonly ClusterObject[];
  const [backup, failed, saved] = [randomUUID(), [] as string[], [] as ClusterObject[]];
  for (const object of objects) {
    const volume = readText(object.spec, "volumeName");
    if (hasUnknownOwner(object) || (volume !== undefined && !(await mayCopy(platform, object)))) {
      failed.push(object.metadata.name);
    } else if (!isRecreated(object)) {
      const snapshot = volume === undefined ? undefined : await platform.lab.storage.takeSnapshot(volume);
      saved.push(asRestoredFrom(backup, object, snapshot));
    }
  }
  const restore = async (): Promise<void> => {
    await kubectl(platform, "create", "namespace", tenantNamespace);
    for (const object of saved) {
      await platform.cluster.create(object, { fieldManager: "velero" });
    }
  };
  return { failed, restore };
}

/** The plugin takes every owner of a VMI for a VirtualMachine, and fails if it finds none. */
const hasUnknownOwner = ({ kind, metadata: { ownerReferences = [] } }: ClusterObject): boolean =>
  kind === "VirtualMachineInstance" && ownerReferences.some((owner) => owner.kind !== "VirtualMachine");

const isRecreated = ({ kind, metadata: { ownerReferences, annotations } }: ClusterObject): boolean =>
  kind === "VirtualMachineInstance" &&
  (ownerReferences !== undefined || annotations?.["cdi.kubevirt.io/velero.isOwned"] === "true");

/** The lab has no VolumeSnapshots. The policy that denies those of a stale claim also denies its clones. */
async function mayCopy({ cluster }: Platform, claim: ClusterObject): Promise<boolean> {
  const dataSource = { apiGroup: null, kind: "PersistentVolumeClaim", name: claim.metadata.name };
  const change = { metadata: { name: "copy" }, spec: { volumeName: null, dataSource, dataSourceRef: null } };
  try {
    await cluster.create(mergeJson(asRestored(claim), change) as ClusterObject, { dryRun: true });
    return true;
  } catch (error) {
    if (hasKubeCode(error, "Forbidden", "Refused") && String(error).includes("staleClaims")) {
      return false;
    }
    throw error;
  }
}
