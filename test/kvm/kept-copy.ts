/** A copy of a guest's memory that is kept up to date by scans alone, as a standby's is, and compared with the memory itself. */
import { PageCopy } from "../../src/platform/memory/page-copy.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "../../src/platform/memory/ram-blocks.ts";
import { type UserfaultTracker } from "../../src/platform/memory/userfault-tracker.ts";

const CHUNK_PAGES = 1024;

export class KeptCopy {
  readonly scanMs: number[] = [];
  readonly pagesWritten: number[] = [];
  readonly #tracker: UserfaultTracker;
  readonly #memory: PageCopy;
  readonly #pageCount: number;
  readonly #kept: Buffer;
  readonly #runs = new PageRuns();
  readonly #portion = new PageRuns(1);
  readonly #chunk = Buffer.from(new ArrayBuffer(CHUNK_PAGES * PAGE_BYTES));

  /** The tracker has started, and what the guest wrote before is copied here. */
  constructor(pid: number, blocks: readonly RamBlock[], tracker: UserfaultTracker) {
    this.#tracker = tracker;
    this.#memory = new PageCopy(pid, blocks);
    this.#pageCount = blocks.reduce((sum, block) => sum + block.pageCount, 0);
    this.#kept = Buffer.from(new ArrayBuffer(this.#pageCount * PAGE_BYTES));
    this.#copy(0, this.#pageCount);
  }

  /** The guest stands still. */
  update(): void {
    this.#runs.clear();
    const fromMs = performance.now();
    this.#tracker.scan(this.#runs);
    this.scanMs.push(performance.now() - fromMs);
    this.pagesWritten.push(this.#runs.pageCount);
    for (let run = 0; run < this.#runs.length; run += 1) {
      this.#copy(this.#runs.start(run), this.#runs.count(run));
    }
  }

  /** Pages that differ from the guest's, which stands still. */
  countStale(): number {
    let stale = 0;
    for (let page = 0; page < this.#pageCount; page += CHUNK_PAGES) {
      const bytes = this.#read(page, Math.min(CHUNK_PAGES, this.#pageCount - page));
      const keptAt = page * PAGE_BYTES;
      if (this.#chunk.compare(this.#kept, keptAt, keptAt + bytes, 0, bytes) !== 0) {
        for (let at = 0; at < bytes; at += PAGE_BYTES) {
          const from = keptAt + at;
          stale += Math.abs(this.#chunk.compare(this.#kept, from, from + PAGE_BYTES, at, at + PAGE_BYTES));
        }
      }
    }
    return stale;
  }

  #copy(first: number, count: number): void {
    for (let page = first; page < first + count; page += CHUNK_PAGES) {
      const bytes = this.#read(page, Math.min(CHUNK_PAGES, first + count - page));
      this.#chunk.copy(this.#kept, page * PAGE_BYTES, 0, bytes);
    }
  }

  #read(page: number, count: number): number {
    this.#portion.clear();
    this.#portion.add(page, count);
    return this.#memory.read(this.#portion, this.#chunk);
  }
}
