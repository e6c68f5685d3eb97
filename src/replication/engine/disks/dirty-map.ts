/**
 * Dirty map: tracks the granules of a disk in which the other side's copy differs from this side's.
 *
 * One byte per 64 KiB granule: 16 KiB of map per GiB of disk. The copy loop (disk-copy.ts) claims, reads and sends
 * granules while the guest keeps writing. It marks a granule again that is written meanwhile, so that stale data never
 * overwrites newer data.
 */
export const GRANULE_BYTES = 64 * 1024;

export class DirtyMap {
  readonly diskBytes: number;
  readonly granuleCount: number;
  readonly #bits: Uint8Array;
  #dirtyCount = 0;

  constructor(diskBytes: number) {
    this.diskBytes = diskBytes;
    this.granuleCount = Math.ceil(diskBytes / GRANULE_BYTES);
    this.#bits = new Uint8Array(this.granuleCount);
  }

  get dirtyCount(): number {
    return this.#dirtyCount;
  }

  has(granule: number): boolean {
    return this.#bits[granule] === 1;
  }

  /** Marks every granule that [offset, offset + bytes) touches. */
  mark(offset: number, bytes: number): void {
    if (bytes <= 0) {
      return;
    }
    const last = Math.min(this.granuleCount - 1, Math.floor((offset + bytes - 1) / GRANULE_BYTES));
    for (let granule = Math.floor(offset / GRANULE_BYTES); granule <= last; granule += 1) {
      if (this.#bits[granule] === 0) {
        this.#bits[granule] = 1;
        this.#dirtyCount += 1;
      }
    }
  }

  markAll(): void {
    this.#bits.fill(1);
    this.#dirtyCount = this.granuleCount;
  }

  clear(granule: number): void {
    if (this.#bits[granule] === 1) {
      this.#bits[granule] = 0;
      this.#dirtyCount -= 1;
    }
  }

  clearAll(): void {
    this.#bits.fill(0);
    this.#dirtyCount = 0;
  }

  /** The first dirty granule at or after `from`, or -1. */
  next(from: number): number {
    return this.#bits.indexOf(1, from);
  }

  /** Marks every granule that is dirty in `other`. */
  union(other: DirtyMap): void {
    for (let granule = other.next(0); granule >= 0; granule = other.next(granule + 1)) {
      this.mark(granule * GRANULE_BYTES, 1);
    }
  }

  /** A copy for a disk that has grown. The new granules are clean. */
  grownTo(diskBytes: number): DirtyMap {
    const grown = new DirtyMap(diskBytes);
    grown.#bits.set(this.#bits);
    grown.#dirtyCount = this.#dirtyCount;
    return grown;
  }

  /** Runs {start, count} of dirty granules, for the wire. */
  runs(): { readonly start: number; readonly count: number }[] {
    const runs: { start: number; count: number }[] = [];
    let start = this.next(0);
    while (start >= 0) {
      const clean = this.#bits.indexOf(0, start);
      const end = clean < 0 ? this.granuleCount : clean;
      runs.push({ start, count: end - start });
      start = this.next(end);
    }
    return runs;
  }
}
