/**
 * Which parts of a guest's memory can have been written since the last scan, told by page faults.
 *
 * Under write protection the first write to a page is a page fault, whoever writes. A {@link FaultSource} counts faults by
 * regions of 2 MiB, once before the kernel lifts the protection (begun) and once after it (ended). A region whose counters stand
 * where the last scan found them, and equal to each other, holds no page that was written: the scan passes it over, and costs
 * what was written, not what there is. While a fault is under way its region is in every scan.
 *
 * Maintained invariant: a page that was written since the last scan lies in a region that the next {@link FaultMap.take} names,
 * or take() says that everything has to be scanned. It says so up to and including the first call that comes DOUBT_MS
 * after the counting began, because a fault that was under way at that moment was never counted. A fault that the
 * source lost makes the map useless for good, and its owner opens another.
 */
export const REGION_BYTES = 2 ** 21;
/** How long a new map is not trusted. It is longer than any page fault, which can take a second if the host swaps. */
export const DOUBT_MS = 10_000;

export interface FaultSource {
  /** Where region 0 begins: a multiple of REGION_BYTES. */
  readonly address: number;
  /** Two counters for each region: the faults begun, then the faults ended. The kernel may write them at any time. */
  readonly counters: Uint32Array;
  /** Faults that were not counted, since the source was opened. */
  readLostCount(): bigint;
  close(): void;
}

export class FaultMap {
  /** Regions that the last take() named, in ascending order; `namedCount` of them. */
  readonly named: Uint32Array;
  namedCount = 0;
  readonly #source: FaultSource;
  /** The counters as the last take() found them, recorded as if every fault that had begun had also ended. */
  readonly #seen: Uint32Array;
  /**
   * Reads both counters of a region as one value, which is twice as fast. The values mean nothing as numbers and are
   * only compared: equal values come from equal bits.
   */
  readonly #pairs: Float64Array;
  readonly #seenPairs: Float64Array;
  readonly #nowMs: () => number;
  readonly #trustedFromMs: number;
  #isTrusted = false;
  #isBroken = false;

  constructor(source: FaultSource, nowMs: () => number, doubtMs = DOUBT_MS) {
    this.#source = source;
    const { buffer, byteOffset, length } = source.counters;
    this.#pairs = new Float64Array(buffer, byteOffset, length / 2);
    this.#seen = new Uint32Array(length);
    this.#seenPairs = new Float64Array(this.#seen.buffer);
    this.named = new Uint32Array(source.counters.length / 2);
    this.#nowMs = nowMs;
    this.#trustedFromMs = nowMs() + doubtMs;
  }

  /** A fault was lost: only another map can help. */
  get isBroken(): boolean {
    return this.#isBroken;
  }

  /** Whether regions may be passed over. */
  get isTrusted(): boolean {
    return this.#isTrusted && !this.#isBroken;
  }

  /**
   * Names the regions to scan and counts their faults as seen; the scan has to follow, not to precede. False: all of the memory
   * has to be scanned.
   */
  take(): boolean {
    // This is read first: a fault that is lost later belongs to a write made after the scan began.
    this.#isBroken ||= this.#source.readLostCount() !== 0n;
    const pairs = this.#pairs;
    const seenPairs = this.#seenPairs;
    const length = pairs.length;
    this.namedCount = 0;
    for (let region = 0; region < length; region += 1) {
      if (pairs[region] !== seenPairs[region]) {
        this.#name(region);
      }
    }
    const isPartial = this.isTrusted;
    this.#isTrusted ||= this.#nowMs() >= this.#trustedFromMs;
    return isPartial;
  }

  /**
   * Calls `visit` with each stretch of [from, to) that lies in named regions. Regions with up to GAP_REGIONS others between them
   * make one stretch: a system call costs as much as looking at those.
   */
  visitNamed(from: number, to: number, visit: (from: number, to: number) => void): void {
    const { address } = this.#source;
    const first = Math.floor((from - address) / REGION_BYTES);
    const end = Math.ceil((to - address) / REGION_BYTES);
    let start = -1;
    let behind = -1;
    for (let at = this.#findNamed(first); at < this.namedCount; at += 1) {
      const region = this.named[at] as number;
      if (region >= end) {
        break;
      }
      if (start >= 0 && region - behind > GAP_REGIONS) {
        visit(Math.max(from, address + start * REGION_BYTES), address + behind * REGION_BYTES);
        start = -1;
      }
      start = start < 0 ? region : start;
      behind = region + 1;
    }
    if (start >= 0) {
      visit(Math.max(from, address + start * REGION_BYTES), Math.min(to, address + behind * REGION_BYTES));
    }
  }

  /**
   * Whether the next take() will name the region of the page at `address`, which was found written outside of a scan.
   * Call it after looking at the page: false then means that the map misses writes.
   */
  isExpected(address: number): boolean {
    const region = Math.floor((address - this.#source.address) / REGION_BYTES);
    return this.#pairs[region] !== this.#seenPairs[region];
  }

  close(): void {
    this.#source.close();
  }

  #name(region: number): void {
    const ended = this.#source.counters[2 * region + 1] as number;
    this.#seen[2 * region] = ended;
    this.#seen[2 * region + 1] = ended;
    this.named[this.namedCount] = region;
    this.namedCount += 1;
  }

  /** The first named region at or behind `region`. */
  #findNamed(region: number): number {
    let low = 0;
    let high = this.namedCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.named[middle] as number) < region) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return low;
  }
}

const GAP_REGIONS = 1;
