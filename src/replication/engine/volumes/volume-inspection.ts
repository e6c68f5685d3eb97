/** Inspects the volumes of a QEMU: finds the record that describes them, and those that no longer match it. Writes nothing. */
import { statPinned } from "../../../platform/linux/pinned-files.ts";
import { findEntry, type ReplicaName, type ReplicaRecord, selectRecord } from "../../core/replica-record.ts";
import { findUnrecordedLosses, findVolumeLoss, type VolumeEvidence, type VolumeLoss } from "../../core/volume-loss.ts";
import type { RecordFiles } from "./record-files.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import { compareSamples, readTag, withVolume } from "./volume-samples.ts";

export type Inspection = {
  readonly volumes: readonly ReplicaVolume[];
  /** The disks that are image files, and so have a record beside them. */
  readonly images: readonly ReplicaVolume[];
  readonly onNode: ReplicaRecord | undefined;
  readonly record: ReplicaRecord | undefined;
  readonly losses: ReadonlyMap<string, VolumeLoss>;
};

type InspectionInput = {
  readonly replica: ReplicaName;
  readonly files: RecordFiles;
  readonly volumes: readonly ReplicaVolume[];
  readonly onNode: ReplicaRecord | undefined;
};

export async function inspectVolumes({ replica, files, volumes, onNode }: InspectionInput): Promise<Inspection> {
  const images = volumes.filter(({ kind, path }) => kind === "disk" && statPinned(path)?.isFile() === true);
  const copies = await Promise.all(images.map(({ path }) => files.readBeside(path)));
  const inPlace = copies.filter((copy, index): copy is ReplicaRecord => copy?.image === images[index]?.name);
  const record = selectRecord(replica, onNode, inPlace);
  const found = await Promise.all(
    volumes.map(async (volume) => {
      const evidence: VolumeEvidence = {
        tag: volume.kind === "tpm" ? undefined : await withVolume(volume.path, readTag),
        copy: copies[images.indexOf(volume)],
        samples: await compareSamples(volume, findEntry(record, volume.name)),
      };
      return { ...volume, evidence };
    }),
  );
  const recorded = found.flatMap(({ name, evidence }) => {
    const entry = findEntry(record, name);
    const loss = entry && findVolumeLoss(replica, entry, evidence);
    return loss === undefined ? [] : [[name, loss] as const];
  });
  const disks = new Map(found.filter(({ kind }) => kind === "disk").map(({ name, evidence }) => [name, evidence]));
  const losses =
    record?.volumes === undefined
      ? findUnrecordedLosses(replica, disks, { trustsCopies: record === undefined })
      : new Map(recorded);
  return { volumes, images, onNode, record, losses };
}
