/**
 * Finds the dirty pages in a range of guest memory and write-protects them again.
 *
 * Under emulation, one system call does both. Under KVM that call invalidates the whole range, so after each checkpoint
 * the first access to every page would cause a VM exit. So with KVM the scan finds the pages first, and then protects a
 * few per call.
 */
import type { PageRuns } from "./page-runs.ts";
import { CHECK_WPASYNC, PAGE_IS_WRITTEN, PagemapScan, WP_MATCHING_AND_CHECK_WPASYNC } from "./pagemap-scan.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";

/**
 * Dirty pages at most this far apart are protected in one call, because a call costs about as much as invalidating the
 * pages between them.
 */
const GAP_BYTES = 8 * PAGE_BYTES;

export class RangeScan {
  readonly #pagemap: number;
  readonly #isEmulated: boolean;
  readonly #written = new PagemapScan(CHECK_WPASYNC, PAGE_IS_WRITTEN, 8192);
  readonly #protected: PagemapScan;

  /** `pagemap` is a descriptor of QEMU's /proc/PID/pagemap; it is not closed here. */
  constructor(pagemap: number, isEmulated: boolean) {
    this.#pagemap = pagemap;
    this.#isEmulated = isEmulated;
    // The kernel allocates a range buffer for each call, so frequent small calls use a small one.
    this.#protected = new PagemapScan(WP_MATCHING_AND_CHECK_WPASYNC, PAGE_IS_WRITTEN, isEmulated ? 512 : 64);
  }

  /** Adds the written pages at the addresses [start, end) of `block` to `runs`. */
  run(block: RamBlock, start: number, end: number, runs: PageRuns): void {
    if (this.#isEmulated) {
      this.#protect(block, start, end, runs);
      return;
    }
    const written = this.#written;
    for (let from = start; from < end; from = written.walkedTo) {
      const count = written.run(this.#pagemap, from, end);
      for (let first = 0, last = 0; last < count; last += 1) {
        if (last + 1 === count || written.start(last + 1) - written.end(last) > GAP_BYTES) {
          this.#protect(block, written.start(first), written.end(last), runs);
          first = last + 1;
        }
      }
    }
  }

  /**
   * Reports the pages that this call finds, not those listed before: it finds and protects a page in one step, so no
   * write falls in between.
   */
  #protect({ address, firstPage }: RamBlock, start: number, end: number, runs: PageRuns): void {
    const found = this.#protected;
    for (let from = start; from < end; from = found.walkedTo) {
      const count = found.run(this.#pagemap, from, end);
      for (let at = 0; at < count; at += 1) {
        const first = found.start(at);
        runs.add(firstPage + (first - address) / PAGE_BYTES, (found.end(at) - first) / PAGE_BYTES);
      }
    }
  }
}
