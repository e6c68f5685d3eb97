/** Hashes of disk granules, by which the replicas find their differences. */
import { createHash } from "node:crypto";
import type { FileHandle } from "node:fs/promises";
import { allocateAligned } from "../../../platform/memory/block-device.ts";
import { findData } from "../../../platform/memory/sparse-file.ts";
import { GRANULE_BYTES } from "./dirty-map.ts";

const HASH_CHUNK_GRANULES = 16;
/** A zero granule hashes to zeros, so that holes need not be read on either side. */
const ZERO_HASH = Buffer.alloc(16);
const ZERO_GRANULE = Buffer.alloc(GRANULE_BYTES);

/** A granule's 16-byte hash: half of a SHA-256, or zeros for zeros. */
export function hashGranule(data: Buffer): Buffer {
  if (data.length === GRANULE_BYTES ? data.equals(ZERO_GRANULE) : data.every((byte) => byte === 0)) {
    return ZERO_HASH;
  }
  return createHash("sha256").update(data).digest().subarray(0, 16);
}

type GranuleComparison = { readonly granule: number; readonly hash: Buffer; readonly differs: boolean };

type GranuleRun = {
  readonly first: number;
  readonly count: number;
  /** Resolves when `bytes` may be read. */
  readonly throttleRead: (bytes: number) => Promise<void>;
};

/**
 * Hashes granules of a disk, skipping holes. Given `theirs`, the other side's hashes, a granule that is zeros there and
 * data here is reported as different without being hashed.
 */
export async function* hashGranules(
  disk: { readonly file: FileHandle; readonly bytes: number; readonly isDevice: boolean },
  { first, count, throttleRead }: GranuleRun,
  peerHashes?: Uint8Array,
): AsyncGenerator<GranuleComparison> {
  const { file, bytes: diskSize, isDevice } = disk;
  const chunk = allocateAligned(HASH_CHUNK_GRANULES * GRANULE_BYTES);
  for (let at = first; at < first + count; at += HASH_CHUNK_GRANULES) {
    const granules = Math.min(HASH_CHUNK_GRANULES, first + count - at);
    const offset = at * GRANULE_BYTES;
    const bytes = Math.min(granules * GRANULE_BYTES, diskSize - offset);
    const isHole = bytes <= 0 || findData(file.fd, offset, offset + bytes) === undefined;
    const isPeerZero =
      peerHashes !== undefined && isAllZero(peerHashes.subarray((at - first) * 16, (at - first + granules) * 16));
    if (!isHole && isPeerZero && !isDevice) {
      // Initial copy to an empty volume: all data differs, so it is read only once, for the copy. Block devices report
      // no holes.
      yield* listDiffering(at, granules);
      continue;
    }
    if (!isHole) {
      await throttleRead(bytes);
      await readFully(file, chunk.subarray(0, bytes), offset);
    }
    for (let index = 0; index < granules; index += 1) {
      const peerHash = peerHashes?.subarray((at - first + index) * 16, (at - first + index + 1) * 16);
      const data = chunk.subarray(index * GRANULE_BYTES, Math.min((index + 1) * GRANULE_BYTES, Math.max(0, bytes)));
      yield compareGranule(at + index, isHole || data.length === 0 ? undefined : data, peerHash);
    }
    if (!isHole) {
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
}

function* listDiffering(first: number, count: number): Generator<GranuleComparison> {
  for (let granule = first; granule < first + count; granule += 1) {
    yield { granule, hash: ZERO_HASH, differs: true };
  }
}

function isAllZero(hashes: Uint8Array): boolean {
  return hashes.every((byte) => byte === 0);
}

function compareGranule(
  granule: number,
  data: Buffer | undefined,
  peerHash: Uint8Array | undefined,
): GranuleComparison {
  if (data !== undefined && peerHash !== undefined && ZERO_HASH.equals(peerHash)) {
    return { granule, hash: ZERO_HASH, differs: !isZero(data) };
  }
  const hash = data === undefined ? ZERO_HASH : hashGranule(data);
  return { granule, hash, differs: peerHash !== undefined && !hash.equals(peerHash) };
}

function isZero(data: Buffer): boolean {
  return data.length === GRANULE_BYTES ? data.equals(ZERO_GRANULE) : data.every((byte) => byte === 0);
}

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
