/** Hashes of disk granules, by which the replicas find their differences. Reads and hashes run on worker threads. */
import type { FileHandle } from "node:fs/promises";
import { availableParallelism } from "node:os";
import { allocateAligned, type OpenedDisk } from "../../../platform/memory/block-device.ts";
import { hashUnits } from "../../../platform/memory/engine-routines.ts";
import { findData } from "../../../platform/memory/sparse-file.ts";
import { DISK_HASH_BYTES } from "../../core/frames.ts";
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import { GRANULE_BYTES } from "./dirty-map.ts";

const CHUNK_GRANULES = 16;
const ZEROS = Buffer.alloc(GRANULE_BYTES);
/** Half of the engine's CPUs, because VMs need the rest. The upper limit leaves threads for checkpoints and writes. */
const CHUNKS_IN_FLIGHT = Math.min(6, Math.max(2, Math.floor(availableParallelism() / 2)));
/** Stands for data whose hash is not needed, because the peer has zeros there. */
const NOT_ZERO = 0xff;

type GranuleRun = {
  readonly first: number;
  readonly count: number;
  /** Resolves when `bytes` may be read. */
  readonly throttleRead: (bytes: number) => Promise<void>;
  /** Once this is true, the result is incomplete. */
  readonly hasEnded?: () => boolean;
};

/** The chunks in flight, of all disks. */
let chunksCount = 0;
const waiting: (() => void)[] = [];

async function whenThreadIsFree<Result>(work: () => Promise<Result>): Promise<Result> {
  while (chunksCount >= CHUNKS_IN_FLIGHT) {
    await new Promise<void>((resolve) => waiting.push(resolve));
  }
  chunksCount += 1;
  try {
    return await work();
  } finally {
    chunksCount -= 1;
    waiting.shift()?.();
  }
}

/**
 * Hashes granules of a disk, skipping holes. Given the other side's hashes, data that is all zeros there gets a placeholder instead
 * of its hash.
 */
export async function hashGranules(disk: OpenedDisk, run: GranuleRun, peerHashes?: Uint8Array): Promise<Buffer> {
  const { first, count, throttleRead, hasEnded } = run;
  const hashes = Buffer.alloc(count * DISK_HASH_BYTES);
  let next = 0;
  const hashChunks = async (): Promise<void> => {
    while (next < count && hasEnded?.() !== true) {
      const [from, to] = [next * DISK_HASH_BYTES, Math.min(count, next + CHUNK_GRANULES) * DISK_HASH_BYTES];
      const offset = (first + next) * GRANULE_BYTES;
      const bytes = Math.min(((to - from) / DISK_HASH_BYTES) * GRANULE_BYTES, disk.bytes - offset);
      next += CHUNK_GRANULES;
      if (bytes <= 0 || findData(disk.file.fd, offset, offset + bytes) === undefined) {
        continue;
      }
      const isPeerZero = peerHashes !== undefined && isZero(peerHashes.subarray(from, to));
      if (isPeerZero && !disk.isDevice) {
        // Initial copy to an empty volume: all data differs, so it is read only once, for the copy. Block devices report no holes.
        hashes.fill(NOT_ZERO, from, to);
        continue;
      }
      await throttleRead(bytes);
      hashes.set(await whenThreadIsFree(() => hashChunk(disk.file, { offset, bytes }, isPeerZero)), from);
    }
  };
  try {
    await Promise.all(Array.from({ length: CHUNKS_IN_FLIGHT }, hashChunks));
  } finally {
    next = count; // After an error the other readers stop too.
  }
  return hashes;
}

async function hashChunk(
  file: FileHandle,
  { offset, bytes }: { readonly offset: number; readonly bytes: number },
  isPeerZero: boolean,
): Promise<Buffer> {
  const data = allocateAligned(bytes, payloadMemory.allocate);
  await readFully(file, data, offset);
  const hashes = isPeerZero ? markData(data) : await hashUnits(data, bytes, GRANULE_BYTES);
  payloadMemory.release(data);
  return hashes;
}

function markData(data: Buffer): Buffer {
  const marks = Buffer.alloc(Math.ceil(data.length / GRANULE_BYTES) * DISK_HASH_BYTES);
  for (let at = 0, to = 0; at < data.length; at += GRANULE_BYTES, to += DISK_HASH_BYTES) {
    marks.fill(isZero(data.subarray(at, at + GRANULE_BYTES)) ? 0 : NOT_ZERO, to, to + DISK_HASH_BYTES);
  }
  return marks;
}

const isZero = (data: Uint8Array): boolean => ZEROS.subarray(0, data.length).equals(data);

export async function readFully(file: FileHandle, target: Buffer, offset: number): Promise<void> {
  let filled = 0;
  while (filled < target.length) {
    const { bytesRead } = await file.read(target, filled, target.length - filled, offset + filled);
    if (bytesRead === 0) {
      target.fill(0, filled);
      return;
    }
    filled += bytesRead;
  }
}
