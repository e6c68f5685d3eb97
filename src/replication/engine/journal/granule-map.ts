/**
 * Sparse bitmap of a guest's disks: one bit per granule, all disks in one map, laid out as a MarksFile
 * (replication/core/journal/source-port.ts).
 *
 * Only parts with marks are allocated, so a map of a few seconds of writes needs very little memory,
 * however large the disks are.
 */
import { countBits } from "../../../lib/bits.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";

/** The size of one part of the bitmap, which covers 2 GiB of disk. */
const PART_BYTES = 4096;
const PART_BITS = 8 * PART_BYTES;

/** Marks are never cleared, so all fully marked parts can share one array. */
type Part = { readonly words: Uint32Array<ArrayBuffer>; count: number };
const FULL: Part = { words: new Uint32Array(PART_BYTES / 4).fill(-1), count: PART_BITS };

export class GranuleMap {
  readonly granuleCounts: readonly number[];
  /** The size of the encoded map. */
  readonly byteCount: number;
  readonly #diskBytes: readonly number[];
  /** The first bit of each disk. */
  readonly #starts: readonly number[];
  readonly #parts = new Map<number, Part>();
  #markedCount = 0;

  constructor(diskBytes: readonly number[]) {
    this.#diskBytes = diskBytes;
    this.granuleCounts = diskBytes.map((bytes) => Math.ceil(bytes / GRANULE_BYTES));
    let start = 0;
    this.#starts = this.granuleCounts.map((count) => {
      const diskStart = start;
      start += 8 * Math.ceil(count / 8);
      return diskStart;
    });
    this.byteCount = start / 8;
  }

  /** A map of the same disks in which nothing is marked. */
  createEmpty(): GranuleMap {
    return new GranuleMap(this.#diskBytes);
  }

  /** A copy for the same disks after some have grown. The new granules are not marked. */
  grownTo(diskBytes: readonly number[]): GranuleMap {
    const grown = new GranuleMap(diskBytes);
    const [from, to] = [this.encode(), Buffer.alloc(grown.byteCount)];
    this.#starts.forEach((start, disk) => {
      from.copy(to, (grown.#starts[disk] ?? 0) / 8, start / 8, (this.#starts[disk + 1] ?? 8 * this.byteCount) / 8);
    });
    grown.decode(to);
    return grown;
  }

  get markedBytes(): number {
    return this.#markedCount * GRANULE_BYTES;
  }

  get isEmpty(): boolean {
    return this.#markedCount === 0;
  }

  /** Marks every granule that [offset, offset + bytes) of a disk touches. Returns false if all were marked already. */
  mark(disk: number, offset: number, bytes: number): boolean {
    const { from, to } = this.#bitsOf(disk, offset, bytes);
    const before = this.#markedCount;
    for (let bit = from; bit < to;) {
      const index = Math.floor(bit / PART_BITS);
      const end = Math.min(to, (index + 1) * PART_BITS);
      if (end - bit === PART_BITS) {
        this.#fill(index);
      } else {
        this.#markInPart(index, bit - index * PART_BITS, end - index * PART_BITS);
      }
      bit = end;
    }
    return this.#markedCount > before;
  }

  has(disk: number, granule: number): boolean {
    const bit = (this.#starts[disk] ?? 0) + granule;
    const word = this.#parts.get(Math.floor(bit / PART_BITS))?.words[Math.floor((bit % PART_BITS) / 32)] ?? 0;
    return granule < (this.granuleCounts[disk] ?? 0) && ((word >>> (bit % 32)) & 1) === 1;
  }

  /** The marked granules of a disk, in ascending runs of at most `countMax`. */
  *listRuns(disk: number, countMax: number): Generator<{ readonly first: number; readonly count: number }> {
    for (let first = 0; first < (this.granuleCounts[disk] ?? 0);) {
      let count = 0;
      while (count < countMax && this.has(disk, first + count)) {
        count += 1;
      }
      if (count > 0) {
        yield { first, count };
      }
      const bit = (this.#starts[disk] ?? 0) + first;
      first += this.#parts.has(Math.floor(bit / PART_BITS)) ? Math.max(1, count) : PART_BITS - (bit % PART_BITS);
    }
  }

  markAll(): void {
    this.#diskBytes.forEach((bytes, disk) => this.mark(disk, 0, bytes));
  }

  /** Marks every granule that is marked in `other`, a map of the same disks. */
  union(other: GranuleMap): void {
    for (const [index, part] of other.#parts) {
      if (part === FULL) {
        this.#fill(index);
      } else if (this.#parts.has(index)) {
        this.#setWords(index, part.words);
      } else {
        this.#parts.set(index, { words: part.words.slice(), count: part.count });
        this.#markedCount += part.count;
      }
    }
  }

  /** Yields, without copying, the chunks of the encoded map that cover [offset, offset + bytes) of a disk. */
  *chunks(disk: number, offset: number, bytes: number): Generator<MarkedBytes> {
    const { from, to } = this.#bitsOf(disk, offset, bytes);
    for (let at = Math.floor(from / 8); at < Math.ceil(to / 8);) {
      const index = Math.floor(at / PART_BYTES);
      const end = Math.min(Math.ceil(to / 8), (index + 1) * PART_BYTES);
      yield { at, data: bytesOf(this.#partAt(index)).subarray(at - index * PART_BYTES, end - index * PART_BYTES) };
      at = end;
    }
  }

  /** The writes that turn this map's file into that of `next`. */
  *listChanges(next: GranuleMap): Generator<MarkedBytes> {
    for (const index of new Set([...this.#parts.keys(), ...next.#parts.keys()])) {
      const [before, after] = [this, next].map((map) => bytesOf(map.#parts.get(index)));
      if (after !== undefined && before?.equals(after) === false) {
        const at = index * PART_BYTES;
        yield { at, data: after.subarray(0, this.byteCount - at) };
      }
    }
  }

  /** Returns the content of the bitmap file. */
  encode(): Buffer {
    const file = Buffer.alloc(this.byteCount);
    for (const [index, part] of this.#parts) {
      const at = index * PART_BYTES;
      file.set(bytesOf(part).subarray(0, this.byteCount - at), at);
    }
    return file;
  }

  /** Marks every granule that is marked in `file`, an encoded map of the same disks. */
  decode(file: Buffer): void {
    for (let index = 0; index * PART_BYTES < this.byteCount; index += 1) {
      const bytes = file.subarray(index * PART_BYTES, Math.min((index + 1) * PART_BYTES, this.byteCount));
      if (!bytes.equals(bytesOf(undefined).subarray(0, bytes.length))) {
        const words = new Uint32Array(PART_BYTES / 4);
        new Uint8Array(words.buffer).set(bytes);
        this.#setWords(index, words);
      }
    }
  }

  #bitsOf(disk: number, offset: number, bytes: number): { readonly from: number; readonly to: number } {
    const start = this.#starts[disk] ?? 0;
    const end = Math.min(Math.ceil((offset + bytes) / GRANULE_BYTES), this.granuleCounts[disk] ?? 0);
    return { from: start + Math.floor(offset / GRANULE_BYTES), to: bytes <= 0 ? 0 : start + end };
  }

  #partAt(index: number): Part {
    let part = this.#parts.get(index);
    if (part === undefined) {
      part = { words: new Uint32Array(PART_BYTES / 4), count: 0 };
      this.#parts.set(index, part);
    }
    return part;
  }

  #fill(index: number): void {
    this.#markedCount += PART_BITS - (this.#parts.get(index)?.count ?? 0);
    this.#parts.set(index, FULL);
  }

  #markInPart(index: number, from: number, to: number): void {
    const part = this.#partAt(index);
    for (let bit = from; bit < to;) {
      const word = Math.floor(bit / 32);
      const end = Math.min(to, 32 * word + 32);
      const count = end - bit;
      this.#setWord(part, word, count === 32 ? -1 : ((1 << count) - 1) << (bit % 32));
      bit = end;
    }
  }

  #setWords(index: number, words: Uint32Array): void {
    const part = this.#partAt(index);
    for (let at = 0; at < words.length; at += 1) {
      const word = words[at] ?? 0;
      if (word !== 0) {
        this.#setWord(part, at, word);
      }
    }
  }

  #setWord(part: Part, at: number, bits: number): void {
    const before = part.words[at] ?? 0;
    const newBits = bits & ~before;
    if (newBits !== 0) {
      part.words[at] = before | bits;
      part.count += countBits(newBits);
      this.#markedCount += countBits(newBits);
    }
  }
}

type MarkedBytes = { readonly at: number; readonly data: Uint8Array };

const EMPTY: Part = { words: new Uint32Array(PART_BYTES / 4), count: 0 };
const bytesOf = ({ words }: Part = EMPTY): Buffer => Buffer.from(words.buffer);
