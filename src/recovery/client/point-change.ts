/**
 * Incremental update of a disk file from an earlier recovery point to a later one. If the vault has merged the earlier
 * point, hashes are compared instead.
 *
 * Safe to interrupt: everything written belongs to the later point, and the next attempt fetches the rest.
 */
import { stat } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { backOff } from "../../lib/backoff.ts";
import type { DiskFrame } from "./vault-reader.ts";
import { type DiskRun, HASH_BYTES } from "../core/wire/vault-wire.ts";
import {
  assertTransient,
  fillFromPoint,
  FILL_RETRY_MS,
  FILL_RETRY_MS_MAX,
  type PointFillOptions,
  type PointSource,
  writeFrame,
} from "./point-fill.ts";
import { RawVolume } from "../../platform/linux/raw-volume.ts";

const GRANULE_BYTES = 64 * 1024;
/** A window covers 256 MiB of the disk, which takes 64 KiB of hashes. */
const WINDOW_GRANULES = 4096;
const ZEROS = Buffer.alloc(1024 * 1024);

/** `since`: the number of the earlier point. If the file does not exist, the full disk is read. */
export async function updateToPoint(options: PointFillOptions, since: number): Promise<void> {
  const { path, disk, connect, onError, retryDelayMs = FILL_RETRY_MS } = options;
  const exists = await stat(path).then(Boolean, () => false);
  if (!exists) {
    return fillFromPoint(options);
  }
  const volume = await RawVolume.open(path, "write", disk.bytes);
  try {
    for (let failures = 1; ; failures += 1) {
      let source: PointSource | undefined;
      try {
        source = await connect();
        await applyChanges(source, volume, { options, since });
        return;
      } catch (error) {
        assertTransient(error, { bytes: disk.bytes, failures });
        onError(error as Error);
        await sleep(backOff({ firstMs: retryDelayMs, maxMs: FILL_RETRY_MS_MAX }, failures - 1));
      } finally {
        source?.close();
      }
    }
  } finally {
    await volume.close();
  }
}

type Change = { readonly options: PointFillOptions; readonly since: number };

async function applyChanges(source: PointSource, volume: RawVolume, { options, since }: Change): Promise<void> {
  const { disk, onProgress } = options;
  const { bytes, ...diskRef } = disk;
  const onFrame = (frame: DiskFrame): Promise<void> => writeFrameWithZeros(volume, frame);
  const isKnown = await source.readDifference({ ...diskRef, since: [String(since)], runs: [], from: 0 }, onFrame);
  for (let at = 0; !isKnown && at < bytes; at += WINDOW_GRANULES * GRANULE_BYTES) {
    const runs = await listDiffering(source, volume, { options, at });
    if (runs.length > 0) {
      await source.readDifference({ ...diskRef, since: [], runs, from: 0 }, onFrame);
    }
    onProgress(at);
  }
  await volume.flush();
  onProgress(bytes);
}

/** Zeros must be written here, unlike in a new file. */
async function writeFrameWithZeros(volume: RawVolume, frame: DiskFrame): Promise<void> {
  if (frame.tag === "blocks") {
    return writeFrame(volume, frame);
  }
  for (const { offset, bytes } of frame.runs) {
    for (let at = 0; at < bytes; at += ZEROS.length) {
      await volume.write(offset + at, ZEROS.subarray(0, Math.min(ZEROS.length, bytes - at)));
    }
  }
}

async function listDiffering(
  source: PointSource,
  volume: RawVolume,
  { options, at }: { readonly options: PointFillOptions; readonly at: number },
): Promise<readonly DiskRun[]> {
  const { bytes, ...diskRef } = options.disk;
  const count = Math.min(WINDOW_GRANULES, Math.ceil((bytes - at) / GRANULE_BYTES));
  const vaultHashes = await source.readHashes(diskRef, at / GRANULE_BYTES, count);
  const runs: DiskRun[] = [];
  for (let index = 0; index < count; index += 1) {
    const run = {
      offset: at + index * GRANULE_BYTES,
      bytes: Math.min(GRANULE_BYTES, bytes - at - index * GRANULE_BYTES),
    };
    const local = await volume.read(run.offset, run.bytes);
    const isZero = local.equals(ZEROS.subarray(0, local.length));
    const hash = isZero ? ZEROS : await volume.hash(run.offset, run.bytes);
    if (!hash.subarray(0, HASH_BYTES).equals(vaultHashes.subarray(index * HASH_BYTES, (index + 1) * HASH_BYTES))) {
      runs.push(run);
    }
  }
  return runs;
}
