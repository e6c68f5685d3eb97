/**
 * Copies granules of a disk to the vault while the guest runs. Concurrent writes are in the next log.
 *
 * Holes are not read. If the vault may already have some of the data, its hashes are prefetched and only differences are sent.
 */
import { createHash } from "node:crypto";
import type { FileHandle } from "node:fs/promises";
import { allocateAligned, openForReading } from "../../platform/memory/block-device.ts";
import { findData } from "../../platform/memory/sparse-file.ts";
import { HASH_BYTES, SECTOR_BYTES } from "../core/wire/vault-wire.ts";
import type { LoggedDisk } from "../../replication/core/journal/source-port.ts";
import { CourierFailure } from "./courier-failure.ts";
import { MARK_GRANULE_BYTES, type MarkedRun, splitRun } from "./marked-runs.ts";
import type { PointStream } from "./point-stream.ts";

export type DiskShipping = {
  /** Its number among the guest's disks. */
  readonly disk: number;
  readonly source: LoggedDisk;
  /** The runs to copy, in ascending order. */
  readonly runs: AsyncIterable<MarkedRun> | Iterable<MarkedRun>;
  readonly stream: PointStream;
  /** Asks for the vault's hashes of a run; undefined if the vault cannot have the data yet. */
  readonly requestHashes: ((run: MarkedRun) => Promise<Uint8Array>) | undefined;
  /** Called with the bytes that were sent or skipped. */
  readonly onDone: (bytes: number) => void;
  /** Awaited between reads, when all that was read is in the stream. */
  readonly betweenReads?: (() => Promise<void>) | undefined;
};

/** Whole granules of the disk; `data` is null for a hole. */
type Extent = { readonly offset: number; readonly bytes: number; readonly data: Buffer | null };

/** How many granules one request for hashes covers at most. That is 256 MiB, whose hashes take 64 KiB. */
const REQUEST_GRANULES = 4096;
/**
 * Limits the granules whose hashes are requested ahead, because long runs would keep the vault from taking blocks.
 * Short runs are requested many at a time, or each would cost a round trip.
 */
const AHEAD_GRANULES = 2 * REQUEST_GRANULES;
const AHEAD_RUNS = 64;
const READ_BYTES = 1024 * 1024;
const ZERO_HASH = Buffer.alloc(HASH_BYTES);
const ZEROS = Buffer.alloc(MARK_GRANULE_BYTES);

export async function shipDisk(shipping: DiskShipping): Promise<void> {
  const { source } = shipping;
  const file = await openDisk(source);
  try {
    await shipRuns(shipping, (run) => readDiskExtents(file, source, run));
  } finally {
    await file.close();
  }
}

type ReadRun = (run: MarkedRun) => AsyncIterable<Extent> | Iterable<Extent>;

/** Like {@link shipDisk}, for any data that `readRun` reads, such as memory. */
export async function shipRuns(shipping: Omit<DiskShipping, "source">, readRun: ReadRun): Promise<void> {
  for await (const run of prefetchHashes(shipping)) {
    await shipRun(shipping, readRun, run);
  }
  await shipping.stream.flush();
}

async function shipRun(
  shipping: Omit<DiskShipping, "source">,
  readRun: ReadRun,
  { run, hashes }: RunWithHashes,
): Promise<void> {
  for await (const extent of readRun(run)) {
    const vaultHashes = hashes?.subarray((extent.offset / MARK_GRANULE_BYTES - run.first) * HASH_BYTES);
    for (const part of vaultHashes === undefined ? [extent] : listDiffering(extent, vaultHashes)) {
      await addExtent(shipping, part);
    }
    shipping.onDone(extent.bytes);
    await shipping.betweenReads?.();
  }
}

async function openDisk({ id, path }: LoggedDisk): Promise<FileHandle> {
  try {
    return (await openForReading(path)).file;
  } catch (error) {
    throw readFailure(id, path, error);
  }
}

/** The granules of a run that differ from the vault's hashes of that run. */
export async function findDiffering(
  source: LoggedDisk,
  run: MarkedRun,
  hashes: Uint8Array,
): Promise<readonly number[]> {
  const file = await openDisk(source);
  try {
    const granules: number[] = [];
    for await (const extent of readDiskExtents(file, source, run)) {
      const vaultHashes = hashes.subarray((extent.offset / MARK_GRANULE_BYTES - run.first) * HASH_BYTES);
      for (const { offset, bytes } of listDiffering(extent, vaultHashes)) {
        granules.push(
          ...Array.from({ length: Math.ceil(bytes / MARK_GRANULE_BYTES) }, (_, at) => offset / MARK_GRANULE_BYTES + at),
        );
      }
    }
    return granules;
  } finally {
    await file.close();
  }
}

/** A run with the vault's hashes of it; `hashes` is undefined if they were not requested. */
type RunWithHashes = { readonly run: MarkedRun; readonly hashes: Uint8Array | undefined };

