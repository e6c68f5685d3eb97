/**
 * Volume expansion: whether a claim has to grow with its disk, and whether Kubernetes lets it.
 *
 * A volume of local-path is a directory, whose claim's size means nothing and cannot change. Its image grows without the claim. That
 * needs no trust in the class, because both engines check their file system's free space before any growth (disk-growth.ts).
 */
import type { Observed } from "../guest/plan-types.ts";
import type { Claim, StorageClass } from "../objects/cluster-objects.ts";

export const PROVISIONER_ANNOTATION = "volume.kubernetes.io/storage-provisioner";
/** On a StorageClass: "true" or "false". */
const EXPAND_CLAIMS_ANNOTATION = "twinrun.dev/expand-claims";
/** Kubernetes still prefers it to the field. */
export const BETA_CLASS_ANNOTATION = "volume.beta.kubernetes.io/storage-class";
/** The name in k3s, and the default of the provisioner's own chart, which has the release's name. */
const LOCAL_PATH = /^(rancher\.io\/local-path|cluster\.local\/.*local-path-provisioner)$/;

const readClassName = ({ metadata, spec }: Claim): string =>
  metadata.annotations?.[BETA_CLASS_ANNOTATION] ?? spec?.storageClassName ?? "";

const readProvisioner = ({ metadata }: Claim, storageClass: StorageClass | undefined): string =>
  storageClass?.provisioner ?? metadata.annotations?.[PROVISIONER_ANNOTATION] ?? "";

/** True if the disk grows without this claim. */
export function isUnsized({ findStorageClass }: Observed<"findStorageClass">, claim: Claim | undefined): boolean {
  if (claim === undefined || claim.spec?.volumeMode === "Block") {
    return false;
  }
  const storageClass = findStorageClass?.(readClassName(claim));
  const chosen = storageClass?.metadata.annotations?.[EXPAND_CLAIMS_ANNOTATION];
  return chosen === undefined ? LOCAL_PATH.test(readProvisioner(claim, storageClass)) : chosen === "false";
}

/** Returns why the API server would refuse a larger request, and the fix. Undefined while the classes are unknown. */
export function findExpansionBlocker({ findStorageClass }: Observed, claim: Claim): string | undefined {
  const name = readClassName(claim);
  const storageClass = findStorageClass?.(name);
  if (findStorageClass === undefined || storageClass?.allowVolumeExpansion === true) {
    return undefined;
  }
  const remedy = "change the VM's class in spec.storage";
  return storageClass === undefined
    ? `claim ${claim.metadata.name} has no storage class that could expand it: ${remedy}`
    : `storage class ${name} of claim ${claim.metadata.name} does not allow expansion: set its allowVolumeExpansion if ` +
        `its driver supports that, or ${remedy}`;
}
