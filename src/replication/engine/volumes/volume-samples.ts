/** Reads the samples and the identity of a volume, by which replication/core/volume-loss.ts recognizes it. */
import { createHash } from "node:crypto";
import { readDeviceIdentifier } from "../../../platform/linux/device-identifier.ts";
import { allocateAligned, type OpenedDisk, openForReading } from "../../../platform/memory/block-device.ts";
import { readFileAttribute, tryWriteFileAttribute } from "../../../platform/memory/file-attributes.ts";
import { findDataAsync } from "../../../platform/memory/sparse-file.ts";
import { readFirmwareFile } from "../../../platform/qemu/firmware-files.ts";
import type { VolumeEntry, VolumeSample } from "../../core/replica-record.ts";
import type { VolumeEvidence } from "../../core/volume-loss.ts";
import { readFully } from "../disks/granule-hashes.ts";
import type { ReplicaVolume } from "./volume-list.ts";

export const SAMPLE_BYTES = 4096;
export const VOLUME_SAMPLES_MAX = 16;
const TAG_ATTRIBUTE = "user.twinrun.volume";
/** Partition tables and file systems have data in this first part of a disk. */
const HEAD_BYTES = 8 * 1024 * 1024;
/** Firmware creates this variable at the first boot. */
const BOOT_ORDER = Buffer.from("BootOrder\0", "utf16le");
/** libtpms stores the seeds and proofs of the TPM's hierarchies one after the other, each after this length. */
const SEED_PREFIX = Buffer.from([0, 64]);
const SEED_BYTES = SEED_PREFIX.length + 64;

const hashOf = (data: Uint8Array): string => createHash("sha256").update(data).digest("hex").slice(0, 16);

/** A block of one repeated byte is found on any disk. */
const isDistinctive = (block: Buffer): boolean => !block.subarray(1).equals(block.subarray(0, -1));

export async function withVolume<Result>(path: string, use: (disk: OpenedDisk) => Promise<Result>): Promise<Result> {
  const disk = await openForReading(path);
  try {
    return await use(disk);
  } finally {
    await disk.file.close();
  }
}

export const readTag = ({ file }: OpenedDisk): Promise<string | undefined> => readFileAttribute(file.fd, TAG_ATTRIBUTE);

export const readDeviceId = async ({ file, isDevice }: OpenedDisk): Promise<string | undefined> =>
  isDevice ? readDeviceIdentifier((await file.stat({ bigint: true })).rdev) : undefined;

/** Returns true once the file durably has the tag. An unchanged one is not written, because that would change the file's ctime. */
export async function tryTag(disk: OpenedDisk, tag: string): Promise<boolean> {
  if (disk.isDevice || (await readTag(disk)) === tag) {
    return !disk.isDevice;
  }
  const isTagged = await tryWriteFileAttribute(disk.file.fd, TAG_ATTRIBUTE, tag);
  await (isTagged ? disk.file.sync() : undefined);
  return isTagged;
}

/** Samples the first blocks at `offsets` that have data. One read at a time, because a stalled disk blocks a thread for each. */
export async function readSamples({ file, bytes }: OpenedDisk, offsets: Iterable<number>): Promise<VolumeSample[]> {
  const samples: VolumeSample[] = [];
  const block = allocateAligned(SAMPLE_BYTES);
  for (const offset of new Set(offsets)) {
    if (samples.length < VOLUME_SAMPLES_MAX && offset + SAMPLE_BYTES <= bytes) {
      await readFully(file, block, offset);
      samples.push(...(isDistinctive(block) ? [{ offset, hash: hashOf(block) }] : []));
    }
  }
  return samples;
}

/** Undefined beyond the end of the disk. */
export async function readBlock({ file, bytes }: OpenedDisk, offset: number): Promise<Buffer | undefined> {
  if (offset + SAMPLE_BYTES > bytes) {
    return undefined;
  }
  const block = allocateAligned(SAMPLE_BYTES);
  await readFully(file, block, offset);
  return block;
}

/** Samples a block that was written, which need not be distinctive. Undefined for zeros, and beyond the end of the disk. */
export async function readWrittenSample(disk: OpenedDisk, offset: number): Promise<VolumeSample | undefined> {
  const block = await readBlock(disk, offset);
  return block !== undefined && (block[0] !== 0 || isDistinctive(block)) ? { offset, hash: hashOf(block) } : undefined;
}