/** Requests hashes some runs ahead, to hide the link's round trip. */
async function* prefetchHashes({
  runs,
  requestHashes,
}: Pick<DiskShipping, "runs" | "requestHashes">): AsyncGenerator<RunWithHashes> {
  const pending: Promise<RunWithHashes>[] = [];
  let pendingGranules = 0;
  const request = async (run: MarkedRun): Promise<RunWithHashes> => ({ run, hashes: await requestHashes?.(run) });
  for await (const marked of runs) {
    for (const run of splitRun(marked, REQUEST_GRANULES)) {
      const response = request(run);
      response.catch(() => undefined); // The connection may end before its turn comes.
      pending.push(response);
      pendingGranules += run.count;
      if (pending.length > AHEAD_RUNS || pendingGranules > AHEAD_GRANULES) {
        const [next] = await Promise.all(pending.splice(0, 1));
        pendingGranules -= next?.run.count ?? 0;
        yield* next === undefined ? [] : [next];
      }
    }
  }
  for (const response of pending) {
    yield await response;
  }
}

/** Reads a run, clipped to the disk's size, as holes and data extents of at most 1 MiB. */
export async function* readDiskExtents(
  file: FileHandle,
  { id, path, bytes }: LoggedDisk,
  run: MarkedRun,
): AsyncGenerator<Extent> {
  const end = Math.min((run.first + run.count) * MARK_GRANULE_BYTES, bytes);
  for (let at = run.first * MARK_GRANULE_BYTES; at < end;) {
    const dataAt = findData(file.fd, at, end) ?? end;
    const hole = dataAt === end ? end - at : Math.floor((dataAt - at) / MARK_GRANULE_BYTES) * MARK_GRANULE_BYTES;
    if (hole > 0) {
      yield { offset: at, bytes: hole, data: null };
      at += hole;
      continue;
    }
    const length = Math.min(READ_BYTES, end - at);
    const data = await readPadded(file, at, length).catch((error: unknown) => {
      throw readFailure(id, path, error);
    });
    yield { offset: at, bytes: length, data };
    at += length;
  }
}

/** Reads `length` bytes, padded with zeros if the file is shorter than its disk. */
async function readPadded(file: FileHandle, offset: number, length: number): Promise<Buffer> {
  const data = allocateAligned(length);
  for (let filled = 0; filled < length;) {
    const { bytesRead } = await file.read(data, filled, length - filled, offset + filled);
    if (bytesRead === 0) {
      data.fill(0, filled);
      break;
    }
    filled += bytesRead;
  }
  return data;
}

/** Yields the granules of an extent that differ from the vault's hashes. Neighbouring granules are joined. */
export function listDiffering(extent: Extent, vaultHashes: Uint8Array): Iterable<Extent> {
  const isSameHole = extent.data === null && areZeroHashes(vaultHashes, Math.ceil(extent.bytes / MARK_GRANULE_BYTES));
  return isSameHole ? [] : compareGranules(extent, vaultHashes);
}

function* compareGranules({ offset, bytes, data }: Extent, vaultHashes: Uint8Array): Generator<Extent> {
  let start: number | undefined;
  for (let at = 0; at < bytes; at += MARK_GRANULE_BYTES) {
    const hashAt = (at / MARK_GRANULE_BYTES) * HASH_BYTES;
    const local = data?.subarray(at, Math.min(bytes, at + MARK_GRANULE_BYTES)) ?? null;
    if (isSame(local, vaultHashes.subarray(hashAt, hashAt + HASH_BYTES))) {
      if (start !== undefined) {
        yield sliceExtent({ offset, bytes, data }, start, at);
      }
      start = undefined;
    } else {
      start ??= at;
    }
  }
  if (start !== undefined) {
    yield sliceExtent({ offset, bytes, data }, start, bytes);
  }
}

/** One comparison for a whole hole, of which a mostly empty disk has millions of granules. */
const areZeroHashes = (hashes: Uint8Array, count: number): boolean =>
  Buffer.alloc(count * HASH_BYTES).equals(hashes.subarray(0, count * HASH_BYTES));

const sliceExtent = ({ offset, data }: Extent, from: number, to: number): Extent => ({
  offset: offset + from,
  bytes: to - from,
  data: data?.subarray(from, to) ?? null,
});

/** Zeros hash to zeros, so that neither a hole nor what the vault never got needs a hash. */
function isSame(local: Buffer | null, vaultHashes: Uint8Array): boolean {
  const isZero = local === null || local.compare(ZEROS, 0, local.length) === 0;
  if (isZero || ZERO_HASH.equals(vaultHashes)) {
    return isZero && ZERO_HASH.equals(vaultHashes);
  }
  return createHash("sha256").update(local).digest().subarray(0, HASH_BYTES).equals(vaultHashes);
}

async function addExtent(
  { disk, stream }: Pick<DiskShipping, "disk" | "stream">,
  { offset, bytes, data }: Extent,
): Promise<void> {
  await (data === null ? stream.addZeros({ disk, offset, bytes }) : stream.addBlocks({ disk, offset, data }));
}

function readFailure(id: string, path: string, cause: unknown): CourierFailure {
  const detail = cause instanceof Error ? cause.message : String(cause);
  const message = `disk ${id} (${path}) cannot be read: ${detail}; repair the volume, or move the VM off it`;
  return new CourierFailure({ code: "DiskReadFailed" }, message, { cause });
}

/** Rounds a size up to whole sectors, as the wire requires. */
export const roundUpToSectors = (bytes: number): number => Math.ceil(bytes / SECTOR_BYTES) * SECTOR_BYTES;
