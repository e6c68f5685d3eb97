/** The marks of Velero, its KubeVirt plugin and CDI that matter to a restore. */
import type { Claim, DataVolume } from "./cluster-objects.ts";

/** Velero labels every object that it restores with the names of the backup and of the restore. */
export const RESTORE_LABELS = ["velero.io/backup-name", "velero.io/restore-name"] as const;

/** CDI creates no claim for a DataVolume with this annotation. The plugin adds it to each complete one in a backup. */
export const POPULATED_ANNOTATION = "cdi.kubevirt.io/storage.prePopulated";

/** Names the DataVolume that may adopt this claim as it is. */
export const POPULATED_FOR_ANNOTATION = "cdi.kubevirt.io/storage.populatedFor";

/** The plugin restores no VMI with this annotation, because its controller creates it again. */
export const SKIP_RESTORE_ANNOTATION = "cdi.kubevirt.io/velero.isOwned";

/** True if a claim is filled from a snapshot, from another claim or by CDI's importer. `dataVolume` has the claim's name. */
export function hasDataSource({ spec }: Claim, dataVolume: DataVolume | undefined): boolean {
  if (dataVolume === undefined || dataVolume.metadata.annotations?.[POPULATED_ANNOTATION] !== undefined) {
    return spec?.dataSource !== undefined;
  }
  // The claim does not show what CDI fills it with. On CSI storage even a blank one names the importer, and elsewhere none does.
  const isOtherSource = spec?.dataSource !== undefined && spec.dataSource.kind !== "VolumeImportSource";
  return isOtherSource || dataVolume.spec?.source?.blank === undefined;
}

/** Velero's data mover selects the volume that it fills. */
export const hasDataMover = ({ spec }: Claim): boolean => spec?.selector !== undefined;
