/**
 * Dirty map: tracks the granules of a disk in which the other side's copy differs from this side's.
 *
 * The copy loop (disk-copy.ts) claims, reads and sends granules while the guest keeps writing. It marks a granule again
 * that is written meanwhile, so that stale data never overwrites newer data.
 *
 * One bit per granule would take 128 MiB for a disk of 64 TiB. So the disk is divided into parts of 2 GiB, of which a
 * limited number have such a fine bitmap. The others have one bit per extent of 1 MiB. The map is exact up to 4 TiB.
 * On a larger disk it may also report the neighbors of a marked granule, but it never loses a mark.
 *
 * Encoding, little-endian: "TRDM", u32 version, u64 size of the disk; for each part with marks, in ascending order,
 * u32 index, u32 length and its bitmap, whose length shows whether it is fine; and the SHA-256 of all that.
 */
import { createHash } from "node:crypto";
import { countBits } from "../../../lib/bits.ts";

export const GRANULE_BYTES = 64 * 1024;

const PART_GRANULES = 32 * 1024;
const EXTENT_GRANULES = 16;
const FINE_BYTES = PART_GRANULES / 8;
const COARSE_BYTES = FINE_BYTES / EXTENT_GRANULES;
/** 8 MiB of fine bitmaps. The coarse ones add 128 KiB per TiB of disk. */
const FINE_PARTS_MAX = 2048;

const MAGIC = "TRDM";
const VERSION = 1;
const HEADER_BYTES = 16;
const PART_HEADER_BYTES = 8;
const CHECKSUM_BYTES = 32;

export class DirtyMap {
  readonly diskBytes: number;
  readonly granuleCount: number;
  /** By part, the least recently cleared first. */
  readonly #fine = new Map<number, Uint8Array>();
  /** All zeros for a part that has a fine bitmap. */
  readonly #coarse: Uint8Array;
  /** The number of dirty granules in each part. */
  readonly #counts: Uint16Array;
  #lastClearedPart = -1;
  #dirtyCount = 0;

  constructor(diskBytes: number) {
    this.diskBytes = diskBytes;
    this.granuleCount = Math.ceil(diskBytes / GRANULE_BYTES);
    this.#counts = new Uint16Array(Math.ceil(this.granuleCount / PART_GRANULES));
    this.#coarse = new Uint8Array(this.#counts.length * COARSE_BYTES);
  }

  /** Undefined unless `encoded` is an intact map of a disk of exactly this size. */
  static decode(encoded: Buffer, diskBytes: number): DirtyMap | undefined {
    const body = encoded.subarray(0, Math.max(0, encoded.length - CHECKSUM_BYTES));
    const isIntact = checksumOf([body]).equals(encoded.subarray(body.length));
    if (!isIntact || !body.subarray(0, HEADER_BYTES).equals(encodeHeader(diskBytes))) {
      return undefined;
    }
    const map = new DirtyMap(diskBytes);
    for (let at = HEADER_BYTES; at < body.length;) {
      if (at + PART_HEADER_BYTES > body.length) {
        return undefined;
      }
      const [part, length] = [body.readUInt32LE(at), body.readUInt32LE(at + 4)];
      const bits = body.subarray(at + PART_HEADER_BYTES, at + PART_HEADER_BYTES + length);
      if (part >= map.#counts.length || bits.length !== length || ![FINE_BYTES, COARSE_BYTES].includes(length)) {
        return undefined;
      }
      map.#mergePart(part, bits);
      at += PART_HEADER_BYTES + length;
    }
    return map;
  }

  get dirtyCount(): number {
    return this.#dirtyCount;
  }

  /** The size of the map's arrays. */
  get memoryBytes(): number {
    return this.#coarse.byteLength + this.#counts.byteLength + this.#fine.size * FINE_BYTES;
  }

