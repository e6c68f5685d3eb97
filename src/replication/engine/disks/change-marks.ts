/**
 * The changes to a disk in one period. Every changed granule is marked. Its sectors are known too, unless the change came from a
 * bitmap or there are too many. A resync needs them to copy the VM's writes into a granule whose other data is in dispute, and to
 * tell whether a standby has lost a sector.
 */
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import { addSectors, type ByteRange, joinMaskWords, type MaskWords } from "./sector-mask.ts";

/** About 2 MiB. Granules in dispute get as many again, so that a long outage of the standby does not crowd them out. */
const MASKS_MAX = 16 * 1024;
/** A larger change, such as a trim of the whole disk, would take too long granule by granule. */
const EXACT_BYTES_MAX = 32 * GRANULE_BYTES;

const overlapsAny = ({ offset, bytes }: ByteRange, ranges: readonly ByteRange[]): boolean =>
  ranges.some((range) => range.offset < offset + bytes && offset < range.offset + range.bytes);

export class ChangeMarks {
  #granules: DirtyMap;
  /** The granules that have a change whose sectors are not known. */
  #inexact: DirtyMap;
  readonly #masks = new Map<number, MaskWords>();

  constructor(diskBytes: number) {
    this.#granules = new DirtyMap(diskBytes);
    this.#inexact = new DirtyMap(diskBytes);
  }

  get granules(): DirtyMap {
    return this.#granules;
  }

  get inexact(): DirtyMap {
    return this.#inexact;
  }

  /** The sectors that were written. They are all of the granule's changes unless it is in `inexact`. */
  readMask(granule: number): bigint {
    const words = this.#masks.get(granule);
    return words === undefined ? 0n : joinMaskWords(words);
  }

  /** Records that something has changed in the granules of this range. */
  mark({ offset, bytes }: ByteRange): void {
    this.#granules.mark(offset, bytes);
    this.#inexact.mark(offset, bytes);
  }

  union(changed: DirtyMap): void {
    this.#granules.union(changed);
    this.#inexact.union(changed);
  }

  /** Records that exactly this range was written. */
  recordWrite(write: ByteRange, disputed: readonly ByteRange[]): void {
    const end = write.offset + write.bytes;
    const hasRoom = this.#masks.size < MASKS_MAX && write.bytes <= EXACT_BYTES_MAX;
    // Stryker disable next-line ConditionalExpression,BlockStatement: the loop has the same result, but takes longer
    if (!hasRoom && !overlapsAny(write, disputed)) {
      this.mark(write);
      return;
    }
    this.#granules.mark(write.offset, write.bytes);
    for (let granule = Math.floor(write.offset / GRANULE_BYTES); granule * GRANULE_BYTES < end; granule += 1) {
      const whole = { offset: granule * GRANULE_BYTES, bytes: GRANULE_BYTES };
      if (hasRoom || (this.#masks.size < 2 * MASKS_MAX && overlapsAny(whole, disputed))) {
        addSectors(this.#masks.get(granule) ?? this.#addMask(granule), granule, write);
      } else {
        this.mark(whole);
      }
    }
  }

  #addMask(granule: number): MaskWords {
    const words: MaskWords = [0, 0, 0, 0];
    this.#masks.set(granule, words);
    return words;
  }

  /** Forgets the sectors of the granules that match, and returns those granules. They stay marked. */
  dropMasks(isMatch: (granule: number) => boolean): readonly number[] {
    const granules = [...this.#masks.keys()].filter(isMatch);
    granules.forEach((granule) => this.#masks.delete(granule));
    return granules;
  }

  grow(diskBytes: number): void {
    this.#granules = this.#granules.grownTo(diskBytes);
    this.#inexact = this.#inexact.grownTo(diskBytes);
  }

  clear(): void {
    this.#granules.clearAll();
    this.#inexact.clearAll();
    this.#masks.clear();
  }
}
