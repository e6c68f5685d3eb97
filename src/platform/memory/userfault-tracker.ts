/**
 * Tracking by userfaultfd write protection: the kernel clears a page's protection at the first write on its own (WP_ASYNC), and
 * PAGEMAP_SCAN lists the cleared ones and protects them again. Linux 6.7 and later.
 *
 * The userfaultfd was opened by the shim inside of QEMU and belongs to QEMU's memory; a duplicate of it works from here, also
 * for private anonymous blocks. Writes by the guest, by QEMU's devices and by KVM are all seen, since all go through that
 * memory. Looking at all of it costs some 0.7 ms for each GiB, no matter how much was written; where the host allows it, page
 * faults tell which parts can have been written, and only those are looked at (fault-watch.ts). Where it does not, threads
 * share the looking (scan-threads.ts).
 */
import { closeSync, openSync } from "node:fs";
import { availableParallelism } from "node:os";
import { type Log } from "../telemetry/log.ts";
import { type FaultSource } from "./fault-map.ts";
import { FaultWatch, type FaultWatchOptions } from "./fault-watch.ts";
import { check } from "./libc.ts";
import { type PageRuns } from "./page-runs.ts";
import {
  CHECK_WPASYNC,
  PAGE_IS_PRESENT,
  PAGE_IS_WRITTEN,
  PagemapScan,
  WP_MATCHING_AND_CHECK_WPASYNC,
} from "./pagemap-scan.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";
import { RangeScan } from "./range-scan.ts";
import { ScanThreads } from "./scan-threads.ts";
import { type Tracker } from "./tracker.ts";
import { type Steps, takeAtOnce } from "./cooperative-yield.ts";
import { watchMemory } from "./userfaultfd.ts";

/** How much memory one step of the start covers. Protecting it for the first time takes about 15 ms. */
const STEP_BYTES = 2 ** 30;
/** How much memory one step of a scan covers. It takes 3 ms, and 2 µs more for each written page. */
const SCAN_STEP_BYTES = 4 * 2 ** 30;
/** Each thread has a JavaScript heap of its own, so a guest gets only one for each 3 ms that a scan of all its memory takes. */
const BYTES_PER_THREAD = 4 * 2 ** 30;
const THREADS_MAX = 7;

export type UserfaultTrackerOptions = {
  /** Counts page faults in [from, to); rejects where the host does not allow it. Without it all memory is scanned each time. */
  readonly openFaults?: (from: number, to: number) => Promise<FaultSource>;
  readonly log?: Pick<Log, "info" | "error"> | undefined;
  /** QEMU emulates the processors. By default scans assume KVM, which is correct in both cases but slower. */
  readonly isEmulated?: boolean | undefined;
  /**
   * The smallest guest, in bytes, whose faults are counted. Tests and measurements set it, as they set `doubtMs`: how
   * long every scan covers all memory.
   */
  readonly faultsFromBytes?: number;
  readonly doubtMs?: number;
  /** How many threads help if page faults are not counted. The default depends on the sizes of guest and host. */
  readonly threadsCount?: number;
};

export class UserfaultTracker implements Tracker {
  readonly method = "userfaultfd";
  readonly #pid: number;
  readonly #blocks: readonly RamBlock[];
  readonly #options: UserfaultTrackerOptions;
  readonly #userfaultfd: number;
  readonly #pagemap: number;
  readonly #range: RangeScan;
  readonly #protection = new PagemapScan(WP_MATCHING_AND_CHECK_WPASYNC, PAGE_IS_WRITTEN, 0);
  readonly #present = new PagemapScan(CHECK_WPASYNC, PAGE_IS_WRITTEN | PAGE_IS_PRESENT, 512);
  #watch: FaultWatch | undefined;
  #threads: ScanThreads | undefined;
  #isClosed = false;
  /** Whether the last scan finished. An unfinished one has counted faults as seen, so the next must scan all memory. */
  #isComplete = false;

  /** `userfaultfd` is a duplicate of the shim's; it is not closed here. */
  constructor(pid: number, blocks: readonly RamBlock[], userfaultfd: number, options: UserfaultTrackerOptions = {}) {
    this.#pid = pid;
    this.#blocks = blocks;
    this.#options = options;
    this.#userfaultfd = userfaultfd;
    this.#pagemap = openSync(`/proc/${pid}/pagemap`, "r");
    this.#range = new RangeScan(this.#pagemap, options.isEmulated ?? false);
  }