  has(granule: number): boolean {
    if (granule < 0 || granule >= this.granuleCount) {
      return false;
    }
    const fine = this.#fine.get(Math.floor(granule / PART_GRANULES));
    return fine === undefined
      ? hasBit(this.#coarse, Math.floor(granule / EXTENT_GRANULES))
      : hasBit(fine, granule % PART_GRANULES);
  }

  /** Marks every granule that [offset, offset + bytes) touches. */
  mark(offset: number, bytes: number): void {
    if (bytes <= 0) {
      return;
    }
    const end = Math.min(this.granuleCount, Math.ceil((offset + bytes) / GRANULE_BYTES));
    for (let granule = Math.floor(offset / GRANULE_BYTES); granule < end;) {
      const part = Math.floor(granule / PART_GRANULES);
      const first = part * PART_GRANULES;
      this.#markInPart(part, granule - first, Math.min(end - first, PART_GRANULES));
      granule = first + PART_GRANULES;
    }
  }

  markAll(): void {
    this.mark(0, this.diskBytes);
  }

  clear(granule: number): void {
    if (!this.has(granule)) {
      return;
    }
    const part = Math.floor(granule / PART_GRANULES);
    const fine = this.#refine(part);
    // The part that is being copied is coarsened last. Otherwise its granules could be marked again without end.
    if (part !== this.#lastClearedPart) {
      this.#lastClearedPart = part;
      this.#fine.delete(part);
      this.#fine.set(part, fine);
    }
    const bit = granule % PART_GRANULES;
    fine[bit >>> 3] = (fine[bit >>> 3] ?? 0) & ~(1 << (bit & 7));
    this.#count(part, -1);
    if (this.#counts[part] === 0) {
      this.#fine.delete(part);
    }
  }

  clearAll(): void {
    for (const part of this.#listDirtyParts()) {
      this.#coarseOf(part).fill(0);
    }
    this.#fine.clear();
    this.#counts.fill(0);
    this.#dirtyCount = 0;
  }

  /** The first dirty granule at or after `from`, or -1. */
  next(from: number): number {
    const granule = this.#find(from, true);
    return granule < this.granuleCount ? granule : -1;
  }

  /** Marks every granule that is dirty in `other`. */
  union(other: DirtyMap): void {
    for (const part of other.#listDirtyParts().filter((each) => each < this.#counts.length)) {
      this.#mergePart(part, other.#bitsOf(part), Math.min(this.#sizeOf(part), other.#sizeOf(part)));
    }
  }

  /** A copy for a disk that has grown. The new granules are clean. */
  grownTo(diskBytes: number): DirtyMap {
    const grown = new DirtyMap(diskBytes);
    grown.union(this);
    return grown;
  }

  /** The runs of dirty granules, one at a time: a list of all of them can be far larger than the map. */
  *listRuns(): Generator<{ readonly start: number; readonly count: number }> {
    for (let start = this.next(0); start >= 0;) {
      const end = this.#find(start, false);
      yield { start, count: end - start };
      start = this.next(end);
    }
  }

  encode(): Buffer {
    const chunks: Uint8Array[] = [encodeHeader(this.diskBytes)];
    for (const part of this.#listDirtyParts()) {
      const bits = this.#bitsOf(part);
      const header = Buffer.allocUnsafe(PART_HEADER_BYTES);
      header.writeUInt32LE(part, 0);
      header.writeUInt32LE(bits.length, 4);
      chunks.push(header, bits);
    }
    return Buffer.concat([...chunks, checksumOf(chunks)]);
  }

  /** The first granule at or after `from` that is dirty, or clean; `granuleCount` if there is none. */
  #find(from: number, isDirty: boolean): number {
    for (let part = Math.floor(from / PART_GRANULES); part < this.#counts.length; part += 1) {
      if (this.#counts[part] !== (isDirty ? 0 : PART_GRANULES)) {
        const [bits, first] = [this.#bitsOf(part), part * PART_GRANULES];
        const scale = granulesPerBit(bits);
        const bit = findBit(bits, Math.floor(Math.max(0, from - first) / scale), isDirty);
        if (bit < 8 * bits.length) {
          return Math.min(this.granuleCount, Math.max(from, first + bit * scale));
        }
      }
    }
    return this.granuleCount;
  }

  /** Marks the granules [from, to), counted from the start of the part. */
  #markInPart(part: number, from: number, to: number): void {
    const size = this.#sizeOf(part);
    if (this.#counts[part] === size) {
      return;
    }
    if (from === 0 && to === size) {
      this.#dropFine(part);
      this.#markCoarse(part, from, to);
    } else if (this.#fine.has(part) || this.#fine.size < FINE_PARTS_MAX) {
      this.#count(part, setBits(this.#refine(part), from, to));
    } else {
      this.#markCoarse(part, from, to);
    }
  }

