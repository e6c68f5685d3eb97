/**
 * Bulk access to guest memory for the initial sync, in which most pages are untouched on both replicas.
 *
 * Untouched memory stays unallocated. The primary reads it as zeros through the backing file, because a read of QEMU's
 * address space would allocate it. The standby writes zeros only where there may be data.
 */
import { readSync } from "node:fs";
import type { Backing, BackingFile } from "./backing-file.ts";
import type { PageCopy } from "./page-copy.ts";
import type { PageFill } from "./page-fill.ts";
import { PageRuns } from "./page-runs.ts";
import { listMapped } from "./populated-pages.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";
import { punchHole, findData } from "./sparse-file.ts";
import type { Steps } from "./cooperative-yield.ts";

/** The minimum run length for punching a hole instead of writing zeros. */
const HOLE_PAGES_MIN = 16;
/** The most pages that one hole covers. Freeing a page takes 0.1 to 0.2 µs. */
const HOLE_PAGES_MAX = 65_536;
/** A unit of work takes 1 to 2 µs: zeroing one page, checking one run, or freeing 8 pages. */
const WORK_PER_STEP = 8192;
const ZERO_PAGES = 64;
const ZEROS = Buffer.alloc(ZERO_PAGES * PAGE_BYTES);
/** A run of fewer pages is faster to write than to fill through the userfaultfd. */
const FILL_PAGES_MIN = 4;

/** A part of a run that lies in one block. */
type Segment = { readonly block: RamBlock; readonly backing: Backing; readonly page: number; readonly count: number };

export type BulkCopyOptions = {
  readonly pid: number;
  readonly blocks: readonly RamBlock[];
  readonly copy: PageCopy;
  readonly backing: (index: number) => Backing;
  /** Undefined where QEMU has no userfaultfd. */
  readonly fill: PageFill | undefined;
};

export class BulkCopy {
  readonly #options: BulkCopyOptions;
  readonly #pending = new PageRuns(64);
  readonly #run = new PageRuns(1);
  #work = 0;

  constructor(options: BulkCopyOptions) {
    this.#options = options;
  }

  /** Reads the pages of `runs`, one after another, into `target`. Returns the bytes read. */
  read(runs: PageRuns, target: Uint8Array): number {
    let at = 0;
    for (const { block, backing, page, count } of this.#listSegments(runs)) {
      const part = target.subarray(at, at + count * PAGE_BYTES);
      if (backing.tag === "shared") {
        readFile(backing.file, (page - block.firstPage) * PAGE_BYTES, part);
      } else {
        this.#options.copy.read(this.#singleRun(page, count), part);
      }
      at += part.length;
    }
    return at;
  }

  /** Writes `source` into the pages of `runs`. */
  write(runs: PageRuns, source: Uint8Array): void {
    const { copy, fill } = this.#options;
    this.#pending.clear();
    let pendingFrom = 0;
    let at = 0;
    for (const { block, page, count } of this.#listSegments(runs)) {
      const bytes = count * PAGE_BYTES;
      const filled =
        fill === undefined || count < FILL_PAGES_MIN
          ? 0
          : fill.fill(block, (page - block.firstPage) * PAGE_BYTES, source.subarray(at, at + bytes));
      if (filled > 0) {
        copy.write(this.#pending, source, pendingFrom);
        this.#pending.clear();
        pendingFrom = at + filled;
      }
      this.#pending.add(page + filled / PAGE_BYTES, (bytes - filled) / PAGE_BYTES);
      at += bytes;
    }
    copy.write(this.#pending, source, pendingFrom);
  }

  /** Zeroes the pages of `runs`, and frees the memory of long runs. */
  *zero(runs: PageRuns): Steps {
    this.#work = 0;
    for (const segment of this.#listSegments(runs)) {
      this.#work += 1;
      if (segment.backing.tag === "shared") {
        yield* this.#zeroShared(segment, segment.backing.file);
      } else {
        yield* this.#zeroPrivate(segment);
      }
      if (this.#shouldYield()) {
        yield;
      }
    }
  }

  *#zeroShared({ block, page, count }: Segment, { fd, offset }: BackingFile): Steps {
    const start = offset - block.firstPage * PAGE_BYTES;
    const end = page + count;
    for (let at = page; at < end;) {
      const data = findData(fd, start + at * PAGE_BYTES, start + end * PAGE_BYTES);
      if (data === undefined) {
        return;
      }
      at = Math.floor((data - start) / PAGE_BYTES);
      const pages = Math.min(end - at, HOLE_PAGES_MAX);
      if (pages >= HOLE_PAGES_MIN && tryPunchHole(fd, start + at * PAGE_BYTES, pages * PAGE_BYTES)) {
        this.#work += pages / 8;
      } else {
        yield* this.#writeZeros(at, pages);
      }
      at += pages;
      if (this.#shouldYield()) {
        yield;
      }
    }
  }

  *#zeroPrivate({ block, backing, page, count }: Segment): Steps {
    if (backing.tag !== "anonymous" || count < HOLE_PAGES_MIN) {
      yield* this.#writeZeros(page, count);
      return;
    }
    const address = block.address + (page - block.firstPage) * PAGE_BYTES;
    const part = { name: block.name, address, bytes: count * PAGE_BYTES, firstPage: page, pageCount: count };
    const touched = new PageRuns();
    yield* listMapped(this.#options.pid, part, touched);
    for (let run = 0; run < touched.length; run++) {
      yield* this.#writeZeros(touched.start(run), touched.count(run));
    }
  }

  *#writeZeros(page: number, count: number): Steps {
    for (let at = page; at < page + count; at += ZERO_PAGES) {
      const pages = Math.min(ZERO_PAGES, page + count - at);
      this.#options.copy.write(this.#singleRun(at, pages), ZEROS);
      this.#work += pages;
      if (this.#shouldYield()) {
        yield;
      }
    }
  }

  #shouldYield(): boolean {
    if (this.#work < WORK_PER_STEP) {
      return false;
    }
    this.#work = 0;
    return true;
  }

  #singleRun(page: number, count: number): PageRuns {
    this.#run.clear();
    this.#run.add(page, count);
    return this.#run;
  }

  *#listSegments(runs: PageRuns): Generator<Segment, void> {
    const { blocks, backing } = this.#options;
    let index = 0;
    for (let run = 0; run < runs.length; run++) {
      const end = runs.start(run) + runs.count(run);
      for (let page = runs.start(run); page < end;) {
        let block = blocks[index];
        while (block !== undefined && page >= block.firstPage + block.pageCount) {
          index += 1;
          block = blocks[index];
        }
        if (block === undefined) {
          throw new RangeError(`page ${page} is outside of the guest`);
        }
        const count = Math.min(end, block.firstPage + block.pageCount) - page;
        yield { block, backing: backing(index), page, count };
        page += count;
      }
    }
  }
}

/** Reads from a shared block at offset `from`. */
function readFile({ fd, offset }: BackingFile, from: number, target: Uint8Array): void {
  for (let done = 0; done < target.length;) {
    const bytes = readSync(fd, target, done, target.length - done, offset + from + done);
    if (bytes === 0) {
      throw new RangeError(`the VM memory's backing file ends at ${offset + from + done}`);
    }
    done += bytes;
  }
}

/** Returns false on failure, for example for part of a huge page. */
function tryPunchHole(fd: number, offset: number, length: number): boolean {
  try {
    punchHole(fd, offset, length);
    return true;
  } catch {
    return false;
  }
}
