/**
 * Server side of a failback (recovery/core/wire/vault-wire.ts): streams the difference between the site's disks and the
 * offered point.
 */
import { promisify } from "node:util";
import { constants, zstdCompress } from "node:zlib";
import {
  type DiskRun,
  encodeBlocks,
  encodeHashes,
  encodeVaultMessage,
  encodeZeros,
  SECTOR_BYTES,
  type ToVault,
  type VaultFrameParts,
} from "../../core/wire/vault-wire.ts";
import { joinParts } from "../store/disk-parts.ts";
import { VaultRefusal } from "../guests/vault-refusal.ts";
import type { PointReader } from "../store/point-reader.ts";

export type PointDifferenceRequest = Extract<ToVault, { readonly tag: "differenceWanted" }>;
export type PointHashesRequest = Extract<ToVault, { readonly tag: "pointHashesWanted" }>;

/** The most data in one frame before compression. Small runs share a frame. */
const BATCH_BYTES = 1024 * 1024;
const BATCH_RUNS_MAX = 4096;
const HASH_BATCH_SIZE = 4_096;
type DataRun = { readonly run: DiskRun; readonly data: Buffer };
const compress = promisify(zstdCompress);
const FAST = { params: { [constants.ZSTD_c_compressionLevel]: 1 } };

/** Throws a {@link VaultRefusal} for runs that are not within the disk. */
export async function* streamDifference(
  reader: PointReader,
  { disk, since, runs, from }: PointDifferenceRequest,
): AsyncGenerator<VaultFrameParts> {
  runs.forEach((run) => assertRun(reader, disk, run));
  const changed = since.length === 0 ? undefined : await reader.listChangedSince(disk, since);
  yield encodeVaultMessage({ tag: "difference", isKnown: changed !== undefined });
  const start = Math.floor(from / SECTOR_BYTES) * SECTOR_BYTES;
  const requested = joinParts([...runs, ...(changed ?? [])]).flatMap(({ offset, bytes }) => {
    const skipped = Math.max(0, start - offset);
    return skipped >= bytes ? [] : [{ offset: offset + skipped, bytes: bytes - skipped }];
  });
  for (const batch of listBatches(requested)) {
    yield* encodeBatch(reader, disk, batch);
  }
  yield encodeVaultMessage({ tag: "readEnd" });
}

export async function* streamHashes(
  reader: PointReader,
  { disk, firstGranule, count }: PointHashesRequest,
): AsyncGenerator<VaultFrameParts> {
  for (let done = 0; done < count; done += HASH_BATCH_SIZE) {
    const first = firstGranule + done;
    yield encodeHashes(disk, first, await reader.hashes(disk, first, Math.min(HASH_BATCH_SIZE, count - done)));
  }
}

function assertRun({ disks }: PointReader, disk: number, { offset, bytes }: DiskRun): void {
  const size = disks[disk]?.bytes ?? -1;
  const isAligned = offset % SECTOR_BYTES === 0 && bytes % SECTOR_BYTES === 0;
  if (!isAligned || bytes === 0 || offset + bytes > size) {
    throw new VaultRefusal("BadRequest", `the point has no ${bytes} bytes at ${offset} of disk ${disk}`);
  }
}

function* listBatches(runs: readonly DiskRun[]): Generator<readonly DiskRun[]> {
  let batch: DiskRun[] = [];
  let remainingBytes = BATCH_BYTES;
  for (const { offset, bytes } of runs) {
    for (let done = 0; done < bytes;) {
      const part = Math.min(remainingBytes, bytes - done);
      batch.push({ offset: offset + done, bytes: part });
      done += part;
      remainingBytes -= part;
      if (remainingBytes === 0 || batch.length === BATCH_RUNS_MAX) {
        yield batch;
        batch = [];
        remainingBytes = BATCH_BYTES;
      }
    }
  }
  if (batch.length > 0) {
    yield batch;
  }
}

/**
 * Yields a frame of zeros and one of blocks, ordered by their first offsets, so that the reader knows where to resume
 * after an interruption.
 */
async function* encodeBatch(
  reader: PointReader,
  disk: number,
  batch: readonly DiskRun[],
): AsyncGenerator<VaultFrameParts> {
  const zeros: DiskRun[] = [];
  const filled: DataRun[] = [];
  for (const run of batch) {
    const data = await reader.read(disk, run.offset, run.bytes);
    if (data === "zeros") {
      zeros.push(run);
    } else {
      filled.push({ run, data });
    }
  }
  const frames = [
    ...(zeros.length === 0 ? [] : [{ at: zeros[0]?.offset ?? 0, parts: encodeZeros(disk, zeros) }]),
    ...(filled.length === 0 ? [] : [{ at: filled[0]?.run.offset ?? 0, parts: await encodeDataRuns(disk, filled) }]),
  ];
  yield* frames.sort((a, b) => a.at - b.at).map(({ parts }) => parts);
}

async function encodeDataRuns(disk: number, filled: readonly DataRun[]): Promise<VaultFrameParts> {
  const runs = filled.map(({ run }) => run);
  const data = Buffer.concat(filled.map((each) => each.data));
  const compressed = await compress(data, FAST);
  return compressed.byteLength < data.byteLength
    ? encodeBlocks(disk, runs, compressed, data.byteLength)
    : encodeBlocks(disk, runs, data);
}
