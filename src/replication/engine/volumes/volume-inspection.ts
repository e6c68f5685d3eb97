/** Inspects the volumes of a QEMU: finds the record that describes them, and those that no longer match it. Writes nothing. */
import { statSync } from "node:fs";
import { pinFile } from "../../../platform/linux/pinned-path.ts";
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import { isSucceededBy } from "../../core/generation.ts";
import {
  findEntry,
  isBehindNode,
  type ReplicaName,
  type ReplicaRecord,
  selectRecord,
} from "../../core/replica-record.ts";
import {
  type DeviceEvidence,
  findUnrecordedLosses,
  findVolumeLoss,
  type VolumeEvidence,
  type VolumeLoss,
} from "../../core/volume-loss.ts";
import type { RecordFiles } from "./record-files.ts";
import { hasOverwrittenVersion } from "./sector-history.ts";
import type { ReplicaVolume } from "./volume-list.ts";
import {
  compareSamples,
  hasAllSamples,
  isBlankDisk,
  matchWrittenSamples,
  readDeviceId,
  readTag,
  withVolume,
} from "./volume-samples.ts";

export type Inspection = {
  readonly volumes: readonly ReplicaVolume[];
  /** The disks that are image files, and so have a record beside them. */
  readonly images: readonly ReplicaVolume[];
  readonly onNode: ReplicaRecord | undefined;
  readonly record: ReplicaRecord | undefined;
  readonly losses: ReadonlyMap<string, VolumeLoss>;
};

export type InspectionInput = {
  readonly replica: ReplicaName;
  readonly files: RecordFiles;
  readonly volumes: readonly ReplicaVolume[];
  readonly onNode: ReplicaRecord | undefined;
  /** The UID of each disk's claim, in a cluster. */
  readonly claims?: Readonly<Record<string, string>> | undefined;
};

type ReadEvidence = Pick<VolumeEvidence, "tag" | "written" | "hasOverwrittenVersion" | "device">;

export async function inspectVolumes({
  replica,
  files,
  volumes,
  onNode,
  claims,
}: InspectionInput): Promise<Inspection> {
  // An error must not make an image count as a device, because its record would then fall behind the node's.
  const images = volumes.filter(
    ({ kind, path }) => kind === "disk" && pinFile(path).use((pinned) => statSync(pinned).isFile()),
  );
  const copies = await Promise.all(images.map(({ path }) => files.readBeside(path)));
  const inPlace = copies.filter((copy, index): copy is ReplicaRecord => copy?.image === images[index]?.name);
  const record = selectRecord(replica, onNode, inPlace);
  const found = await Promise.all(
    volumes.map(async (volume) => {
      const [entry, copy] = [findEntry(record, volume.name), copies[images.indexOf(volume)]];
      const read = async (disk: OpenedDisk): Promise<ReadEvidence> => ({
        tag: await readTag(disk),
        written: await matchWrittenSamples(disk, entry?.written ?? []),
        hasOverwrittenVersion: await hasOverwrittenVersion(disk, entry?.overwritten ?? []),
        device: disk.isDevice ? await inspectDevice(disk, files, record, claims?.[volume.name]) : undefined,
      });
      const evidence: VolumeEvidence = {
        ...(volume.kind === "tpm"
          ? { tag: undefined, written: [], device: undefined }
          : await withVolume(volume.path, read)),
        copy,
        differsFromRestored: entry?.restored !== undefined && !(await hasAllSamples(volume, entry.restored)),
        isBehindNode: isBehindNode(copy, onNode),
        samples: await compareSamples(volume, entry),
      };
      return { ...volume, evidence };
    }),
  );
  const recorded = found.flatMap(({ name, evidence }) => {
    const entry = findEntry(record, name);
    const loss = record && entry && findVolumeLoss(replica, entry, evidence);
    return loss === undefined ? [] : [[name, loss] as const];
  });
  const disks = new Map(found.filter(({ kind }) => kind === "disk").map(({ name, evidence }) => [name, evidence]));
  const losses =
    record?.volumes === undefined
      ? findUnrecordedLosses(replica, disks, { trustsCopies: record === undefined })
      : new Map(recorded);
  return { volumes, images, onNode, record, losses };
}

/** Marks the disks as Outdated if they were left for other volumes on this node. Only for a pod, whose VM has a unique name. */
export async function markSucceededVolumes(found: Inspection, files: RecordFiles): Promise<Inspection> {
  const { guest, node, generation } = found.record ?? {};
  const isSucceeded = (await files.readOthers()).some(
    (other) => other.guest === guest && other.node === node && isSucceededBy(generation, other.generation),
  );
  const disks = isSucceeded ? found.volumes.filter(({ kind }) => kind === "disk") : [];
  return { ...found, losses: new Map([...disks.map(({ name }) => [name, "Outdated"] as const), ...found.losses]) };
}

async function inspectDevice(
  disk: OpenedDisk,
  files: RecordFiles,
  record: ReplicaRecord | undefined,
  claim: string | undefined,
): Promise<DeviceEvidence> {
  const id = await readDeviceId(disk);
  const hasDevice = (each: ReplicaRecord | undefined): boolean =>
    each?.volumes?.some(({ device }) => device === id) === true;
  const isRecordedElsewhere = id !== undefined && !hasDevice(record) && (await files.readOthers()).some(hasDevice);
  return { id, claim, isBlank: await isBlankDisk(disk), isRecordedElsewhere };
}
