/**
 * Copies pages out of and into the QEMU process, using its virtual addresses.
 *
 * process_vm_readv and process_vm_writev take up to 1024 ranges of the other process a call, so an ordinary epoch is one system
 * call. Pages that a mapping has (mapped-pages.ts) are copied through that instead. shim/page-copy.c has the loops.
 */
import { assert } from "../../lib/assert.ts";
import { countSetBits } from "../../lib/bits.ts";
import { Failure } from "../../lib/failure.ts";
import { copyPagesNatively, writeBlocksNatively } from "./engine-routines.ts";
import { systemCallFailure } from "./libc.ts";
import { type MappedPages, NO_MAPPED_PAGES } from "./mapped-pages.ts";
import type { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";

export class PageCopyFailure extends Failure<{
  readonly code: "GuestMemoryGone";
  readonly copiedBytes: number;
  readonly wantedBytes: number;
}> {}

type SystemCall = "process_vm_readv" | "process_vm_writev";

const BLOCK_BYTES = 64;
const RESULT = { copied: 0, outsideGuest: 1, callFailed: 2 } as const;
const REMEDY = "the engine needs root or CAP_SYS_PTRACE, and QEMU must be running";

export class PageCopy {
  /** A `struct guest`, which begins with the details of the last failure. */
  readonly #guest: BigUint64Array;
  readonly #mapped: MappedPages | undefined;

  constructor(pid: number, blocks: readonly RamBlock[], mapped?: MappedPages) {
    const table = blocks.flatMap(({ firstPage, pageCount, address }) => [firstPage, pageCount, address]);
    this.#guest = BigUint64Array.from([0, 0, 0, pid, blocks.length, ...table], BigInt);
    this.#mapped = mapped;
  }

  /** Reads the pages of `runs`, one after another, into `target` from `offset` on. Returns the bytes read. */
  read(runs: PageRuns, target: Uint8Array, offset = 0): number {
    this.#copy(runs, target.subarray(offset), "process_vm_readv");
    return runs.pageCount * PAGE_BYTES;
  }

  /** Writes `source` from `offset` on into the pages of `runs`. */
  write(runs: PageRuns, source: Uint8Array, offset = 0): void {
    this.#copy(runs, source.subarray(offset), "process_vm_writev");
  }

  /**
   * Writes 64-byte blocks: those of `pages[i]` whose bits are set in `masks[2 * i]` (the lower 32) and `masks[2 * i + 1]`, from
   * `source` in that order.
   */
  writeBlocks(pages: Uint32Array, masks: Uint32Array, source: Uint8Array): void {
    if (masks.length !== 2 * pages.length || countSetBits(masks) * BLOCK_BYTES !== source.length) {
      throw new RangeError(`the masks do not name ${source.length} bytes`);
    }
    const mapped = this.#mapped?.use(pages.length) ?? NO_MAPPED_PAGES;
    // SAFETY: each page has two masks, and each of their bits a block of `source`, as checked above.
    this.#check(writeBlocksNatively(this.#guest, mapped, pages, masks, pages.length, source), "process_vm_writev");
  }

  #copy({ starts, counts, length, pageCount }: PageRuns, data: Uint8Array, call: SystemCall): void {
    if (pageCount * PAGE_BYTES > data.length) {
      throw new RangeError(`${pageCount} pages do not fit into ${data.length} bytes`);
    }
    assert(length <= starts.length, "the runs lie in their table");
    const mapped = this.#mapped?.use(pageCount) ?? NO_MAPPED_PAGES;
    const isWrite = Number(call === "process_vm_writev");
    // SAFETY: the runs add up to `pageCount`, and `data` has as many pages, as checked above.
    this.#check(copyPagesNatively(this.#guest, mapped, isWrite, starts, counts, length, data), call);
  }

  #check(result: number, call: SystemCall): void {
    if (result === RESULT.copied) {
      return;
    }
    if (result === RESULT.callFailed) {
      throw systemCallFailure(call, REMEDY);
    }
    const [outsidePage = 0, copiedBytes = 0, wantedBytes = 0] = Array.from(this.#guest, Number);
    if (result === RESULT.outsideGuest) {
      throw new RangeError(`page ${outsidePage} is outside of the guest`);
    }
    throw new PageCopyFailure(
      { code: "GuestMemoryGone", copiedBytes, wantedBytes },
      `only ${copiedBytes} of ${wantedBytes} bytes of guest memory could be copied: a RAM block was unmapped; restart the engine`,
    );
  }
}
