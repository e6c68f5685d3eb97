/**
 * Copies pages out of and into the QEMU process, using its virtual addresses.
 *
 * process_vm_readv and process_vm_writev take up to 1024 ranges of the other process a call, so an ordinary epoch is one system
 * call. Pages that a mapping has (mapped-pages.ts) are copied through that instead.
 */
import { countBits, countSetBits, countTrailingZeros } from "../../lib/bits.ts";
import { Failure } from "../../lib/failure.ts";
import { addressOf, processVmReadv, processVmWritev, systemCallFailure } from "./libc.ts";
import type { MappedPages } from "./mapped-pages.ts";
import type { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";

export class PageCopyFailure extends Failure<{
  readonly code: "GuestMemoryGone";
  readonly copiedBytes: number;
  readonly wantedBytes: number;
}> {}

type SystemCall = typeof processVmReadv;

const BLOCK_BYTES = 64;
const RANGES_MAX = 1024; // IOV_MAX
/** A page needs the most ranges when every other one of its blocks is written. */
const RANGES_PER_PAGE_MAX = 32;
/** A longer run is copied as fast by a system call. */
const MAPPED_RUN_PAGES_MAX = 32;
const CALL_BYTES_MAX = 1 << 30; // The kernel stops a little below 2 GiB.
const REMEDY = "the engine needs root or CAP_SYS_PTRACE, and QEMU must be running";

export class PageCopy {
  readonly #pid: number;
  readonly #blocks: readonly RamBlock[];
  readonly #remote = new Uint32Array(new ArrayBuffer(RANGES_MAX * 16));
  readonly #local = new Uint32Array(new ArrayBuffer(RANGES_MAX * 16));
  readonly #mapped: MappedPages | undefined;
  #ranges = 0;
  #localRanges = 0;
  /** The addresses that follow the last ranges. */
  #localEnd = 0;
  #remoteEnd = 0;
  #bytes = 0;

  constructor(pid: number, blocks: readonly RamBlock[], mapped?: MappedPages) {
    this.#pid = pid;
    this.#blocks = blocks;
    this.#mapped = mapped;
  }

  /** Reads the pages of `runs`, one after another, into `target` from `offset` on. Returns the bytes read. */
  read(runs: PageRuns, target: Uint8Array, offset = 0): number {
    return this.#copy(runs, target, offset, processVmReadv);
  }

  /** Writes `source` from `offset` on into the pages of `runs`. */
  write(runs: PageRuns, source: Uint8Array, offset = 0): void {
    this.#copy(runs, source, offset, processVmWritev);
  }

  /**
   * Writes 64-byte blocks: those of `pages[i]` whose bits are set in `masks[2 * i]` (the lower 32) and `masks[2 * i + 1]`, from
   * `source` in that order. Neighbouring blocks are one range.
   */
  writeBlocks(pages: Uint32Array, masks: Uint32Array, source: Uint8Array): void {
    if (countSetBits(masks) * BLOCK_BYTES !== source.length) {
      throw new RangeError(`the masks do not name ${source.length} bytes`);
    }
    this.#clear();
    this.#mapped?.recordUse(pages.length);
    // SAFETY: as in #copy; the ranges sum up to the bytes of `source`, checked above.
    const base = Number(addressOf(source));
    const view = new DataView(source.buffer, source.byteOffset, source.length);
    let block = 0;
    for (let index = 0, at = 0; index < pages.length; index++) {
      const page = pages[index] as number;
      const low = masks[2 * index] as number;
      const high = masks[2 * index + 1] as number;
      const lowBytes = countBits(low) * BLOCK_BYTES;
      if (this.#mapped?.writeBlocks(page, low, high, view, at) !== true) {
        block = this.#blockAt(page, page < (this.#blocks[block]?.firstPage ?? 0) ? 0 : block);
        const { firstPage, address } = this.#blocks[block] as RamBlock;
        const pageAddress = address + (page - firstPage) * PAGE_BYTES;
        if (Math.max(this.#ranges, this.#localRanges) + RANGES_PER_PAGE_MAX > RANGES_MAX) {
          this.#flush(processVmWritev);
        }
        this.#pushBlocks(pageAddress, low, base + at);
        this.#pushBlocks(pageAddress + PAGE_BYTES / 2, high, base + at + lowBytes);
      }
      at += lowBytes + countBits(high) * BLOCK_BYTES;
    }
    this.#flush(processVmWritev);
  }

  #copy(runs: PageRuns, target: Uint8Array, offset: number, call: SystemCall): number {
    if (offset + runs.pageCount * PAGE_BYTES > target.length) {
      throw new RangeError(`${runs.pageCount} pages do not fit into ${target.length - offset} bytes`);
    }
    this.#clear();
    this.#mapped?.recordUse(runs.pageCount);
    const buffer = Buffer.from(target.buffer, target.byteOffset, target.length);
    // SAFETY: `target` is an argument of this function and so alive until it returns; its bytes do not move.
    const base = Number(addressOf(buffer));
    const mapped = this.#findMapping(buffer);
    let at = offset;
    let block = 0;
    for (let run = 0; run < runs.length; run++) {
      const end = runs.start(run) + runs.count(run);
      const isShort = mapped !== undefined && runs.count(run) <= MAPPED_RUN_PAGES_MAX;
      for (let page = runs.start(run); page < end;) {
        block = this.#blockAt(page, block);
        const { firstPage, pageCount, address } = this.#blocks[block] as RamBlock;
        const count = isShort ? 1 : Math.min(end - page, firstPage + pageCount - page, CALL_BYTES_MAX / PAGE_BYTES);
        if (!(isShort && (call === processVmReadv ? mapped.read(page, buffer, at) : mapped.write(page, buffer, at)))) {
          this.#reserve(count * PAGE_BYTES, call);
          this.#push(address + (page - firstPage) * PAGE_BYTES, count * PAGE_BYTES, base + at);
        }
        page += count;
        at += count * PAGE_BYTES;
      }
    }
    this.#flush(call);
    return at - offset;
  }

  /** The mapping uses Buffer's methods, which take offsets of 32 bits. */
  #findMapping(buffer: Buffer): MappedPages | undefined {
    return buffer.length < 2 ** 31 ? this.#mapped : undefined;
  }

  /** Flushes the ranges if another one would exceed the limits of a call. */
  #reserve(bytes: number, call: SystemCall): void {
    if (Math.max(this.#ranges, this.#localRanges) === RANGES_MAX || this.#bytes + bytes > CALL_BYTES_MAX) {
      this.#flush(call);
    }
  }

  /** Adds a range for each run of set bits. */
  #pushBlocks(address: number, mask: number, localAddress: number): void {
    let left = mask;
    let at = address;
    let localAt = localAddress;
    while (left !== 0) {
      const clear = countTrailingZeros(left);
      left >>>= clear;
      const set = left === 0xffff_ffff ? 32 : countTrailingZeros(~left);
      this.#push(at + clear * BLOCK_BYTES, set * BLOCK_BYTES, localAt);
      at += (clear + set) * BLOCK_BYTES;
      localAt += set * BLOCK_BYTES;
      left = set === 32 ? 0 : left >>> set;
    }
  }

  /** A copy that threw may have left ranges. */
  #clear(): void {
    this.#ranges = 0;
    this.#localRanges = 0;
    this.#bytes = 0;
  }

  #blockAt(page: number, from: number): number {
    let at = from;
    for (let block = this.#blocks[at]; block !== undefined; block = this.#blocks[++at]) {
      if (page < block.firstPage + block.pageCount) {
        return at;
      }
    }
    throw new RangeError(`page ${page} is outside of the guest`);
  }

  #push(address: number, bytes: number, localAddress: number): void {
    const isAdjacent = this.#localRanges > 0 && this.#localEnd === localAddress;
    this.#localRanges = addRange(this.#local, this.#localRanges, isAdjacent ? undefined : localAddress, bytes);
    const isNext = this.#ranges > 0 && this.#remoteEnd === address;
    this.#ranges = addRange(this.#remote, this.#ranges, isNext ? undefined : address, bytes);
    this.#localEnd = localAddress + bytes;
    this.#remoteEnd = address + bytes;
    this.#bytes += bytes;
  }

  #flush(call: SystemCall): void {
    if (this.#ranges === 0) {
      return;
    }
    const wantedBytes = this.#bytes;
    // SAFETY: #local names `wantedBytes` bytes inside the caller's buffer (checked in #copy); #remote is ours and only read.
    const copiedBytes = call(this.#pid, this.#local, this.#localRanges, this.#remote, this.#ranges, 0);
    this.#clear();
    if (copiedBytes < 0) {
      throw systemCallFailure(call === processVmReadv ? "process_vm_readv" : "process_vm_writev", REMEDY);
    }
    if (copiedBytes !== wantedBytes) {
      throw new PageCopyFailure(
        { code: "GuestMemoryGone", copiedBytes, wantedBytes },
        `only ${copiedBytes} of ${wantedBytes} bytes of guest memory could be copied: a RAM block was unmapped; restart the engine`,
      );
    }
  }
}

/** Appends a struct iovec to a list of `count`, or extends the last one if there is no address. Returns the new count. */
function addRange(list: Uint32Array, count: number, address: number | undefined, bytes: number): number {
  const at = count * 4;
  if (address === undefined) {
    list[at - 2] = (list[at - 2] as number) + bytes;
    return count;
  }
  list[at] = address >>> 0;
  list[at + 1] = address / 0x1_0000_0000;
  list[at + 2] = bytes;
  return count + 1;
}
