/**
 * Delta encoding of the epochs that the engine copies itself. platform/memory/shim/page-deltas.c has the cache and the loops.
 *
 * The cache has what the stream carried last, acknowledged or not, which is right because the standby applies the stream in order
 * and a new session begins with an empty table.
 */
import { assert } from "../../../lib/assert.ts";
import { countBits } from "../../../lib/bits.ts";
import { planCachePages } from "../../core/delta-cache-size.ts";
import { WIRE_BLOCK_BYTES } from "../../core/frames.ts";
import {
  clearCacheNatively,
  compareBlocksNatively,
  sortPagesNatively,
} from "../../../platform/memory/engine-routines.ts";
import type { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_TABLE_BYTES, type PageTable, TABLE_PAGES, viewPageTable } from "../../../platform/memory/page-table.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";

const STATE_MASK_BLOCKS = 32;
/** Enough for a `struct cache_index`. */
const INDEX_BYTES = 256 * 1024;

/** Deltas of one epoch in memory that is used again; see `pageDeltas` in replication/core/frames.ts. */
export class DeltaBuffer {
  pages = new Uint32Array(512);
  masks = new Uint32Array(1024);
  data = Buffer.allocUnsafeSlow(1024 * 1024);
  pageCount = 0;
  blockCount = 0;

  clear(pageCountMax: number): void {
    this.pageCount = 0;
    this.blockCount = 0;
    if (this.pages.length < pageCountMax) {
      this.pages = new Uint32Array(2 * pageCountMax);
      this.masks = new Uint32Array(4 * pageCountMax);
    }
  }

  /** Untouched memory costs no RAM, but large allocations cause a full garbage collection. */
  reserve(bytes: number): void {
    if (this.data.length < bytes) {
      this.data = Buffer.allocUnsafeSlow(Math.max(bytes, 2 * this.data.length));
    }
  }

  /** Lists a page, unless none of its blocks has changed. */
  add(page: number, lowMask: number, highMask: number): void {
    if (lowMask !== 0 || highMask !== 0) {
      this.pages[this.pageCount] = page;
      this.masks[2 * this.pageCount] = lowMask;
      this.masks[2 * this.pageCount + 1] = highMask;
      this.pageCount += 1;
      this.blockCount += countBits(lowMask) + countBits(highMask);
    }
  }
}

/** `runs` has all pages, including those that did not change. */
type SortedPages = { readonly runs?: PageRuns; readonly full: PageRuns; readonly deltas: DeltaBuffer };

/** Fills the lists from the first `count` entries of the encoder's table. Throws unless their pages ascend. */
export function listSortedPages(
  { pages, masks, isFull }: PageTable,
  count: number,
  { runs, full, deltas }: SortedPages,
): void {
  runs?.clear();
  full.clear();
  deltas.clear(count);
  for (let at = 0, previous = -1; at < count; at += 1) {
    const page = pages[at] as number;
    if (page <= previous) {
      throw new RangeError(`the shim lists page ${page} after page ${previous}`);
    }
    previous = page;
    runs?.add(page, 1);
    if (isFull[at] === 0) {
      deltas.add(page, masks[2 * at] as number, masks[2 * at + 1] as number);
    } else {
      full.add(page, 1);
    }
  }
}

export class SentPages {
  readonly #index = Buffer.allocUnsafeSlow(INDEX_BYTES);
  readonly #table = viewPageTable(new ArrayBuffer(PAGE_TABLE_BYTES), 0);
  readonly #cachePages: number;
  #cache: Buffer | undefined;

  constructor(guestPageCount: number) {
    this.#cachePages = planCachePages(guestPageCount);
  }

  /**
   * Sorts the pages of an epoch: deltas of those that are known go into `deltas`, the others are listed in `full`, their
   * bytes moved together at the beginning of `pages`. Pages that did not change are in neither.
   */
  sort(runs: PageRuns, pages: Buffer, deltas: DeltaBuffer, full: PageRuns): void {
    const { pageCount } = runs;
    assert(
      pageCount <= TABLE_PAGES && pageCount * PAGE_BYTES <= pages.length,
      "the table and the buffer have all pages",
    );
    for (let run = 0, at = 0; run < runs.length; run += 1) {
      for (let page = runs.start(run), end = page + runs.count(run); page < end; page += 1, at += 1) {
        this.#table.pages[at] = page;
      }
    }
    if (this.#cache === undefined) {
      this.#cache = Buffer.allocUnsafeSlow(this.#cachePages * PAGE_BYTES);
      // SAFETY: the buffer is large enough for the index.
      clearCacheNatively(this.#index, this.#cachePages);
    }
    deltas.reserve(Math.min(pageCount, this.#cachePages) * PAGE_BYTES);
    // SAFETY: the table begins with its page numbers. It and `pages` can hold all pages, and `deltas` the cached ones.
    sortPagesNatively(this.#index, this.#cache, this.#table.pages, pageCount, pages, deltas.data);
    listSortedPages(this.#table, pageCount, { full, deltas });
  }

  /** Drops the cache, because some pages bypass it and deltas against their cached content would be wrong. */
  forget(): void {
    this.#cache = undefined;
  }
}

/** Finds what has changed in the device state, most of which is as it was an epoch ago. */
export class SentState {
  #sent = Buffer.alloc(0);
  #bytes = 0;
  masks = new Uint32Array(0);
  readonly changes = new DeltaBuffer();

  /** Call when a state has been sent in another way. */
  forget(): void {
    this.#bytes = 0;
  }

  /**
   * Compares an epoch's device state with the previous one. If it returns true, `masks` and `changes` hold the
   * difference; if false, the length has changed and the state must be sent in full. The buffer must extend to a block
   * boundary.
   */
  compare(state: Buffer, stateBytes: number): boolean {
    const blocks = Math.ceil(stateBytes / WIRE_BLOCK_BYTES);
    const paddedBytes = blocks * WIRE_BLOCK_BYTES;
    assert(paddedBytes <= state.length, "the state's buffer extends to a block boundary");
    state.fill(0, stateBytes, paddedBytes);
    if (this.#bytes !== stateBytes) {
      this.#bytes = stateBytes;
      this.#sent = Buffer.from(state.subarray(0, paddedBytes));
      this.masks = new Uint32Array(Math.ceil(blocks / STATE_MASK_BLOCKS));
      return false;
    }
    this.changes.reserve(paddedBytes);
    // SAFETY: both states, the masks and the changes are large enough for `blocks`.
    this.changes.blockCount = compareBlocksNatively(state, this.#sent, blocks, this.masks, this.changes.data);
    return true;
  }
}