/** Returns for each sample whether the disk has it. */
export async function matchWrittenSamples(disk: OpenedDisk, samples: readonly VolumeSample[]): Promise<boolean[]> {
  const matches: boolean[] = [];
  for (const { offset, hash } of samples) {
    matches.push((await readWrittenSample(disk, offset))?.hash === hash);
  }
  return matches;
}

/** Samples the blocks at `offsets`, whatever they contain. */
export async function hashBlocks({ file, bytes }: OpenedDisk, offsets: readonly number[]): Promise<VolumeSample[]> {
  const samples: VolumeSample[] = [];
  const block = allocateAligned(SAMPLE_BYTES);
  for (const offset of offsets.filter((each) => each + SAMPLE_BYTES <= bytes)) {
    await readFully(file, block, offset);
    samples.push({ offset, hash: hashOf(block) });
  }
  return samples;
}

export async function hasAllSamples({ path }: ReplicaVolume, samples: readonly VolumeSample[]): Promise<boolean> {
  const offsets = samples.map(({ offset }) => offset);
  const found = await withVolume(path, (disk) => hashBlocks(disk, offsets));
  return samples.every(({ hash }, index) => found[index]?.hash === hash);
}

export const alignToSample = (offset: number): number => offset - (offset % SAMPLE_BYTES);

/** Offsets that are likely to have data: spread over the disk, and then densely at its start. */
export async function listProbes({ file, bytes, isDevice }: OpenedDisk): Promise<readonly number[]> {
  const spread = Array.from({ length: VOLUME_SAMPLES_MAX }, (_, index) =>
    Math.floor((index * bytes) / VOLUME_SAMPLES_MAX),
  );
  const dense = Array.from({ length: VOLUME_SAMPLES_MAX }, (_, index) => SAMPLE_BYTES * 2 ** index);
  const probes: number[] = [];
  for (const from of [...spread, ...dense]) {
    const data = isDevice ? from : await findDataAsync(file.fd, from);
    probes.push(...(data === undefined ? [] : [alignToSample(data)]));
  }
  return probes;
}

export async function isBlankDisk(disk: OpenedDisk): Promise<boolean> {
  if ((await readSamples(disk, await listProbes(disk))).length > 0) {
    return false;
  }
  const head = allocateAligned(alignToSample(Math.min(HEAD_BYTES, disk.bytes)));
  await readFully(disk.file, head, 0);
  return !isDistinctive(head);
}

export function hashFirmware({ path }: ReplicaVolume): string | undefined {
  const content = readFirmwareFile(path);
  return content && hashOf(content);
}

/**
 * A TPM is known by its seeds, of which clearing it changes only some; a short hash reveals nothing of 64 random bytes.
 * UEFI variables have nothing that is unique to a VM, so their one sample shows only that they are not a new store.
 */
export function sampleFirmware({ path, kind }: ReplicaVolume, template: string | undefined): readonly VolumeSample[] {
  const content = readFirmwareFile(path) ?? Buffer.alloc(0);
  if (kind === "variables") {
    return content.includes(BOOT_ORDER) && hashOf(content) !== template ? [{ offset: 0, hash: "used" }] : [];
  }
  const samples: VolumeSample[] = [];
  for (let at = content.indexOf(SEED_PREFIX); at >= 0; at = content.indexOf(SEED_PREFIX, at + 1)) {
    const seed = content.subarray(at, at + SEED_BYTES);
    if (content.indexOf(SEED_PREFIX, at + SEED_BYTES) === at + SEED_BYTES && new Set(seed).size > SEED_BYTES / 2) {
      samples.push({ offset: 0, hash: hashOf(seed) });
    }
  }
  return samples.slice(0, VOLUME_SAMPLES_MAX);
}

/** Compares a volume with its entry in the record. Without samples, it finds whether a disk is blank. */
export async function compareSamples(
  volume: ReplicaVolume,
  entry: VolumeEntry | undefined,
): Promise<VolumeEvidence["samples"]> {
  const { samples = [], template } = entry ?? {};
  const compare = (found: readonly VolumeSample[]): VolumeEvidence["samples"] | undefined =>
    found.some(({ offset, hash }) => samples.some((each) => each.offset === offset && each.hash === hash))
      ? "match"
      : undefined;
  if (volume.kind !== "disk") {
    return compare(sampleFirmware(volume, template)) ?? "erased";
  }
  return withVolume(volume.path, async (disk) => {
    const found = await readSamples(
      disk,
      samples.map(({ offset }) => offset),
    );
    const isErased = samples.length === 0 ? await isBlankDisk(disk) : found.length === 0;
    return compare(found) ?? (isErased ? "erased" : "differ");
  });
}
