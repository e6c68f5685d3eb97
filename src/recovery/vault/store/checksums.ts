/**
 * Checksums of each point's changes, to detect damage on the vault's disk.
 *
 * Format: `checksums/CCCC-NNNNNNNNNN` has for disk CCCC and point NNNNNNNNNN 16 bytes per granule of 64 KiB, in the order of the
 * disk: half of the SHA-256 of the granule as the point shows it, 16 bytes 0xff for zeros. 16 zero bytes, which are holes of
 * the file mostly, mean that the point did not change that granule. A missing file is made by early-hashing.ts, or by the next
 * verification.
 */
import { randomUUID } from "node:crypto";
import { type FileHandle, mkdir, open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { HASH_BYTES } from "../../core/wire/vault-wire.ts";
import { isFile, listCompleteFiles, removeIncompleteFiles, removeDurably } from "./durable-files.ts";
import { parseLayerFile } from "./layer-file.ts";
import { HASHED_BYTES } from "./open-disk.ts";
import type { PointManifest } from "./point-manifest.ts";

/** The hashes of consecutive granules of a disk. */
export type GranuleHashes = { readonly firstGranule: number; readonly hashes: Buffer };

const SUBDIRECTORY = "checksums";
const EMPTY_SLOT = Buffer.alloc(HASH_BYTES);
const ZERO_GRANULE_SLOT = Buffer.alloc(HASH_BYTES, 0xff);
const READ_BYTES = 64 * 1024;
const HOLE = Buffer.alloc(4096);

/** The files of a point, one per disk, in the order of its disks. */
export function listChecksumFiles(directory: string, { number, disks }: PointManifest): readonly string[] {
  return disks.map(({ layer }) => checksumFile(directory, parseLayerFile(layer)?.chain ?? 0, number));
}

/** Creates the directory, and removes orphaned files. */
export async function openChecksums(directory: string, points: readonly PointManifest[]): Promise<void> {
  const subdirectory = join(directory, SUBDIRECTORY);
  await mkdir(subdirectory, { recursive: true, mode: 0o700 });
  await removeIncompleteFiles(subdirectory);
  const known = new Set(points.flatMap((point) => listChecksumFiles(directory, point)));
  const files = (await listCompleteFiles(subdirectory)).map((file) => join(subdirectory, file));
  await removeDurably(files.filter((file) => !known.has(file)));
}

export async function writeChecksums(path: string, parts: AsyncIterable<GranuleHashes>): Promise<void> {
  const newPath = `${path}.${randomUUID()}.new`; // A verification may hash a point that is being hashed already.
  const file = await open(newPath, "w", 0o600);
  try {
    for await (const { firstGranule, hashes } of parts) {
      const slots = replaceHashes(hashes, EMPTY_SLOT, ZERO_GRANULE_SLOT);
      await file.write(slots, 0, slots.length, firstGranule * HASH_BYTES);
    }
    await file.sync();
  } catch (error) {
    await rm(newPath, { force: true });
    throw error;
  } finally {
    await file.close();
  }
  await rename(newPath, path);
}

/** Yields the hashes that were passed to {@link writeChecksums}, possibly split differently. */
export async function* readChecksums(path: string): AsyncGenerator<GranuleHashes> {
  for await (const { at, slots } of readSlots(path)) {
    yield* decodeChecksums(at, slots);
  }
}

/** The hashes in `slots`, which were read at the offset `at` of a file. */
export function* decodeChecksums(at: number, slots: Buffer): Generator<GranuleHashes> {
  for (let start = 0; start < slots.length; start += HASH_BYTES) {
    if (start % HOLE.length === 0 && HOLE.equals(slots.subarray(start, start + HOLE.length))) {
      start += HOLE.length - HASH_BYTES;
      continue;
    }
    const end = findEmptySlot(slots, start);
    if (end > start) {
      const hashes = replaceHashes(slots.subarray(start, end), ZERO_GRANULE_SLOT, EMPTY_SLOT);
      yield { firstGranule: (at + start) / HASH_BYTES, hashes };
      start = end;
    }
  }
}

/**
 * Gives a point the checksums of the older points that are merged into it. If any file is missing for a disk, the point
 * has no checksums for that disk afterwards. Nor has it if the disk has grown from the middle of a granule, whose hash was that
 * of a part.
 */
export async function joinChecksums(
  directory: string,
  merged: readonly PointManifest[],
  into: PointManifest,
): Promise<void> {
  const older = merged.flatMap((point) => listChecksumFiles(directory, point));
  const olderDisks = merged.flatMap(({ disks }) => disks);
  for (const [index, path] of listChecksumFiles(directory, into).entries()) {
    const disk = into.disks[index];
    const hasGrown = olderDisks.some(
      ({ id, bytes }) => id === disk?.id && bytes < disk.bytes && bytes % HASHED_BYTES !== 0,
    );
    const chainPart = path.slice(0, path.lastIndexOf("-"));
    const files = [...older.filter((file) => file.startsWith(`${chainPart}-`)), path];
    const exists = await Promise.all(files.map(isFile));
    if (hasGrown || exists.includes(false)) {
      await removeDurably(exists.at(-1) === true ? [path] : []);
    } else if (files.length > 1) {
      await writeChecksums(path, joinParts(files));
    }
  }
}

/** Removes the checksums of expired points. Files that reappear after a power loss are removed at the next start. */
export async function removeChecksums(directory: string, points: readonly PointManifest[]): Promise<void> {
  const files = points.flatMap((point) => listChecksumFiles(directory, point));
  await Promise.all(files.map((file) => rm(file, { force: true })));
}

/** Yields the checksums of the files in turn, so that the newest are written last. */
async function* joinParts(files: readonly string[]): AsyncGenerator<GranuleHashes> {
  for (const file of files) {
    yield* readChecksums(file);
  }
}

/** Skips the holes at `from`: returns where the next hashes may be, or Infinity. Most of a large disk's file is holes. */
export async function findHashes(file: FileHandle, from: number): Promise<number> {
  // Loaded on demand, because it needs Linux and most importers of the store do not.
  const at = (await import("../../../platform/memory/sparse-file.ts")).findData(file.fd, from, Infinity);
  return at === undefined ? Infinity : at - (at % HASH_BYTES);
}

async function* readSlots(path: string): AsyncGenerator<{ readonly at: number; readonly slots: Buffer }> {
  const file = await open(path, "r");
  try {
    for (let at = await findHashes(file, 0); at < Infinity; at = await findHashes(file, at)) {
      const { bytesRead, buffer } = await file.read(Buffer.alloc(READ_BYTES), 0, READ_BYTES, at);
      if (bytesRead < HASH_BYTES) {
        return;
      }
      const slots = buffer.subarray(0, bytesRead - (bytesRead % HASH_BYTES));
      yield { at, slots };
      at += slots.length;
    }
  } finally {
    await file.close();
  }
}

export const checksumFile = (directory: string, chain: number, point: number): string =>
  join(directory, SUBDIRECTORY, `${String(chain).padStart(4, "0")}-${String(point).padStart(10, "0")}`);

/** Returns the offset of the first empty slot at or after `from`, or the end. */
function findEmptySlot(slots: Buffer, from: number): number {
  let at = from;
  while (at < slots.length && !isHash(slots, at, EMPTY_SLOT)) {
    at += HASH_BYTES;
  }
  return at;
}

function replaceHashes(hashes: Buffer, old: Buffer, replacement: Buffer): Buffer {
  const replaced = Buffer.from(hashes);
  for (let at = 0; at < replaced.length; at += HASH_BYTES) {
    if (isHash(replaced, at, old)) {
      replacement.copy(replaced, at);
    }
  }
  return replaced;
}

const isHash = (hashes: Buffer, at: number, hash: Buffer): boolean =>
  hashes.compare(hash, 0, HASH_BYTES, at, at + HASH_BYTES) === 0;
