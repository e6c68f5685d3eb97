/** A set of sectors in one granule, with one bit for each. */
import { GRANULE_BYTES } from "./dirty-map.ts";

const SECTOR_BYTES = 512;
const SECTORS = GRANULE_BYTES / SECTOR_BYTES;
export const ALL_SECTORS = (1n << BigInt(SECTORS)) - 1n;

export type ByteRange = { readonly offset: number; readonly bytes: number };

/** The sectors of `granule` that lie in `range` entirely, or with `isPartial` also in part. */
export function maskOf(granule: number, { offset, bytes }: ByteRange, isPartial: boolean): bigint {
  const start = (offset - granule * GRANULE_BYTES) / SECTOR_BYTES;
  const end = start + bytes / SECTOR_BYTES;
  const from = Math.max(0, isPartial ? Math.floor(start) : Math.ceil(start));
  const to = Math.min(SECTORS, isPartial ? Math.ceil(end) : Math.floor(end));
  return to <= from ? 0n : (1n << BigInt(to)) - (1n << BigInt(from));
}

/** A mask as four words of 32 sectors, the lowest first. Unlike a bigint it changes without an allocation. */
export type MaskWords = [number, number, number, number];

/** Adds the sectors of `granule` that lie in `range`, also in part. */
export function addSectors(words: MaskWords, granule: number, { offset, bytes }: ByteRange): void {
  const start = offset - granule * GRANULE_BYTES;
  const to = Math.min(SECTORS, Math.ceil((start + bytes) / SECTOR_BYTES));
  for (let from = Math.max(0, Math.floor(start / SECTOR_BYTES)); from < to; from = (from | 31) + 1) {
    words[from >> 5] = (words[from >> 5] ?? 0) | ((-1 >>> (32 - Math.min(32, to - from))) << (from & 31));
  }
}

export const joinMaskWords = (words: MaskWords): bigint =>
  words.reduceRight((mask, word) => (mask << 32n) | BigInt(word >>> 0), 0n);

export function listMaskRanges(granule: number, mask: bigint): readonly ByteRange[] {
  const bits = mask.toString(2).split("").toReversed().join("");
  return [...bits.matchAll(/1+/g)].map(({ index, 0: run }) => ({
    offset: granule * GRANULE_BYTES + index * SECTOR_BYTES,
    bytes: run.length * SECTOR_BYTES,
  }));
}
