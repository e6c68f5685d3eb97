/**
 * PAGEMAP_SCAN: finds a process's pages by category, and can write-protect them atomically. Linux 6.7 and later.
 *
 * struct pm_scan_arg (96 bytes, u64 each): size, flags, start, end, walk_end, vec, vec_len, max_pages, category_inverted,
 * category_mask, category_anyof_mask, return_mask. It fills vec with {start, end, categories}.
 */
import { addressOf, check, ioctl } from "./libc.ts";

const PAGEMAP_SCAN = 0xc0606610;
/** Makes a scan fail on memory that is not write-protected asynchronously, where it would find nothing. */
export const CHECK_WPASYNC = 2n;
export const WP_MATCHING_AND_CHECK_WPASYNC = 3n;
export const PAGE_IS_WRITTEN = 2n;
const U32 = 0x1_0000_0000;

/** One kind of PAGEMAP_SCAN, with its argument and the ranges that it finds. */
export class PagemapScan {
  /** The address at which the last run stopped: before its end if the result vector was full. */
  walkedTo = 0;
  readonly #ranges: Uint32Array;
  readonly #rangesMax: number;
  readonly #argument = new BigUint64Array(new ArrayBuffer(96));
  readonly #halves = new Uint32Array(this.#argument.buffer);

  constructor(flags: bigint, categories: bigint, rangesMax: number) {
    this.#rangesMax = rangesMax;
    this.#ranges = new Uint32Array(new ArrayBuffer(rangesMax * 24));
    // SAFETY: the ranges are a field, so they live as long as the address that is kept in the argument.
    const vector = rangesMax === 0 ? 0n : addressOf(this.#ranges);
    this.#argument.set([96n, flags, 0n, 0n, 0n, vector, BigInt(rangesMax), 0n, 0n, categories, 0n, PAGE_IS_WRITTEN]);
  }

  /** Returns how many ranges of pages in [from, to) it found. */
  run(pagemap: number, from: number, to: number): number {
    this.#putAddress(2, from);
    this.#putAddress(3, to);
    this.#putAddress(4, 0);
    // SAFETY: the argument is a struct pm_scan_arg whose vec is #ranges with as many entries as it says; both are fields.
    const count = check(ioctl(pagemap, PAGEMAP_SCAN, this.#argument), "PAGEMAP_SCAN", "use another tracker");
    this.walkedTo = this.#findEnd(count, to);
    if (this.walkedTo <= from) {
      throw new Error("PAGEMAP_SCAN makes no progress, as with pages of 1 GiB: use another tracker");
    }
    return count;
  }

  /**
   * Returns the end of the walk. The kernel collects 512 ranges at a time and reports where that buffer last filled up,
   * even if it then continued to the end. Trusting that address would rescan pages.
   */
  #findEnd(count: number, to: number): number {
    if (count < this.#rangesMax) {
      return to;
    }
    const reported = (this.#halves[8] as number) + (this.#halves[9] as number) * U32;
    return count === 0 ? reported : Math.max(reported, this.end(count - 1));
  }

  start(at: number): number {
    return (this.#ranges[at * 6] as number) + (this.#ranges[at * 6 + 1] as number) * U32;
  }

  end(at: number): number {
    return (this.#ranges[at * 6 + 2] as number) + (this.#ranges[at * 6 + 3] as number) * U32;
  }

  #putAddress(field: number, address: number): void {
    this.#halves[field * 2] = address >>> 0;
    this.#halves[field * 2 + 1] = address / U32;
  }
}