  #markCoarse(part: number, from: number, to: number): void {
    const [coarse, end] = [this.#coarseOf(part), Math.ceil(to / EXTENT_GRANULES)];
    // The last extent may reach beyond the end of the disk.
    const excess = hasBit(coarse, end - 1) ? 0 : Math.max(0, end * EXTENT_GRANULES - this.#sizeOf(part));
    this.#count(part, setBits(coarse, Math.floor(from / EXTENT_GRANULES), end) * EXTENT_GRANULES - excess);
  }

  /** Marks what a part's bitmap of either kind has marked in its first `size` granules. */
  #mergePart(part: number, bits: Uint8Array, size = this.#sizeOf(part)): void {
    const isWhole = size === PART_GRANULES && this.#counts[part] === 0;
    // Merging run by run would block the engine for seconds on a large map.
    if (isWhole && (bits.length === COARSE_BYTES || this.#fine.size < FINE_PARTS_MAX)) {
      (bits.length === COARSE_BYTES ? this.#coarseOf(part) : this.#refine(part)).set(bits);
      this.#count(part, bits.reduce((sum, byte) => sum + countBits(byte), 0) * granulesPerBit(bits));
    } else {
      forEachRun(bits, size, (from, to) => this.#markInPart(part, from, to));
    }
  }

  /** Returns the fine bitmap of a part, for which another part may have to give up its own. */
  #refine(part: number): Uint8Array {
    const existing = this.#fine.get(part);
    if (existing !== undefined) {
      return existing;
    }
    const [oldest] = this.#fine;
    if (oldest !== undefined && this.#fine.size >= FINE_PARTS_MAX) {
      const [other, bits] = oldest;
      this.#dropFine(other);
      forEachRun(bits, this.#sizeOf(other), (from, to) => this.#markCoarse(other, from, to));
    }
    const fine = new Uint8Array(FINE_BYTES);
    forEachRun(this.#coarseOf(part), this.#sizeOf(part), (from, to) => setBits(fine, from, to));
    this.#coarseOf(part).fill(0);
    this.#fine.set(part, fine);
    return fine;
  }

  #dropFine(part: number): void {
    if (this.#fine.delete(part)) {
      this.#count(part, -(this.#counts[part] ?? 0));
    }
  }

  #count(part: number, change: number): void {
    this.#counts[part] = (this.#counts[part] ?? 0) + change;
    this.#dirtyCount += change;
  }

  #listDirtyParts(): number[] {
    const parts: number[] = [];
    // Most maps that are cleared at each confirmed position are empty.
    for (let part = 0, left = this.#dirtyCount; left > 0 && part < this.#counts.length; part += 1) {
      const count = this.#counts[part] ?? 0;
      if (count > 0) {
        parts.push(part);
        left -= count;
      }
    }
    return parts;
  }

  #bitsOf(part: number): Uint8Array {
    return this.#fine.get(part) ?? this.#coarseOf(part);
  }

  #coarseOf(part: number): Uint8Array {
    return this.#coarse.subarray(part * COARSE_BYTES, (part + 1) * COARSE_BYTES);
  }

  /** The number of granules in a part. */
  #sizeOf(part: number): number {
    return Math.min(PART_GRANULES, this.granuleCount - part * PART_GRANULES);
  }
}

const granulesPerBit = (bits: Uint8Array): number => FINE_BYTES / bits.length;
const hasBit = (bits: Uint8Array, bit: number): boolean => (((bits[bit >>> 3] ?? 0) >>> (bit & 7)) & 1) === 1;

/** Sets the bits [from, to), and returns how many of them were clear. */
function setBits(bits: Uint8Array, from: number, to: number): number {
  let added = 0;
  for (let bit = from; bit < to;) {
    const end = Math.min(to, (bit | 7) + 1);
    const [before, mask] = [bits[bit >>> 3] ?? 0, ((1 << (end - bit)) - 1) << (bit & 7)];
    bits[bit >>> 3] = before | mask;
    added += countBits(mask & ~before);
    bit = end;
  }
  return added;
}

/** The first bit at or after `from` that is set, or clear; the number of bits if there is none. */
function findBit(bits: Uint8Array, from: number, isSet: boolean): number {
  const skipped = isSet ? 0 : 0xff;
  let bit = from;
  while (bit < 8 * bits.length && hasBit(bits, bit) !== isSet) {
    bit = bits[bit >>> 3] === skipped ? (bit | 7) + 1 : bit + 1;
  }
  return bit;
}

/** Visits the runs [from, to) of marked granules among the first `size` of a part's bitmap. */
function forEachRun(bits: Uint8Array, size: number, visit: (from: number, to: number) => void): void {
  const scale = granulesPerBit(bits);
  for (let bit = findBit(bits, 0, true); bit * scale < size;) {
    const end = findBit(bits, bit, false);
    visit(bit * scale, Math.min(size, end * scale));
    bit = findBit(bits, end, true);
  }
}

function encodeHeader(diskBytes: number): Buffer {
  const header = Buffer.alloc(HEADER_BYTES);
  header.write(MAGIC, "latin1");
  header.writeUInt32LE(VERSION, 4);
  header.writeBigUInt64LE(BigInt(diskBytes), 8);
  return header;
}

const checksumOf = (chunks: readonly Uint8Array[]): Buffer =>
  chunks.reduce((hash, chunk) => hash.update(chunk), createHash("sha256")).digest();
