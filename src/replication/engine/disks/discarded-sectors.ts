/**
 * The sectors of a disk that the guest has discarded and not written since. They have no defined content, so the replicas may differ
 * there. A sector that was written again must not count: a difference in it is damage, and must not be copied.
 */
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import { ALL_SECTORS, type ByteRange, listMaskRanges, maskOf } from "./sector-mask.ts";

/** A few MiB. Beyond that, a granule counts as discarded as a whole, because a forgotten sector would look like damage. */
const MASKS_MAX = 64 * 1024;

export class DiscardedSectors {
  #granules: DirtyMap;
  /** One bit for each sector, for the granules that are discarded only in part. */
  readonly #masks = new Map<number, bigint>();

  constructor(diskBytes: number) {
    this.#granules = new DirtyMap(diskBytes);
  }

  /** The granules that have such a sector. */
  get granules(): DirtyMap {
    return this.#granules;
  }

  grow(diskBytes: number): void {
    this.#granules = this.#granules.grownTo(diskBytes);
  }

  recordDiscard(range: ByteRange): void {
    if (range.bytes <= 0) {
      return;
    }
    const first = Math.floor(range.offset / GRANULE_BYTES);
    const last = Math.ceil((range.offset + range.bytes) / GRANULE_BYTES) - 1;
    const edges = [first, last].map(
      (granule) => [granule, this.#readMask(granule) | maskOf(granule, range, true)] as const,
    );
    this.#granules.mark(range.offset, range.bytes);
    for (let granule = first; granule <= last && this.#masks.size > 0; granule += 1) {
      this.#masks.delete(granule);
    }
    edges.forEach(([granule, mask]) => this.#setMask(granule, mask));
  }

  recordWrite(range: ByteRange): void {
    const end = (range.offset + range.bytes) / GRANULE_BYTES;
    for (let granule = Math.floor(range.offset / GRANULE_BYTES); granule < end; granule += 1) {
      if (this.#granules.has(granule)) {
        this.#setMask(granule, this.#readMask(granule) & ~maskOf(granule, range, false));
      }
    }
  }

  /** Call it when both replicas have the same data in the granule. */
  clear(granule: number): void {
    this.#setMask(granule, 0n);
  }

  /** The discarded parts of a granule. */
  listRanges(granule: number): readonly ByteRange[] {
    return listMaskRanges(granule, this.#readMask(granule));
  }

  #readMask(granule: number): bigint {
    return this.#granules.has(granule) ? (this.#masks.get(granule) ?? ALL_SECTORS) : 0n;
  }

  #setMask(granule: number, mask: bigint): void {
    this.#masks.delete(granule);
    if (mask === 0n) {
      this.#granules.clear(granule);
    } else if (mask !== ALL_SECTORS && this.#masks.size < MASKS_MAX) {
      this.#masks.set(granule, mask);
    }
  }
}
