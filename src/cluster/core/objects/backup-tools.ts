/** The marks of Velero, its KubeVirt plugin and CDI that matter to a restore. */
import type { Claim, ClusterObject, DataVolume } from "./cluster-objects.ts";

/** Velero labels every object that it restores with the names of the backup and of the restore. */
export const RESTORE_LABELS = ["velero.io/backup-name", "velero.io/restore-name"] as const;

/** CDI creates no claim for a DataVolume with this annotation. The plugin adds it to each complete one in a backup. */
export const POPULATED_ANNOTATION = "cdi.kubevirt.io/storage.prePopulated";

/** Names the DataVolume that may adopt this claim as it is. */
export const POPULATED_FOR_ANNOTATION = "cdi.kubevirt.io/storage.populatedFor";

/** Names the URL that CDI imports, on a claim whose storage has no CSI driver. */
export const IMPORT_ENDPOINT_ANNOTATION = "cdi.kubevirt.io/storage.import.endpoint";

/** The plugin restores no VMI with this annotation, because its controller creates it again. */
export const SKIP_RESTORE_ANNOTATION = "cdi.kubevirt.io/velero.isOwned";

/** A claim and the DataVolume of its name. Either may be missing, or not in the operator's cache yet. */
export type ClaimWithDataVolume = { readonly claim: Claim | undefined; readonly dataVolume: DataVolume | undefined };

const CSI_IMPORTER = "VolumeImportSource";

export const isPopulated = ({ metadata }: DataVolume): boolean =>
  metadata.annotations?.[POPULATED_ANNOTATION] !== undefined;

/** CDI makes a DataVolume the owner of its claim. */
export const findDataVolumeUid = ({ metadata }: ClusterObject): string | undefined =>
  metadata.ownerReferences?.find(({ kind }) => kind === "DataVolume")?.uid;

/** Undefined unless CDI creates the claim. */
const findClaimCreator = ({ dataVolume }: ClaimWithDataVolume): DataVolume | undefined =>
  dataVolume === undefined || isPopulated(dataVolume) ? undefined : dataVolume;

/** An importer or a selector is no longer ambiguous on a claim that neither the operator nor CDI can have created with it. */
function hasRestoredSource({ claim, dataVolume }: ClaimWithDataVolume): boolean {
  const { dataSource, selector } = claim?.spec ?? {};
  const isByVelero = claim?.metadata.labels?.[RESTORE_LABELS[0]] !== undefined;
  const isPopulatedVolume = dataVolume !== undefined && isPopulated(dataVolume);
  return (dataSource !== undefined && (isByVelero || isPopulatedVolume)) || (selector !== undefined && isByVelero);
}

/** True if a claim is filled from a snapshot, from another claim or by an import, or will be once CDI has created it. */
export function hasDataSource(volume: ClaimWithDataVolume): boolean {
  const { metadata, spec } = volume.claim ?? {};
  const creator = findClaimCreator(volume);
  return (
    hasRestoredSource(volume) ||
    (creator !== undefined && creator.spec?.source?.blank === undefined) ||
    (spec?.dataSource !== undefined && spec.dataSource.kind !== CSI_IMPORTER) ||
    metadata?.annotations?.[IMPORT_ENDPOINT_ANNOTATION] !== undefined
  );
}

/**
 * True for the marks that an empty claim can have too. Velero's data mover sets a selector, but so can a webhook. On CSI storage,
 * CDI names its importer even for a blank claim, which only the DataVolume that owns it tells apart.
 */
export function mayHaveDataSource(volume: ClaimWithDataVolume): boolean {
  const { selector, dataSource } = volume.claim?.spec ?? {};
  const owner = volume.claim && findDataVolumeUid(volume.claim);
  const isByCdi = owner !== undefined && owner === findClaimCreator(volume)?.metadata.uid;
  return selector !== undefined || (dataSource !== undefined && !isByCdi);
}
