/**
 * Dirty page tracker that compares all memory with a shadow copy. It works everywhere, but doubles memory use and takes
 * about 1 ms per MiB and scan. A last resort for small VMs: one of 64 GiB would pause for a minute at each checkpoint.
 */
import { Failure } from "../../lib/failure.ts";
import { PageCopy } from "./page-copy.ts";
import { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";
import type { Tracker } from "./tracker.ts";

export class ComparisonFailure extends Failure<{
  readonly code: "GuestTooLarge";
  readonly bytes: number;
  readonly limitBytes: number;
}> {}

/** The largest guest that is tracked this way. A scan of this much memory takes a second. */
const GUEST_BYTES_MAX = 2 ** 30;
const CHUNK_PAGES = 256;
/** Pages copied per startup step. */
const STEP_PAGES = 4 * CHUNK_PAGES;

export class ComparisonTracker implements Tracker {
  readonly method = "comparison";
  readonly #copy: PageCopy;
  readonly #pageCount: number;
  readonly #shadow: Buffer;
  readonly #chunk = Buffer.from(new ArrayBuffer(CHUNK_PAGES * PAGE_BYTES));
  readonly #chunkRun = new PageRuns(1);

  constructor(pid: number, blocks: readonly RamBlock[]) {
    this.#pageCount = blocks.reduce((sum, block) => sum + block.pageCount, 0);
    const bytes = this.#pageCount * PAGE_BYTES;
    if (bytes > GUEST_BYTES_MAX) {
      throw new ComparisonFailure(
        { code: "GuestTooLarge", bytes, limitBytes: GUEST_BYTES_MAX },
        `a VM with ${Math.ceil(bytes / 2 ** 20)} MiB of memory would be paused for seconds at each checkpoint, the limit is ${GUEST_BYTES_MAX / 2 ** 20} MiB`,
      );
    }
    this.#copy = new PageCopy(pid, blocks);
    this.#shadow = Buffer.from(new ArrayBuffer(this.#pageCount * PAGE_BYTES));
  }

  *start(): Generator<undefined, void> {
    for (let first = 0; first < this.#pageCount; first += STEP_PAGES) {
      this.#compare(undefined, first, Math.min(first + STEP_PAGES, this.#pageCount));
      yield;
    }
  }

  scan(runs: PageRuns): void {
    this.#compare(runs, 0, this.#pageCount);
  }

  readonly read = (runs: PageRuns, target: Uint8Array, offset: number): number => {
    let at = offset;
    for (let run = 0; run < runs.length; run++) {
      const from = runs.start(run) * PAGE_BYTES;
      const bytes = runs.count(run) * PAGE_BYTES;
      target.set(this.#shadow.subarray(from, from + bytes), at);
      at += bytes;
    }
    return at - offset;
  };

  close(): void {
    // Nothing but memory is held.
  }

  #compare(runs: PageRuns | undefined, from: number, end: number): void {
    for (let first = from; first < end; first += CHUNK_PAGES) {
      const count = Math.min(CHUNK_PAGES, end - first);
      this.#chunkRun.clear();
      this.#chunkRun.add(first, count);
      this.#copy.read(this.#chunkRun, this.#chunk);
      for (let page = 0; page < count; page++) {
        this.#comparePage(page * PAGE_BYTES, (first + page) * PAGE_BYTES, runs);
      }
    }
  }

  #comparePage(at: number, shadowOffset: number, runs: PageRuns | undefined): void {
    if (this.#chunk.compare(this.#shadow, shadowOffset, shadowOffset + PAGE_BYTES, at, at + PAGE_BYTES) !== 0) {
      this.#chunk.copy(this.#shadow, shadowOffset, at, at + PAGE_BYTES);
      runs?.add(shadowOffset / PAGE_BYTES, 1);
    }
  }
}