  *start(): Generator<undefined, void> {
    this.#isComplete = false;
    for (const { name, address, bytes } of this.#blocks) {
      check(watchMemory(this.#userfaultfd, address, bytes), `UFFDIO_REGISTER of ${name}`, "use another tracker");
    }
    const { openFaults } = this.#options;
    this.#watch ??= openFaults && this.#openWatch(openFaults);
    void this.opened.then(() => {
      this.#startThreads();
    });
    for (const { address, bytes } of this.#blocks) {
      for (let from = address; from < address + bytes; from += STEP_BYTES) {
        const to = Math.min(from + STEP_BYTES, address + bytes);
        this.#protection.run(this.#pagemap, from, to);
        yield;
      }
    }
  }

  /** Settled when it is known whether page faults tell where to look. */
  get opened(): Promise<void> {
    return this.#watch?.opened ?? Promise.resolve();
  }

  scan(runs: PageRuns): void {
    takeAtOnce(this.#scan(runs, this.#threads));
  }

  scanInSteps(runs: PageRuns): Steps {
    return this.#scan(runs, undefined);
  }

  close(): void {
    this.#isClosed = true;
    this.#watch?.close();
    this.#threads?.close();
    closeSync(this.#pagemap);
  }

  *#scan(runs: PageRuns, threads: ScanThreads | undefined): Steps {
    // The faults are read before the scan: a write in between is found by this scan, or its fault marks it for the
    // next.
    const map = this.#watch?.map;
    const isPartial = map?.take() === true && this.#isComplete;
    this.#isComplete = false;
    if (map !== undefined && isPartial) {
      for (const block of this.#blocks) {
        map.visitNamed(block.address, block.address + block.bytes, (from, to) => {
          this.#range.run(block, from, to, runs);
        });
      }
    } else if (threads === undefined) {
      yield* this.#scanAll(runs);
    } else {
      threads.visitWritten((block, from, to) => {
        this.#range.run(block, from, to, runs);
      });
    }
    this.#isComplete = true;
  }

  *#scanAll(runs: PageRuns): Steps {
    for (const block of this.#blocks) {
      const end = block.address + block.bytes;
      for (let from = block.address; from < end; from += SCAN_STEP_BYTES) {
        this.#range.run(block, from, Math.min(from + SCAN_STEP_BYTES, end), runs);
        yield;
      }
    }
  }

  #startThreads(): void {
    const { log, threadsCount = planThreads(this.#blocks) } = this.#options;
    if (this.#isClosed || threadsCount === 0 || this.#watch?.map !== undefined) {
      return;
    }
    this.#threads ??= new ScanThreads(this.#pid, this.#blocks, threadsCount, (error) => {
      log?.info({ error }, "a thread that helps to scan the guest's memory has ended: checkpoints take longer");
    });
  }

  #openWatch(openSource: FaultWatchOptions["openSource"]): FaultWatch {
    const { faultsFromBytes, doubtMs, log } = this.#options;
    return new FaultWatch({
      blocks: this.#blocks,
      openSource,
      findWritten: (from, to, isExpected) => this.#findWritten(from, to, isExpected),
      log,
      nowMs: () => performance.now(),
      bytesMin: faultsFromBytes,
      doubtMs,
    });
  }

  /** Looks only at present pages: one that the kernel took out of the page table may wrongly count as written. */
  #findWritten(start: number, end: number, isExpected: (address: number) => boolean): number | undefined {
    const present = this.#present;
    if (!this.#isComplete) {
      return undefined;
    }
    for (let from = start; from < end; from = present.walkedTo) {
      const count = present.run(this.#pagemap, from, end);
      for (let at = 0; at < count; at += 1) {
        const unexpected = findUnexpected(present.start(at), present.end(at), isExpected);
        if (unexpected !== undefined) {
          return unexpected;
        }
      }
    }
    return undefined;
  }
}

function planThreads(blocks: readonly RamBlock[]): number {
  const bytes = blocks.reduce((sum, block) => sum + block.bytes, 0);
  return Math.min(THREADS_MAX, availableParallelism() - 1, Math.floor(bytes / BYTES_PER_THREAD));
}

function findUnexpected(from: number, to: number, isExpected: (address: number) => boolean): number | undefined {
  for (let page = from; page < to; page += PAGE_BYTES) {
    if (!isExpected(page)) {
      return page;
    }
  }
  return undefined;
}
