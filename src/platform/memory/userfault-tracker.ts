/**
 * Tracking by userfaultfd write protection, the fallback for a QEMU without the dirty log. The kernel clears a page's protection at
 * the first write on its own (WP_ASYNC), and PAGEMAP_SCAN lists the cleared ones and protects them again. Linux 6.7 and later.
 *
 * The userfaultfd was opened by the shim inside of QEMU and belongs to QEMU's memory; a duplicate of it works from here, also
 * for private anonymous blocks. Writes by the guest, by QEMU's devices and by KVM are all seen, since all go through that
 * memory. A scan costs about 0.7 ms for each GiB, no matter how much was written.
 */
import { closeSync, openSync } from "node:fs";
import { type Steps, runStepsSync } from "./cooperative-yield.ts";
import { check } from "./libc.ts";
import type { PageRuns } from "./page-runs.ts";
import { PAGE_IS_WRITTEN, PagemapScan, WP_MATCHING_AND_CHECK_WPASYNC } from "./pagemap-scan.ts";
import type { RamBlock } from "./ram-blocks.ts";
import { RangeScan } from "./range-scan.ts";
import type { Tracker } from "./tracker.ts";
import { registerUserfaultRange } from "./userfaultfd.ts";

/** Bytes per startup step. Protecting it for the first time takes about 15 ms. */
const STEP_BYTES = 2 ** 30;
/** Bytes per scan step. It takes 3 ms, and 2 µs more for each written page. */
const SCAN_STEP_BYTES = 4 * 2 ** 30;

export class UserfaultTracker implements Tracker {
  readonly method = "userfaultfd";
  readonly #blocks: readonly RamBlock[];
  readonly #userfaultfd: number;
  readonly #pagemap: number;
  readonly #range: RangeScan;
  readonly #protection = new PagemapScan(WP_MATCHING_AND_CHECK_WPASYNC, PAGE_IS_WRITTEN, 0);

  /** `userfaultfd` is a duplicate of the shim's; it is not closed here. */
  constructor(pid: number, blocks: readonly RamBlock[], userfaultfd: number, isEmulated: boolean) {
    this.#blocks = blocks;
    this.#userfaultfd = userfaultfd;
    this.#pagemap = openSync(`/proc/${pid}/pagemap`, "r");
    this.#range = new RangeScan(this.#pagemap, isEmulated);
  }

  *start(): Steps {
    for (const { name, address, bytes } of this.#blocks) {
      check(
        registerUserfaultRange(this.#userfaultfd, address, bytes),
        `UFFDIO_REGISTER of ${name}`,
        "use another tracker",
      );
    }
    for (const { address, bytes } of this.#blocks) {
      for (let from = address; from < address + bytes; from += STEP_BYTES) {
        const to = Math.min(from + STEP_BYTES, address + bytes);
        this.#protection.run(this.#pagemap, from, to);
        yield;
      }
    }
  }

  scan(runs: PageRuns): void {
    runStepsSync(this.scanInSteps(runs));
  }

  *scanInSteps(runs: PageRuns): Steps {
    for (const block of this.#blocks) {
      const end = block.address + block.bytes;
      for (let from = block.address; from < end; from += SCAN_STEP_BYTES) {
        this.#range.run(block, from, Math.min(from + SCAN_STEP_BYTES, end), runs);
        yield;
      }
    }
  }

  close(): void {
    closeSync(this.#pagemap);
  }
}
