/**
 * Access to frequently copied guest pages through a mapping of the guest's memfd. process_vm_readv and process_vm_writev look up
 * and pin the pages of every range, which takes longer than the copy.
 *
 * A page is admitted after it was copied once by a system call. It then exists and is charged to QEMU's cgroup, where an access to a
 * hole through the mapping would charge this process. Mapped pages count in this process's RSS, so their number is limited, and
 * an idle VM has none.
 */
import { monotonicMs } from "../telemetry/clock.ts";
import type { Backing } from "./backing-file.ts";
import { cannotShrink, type LargeMapping, openLargeMapping } from "./libc.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";

/** A read fault maps the 16 pages around it. */
const WINDOW_PAGES = 16;
/** 512 MiB. */
const WINDOWS_MAX = 8192;
/** One view covers 1 GiB, because Buffer's methods take offsets of 32 bits. */
const VIEW_PAGES = 2 ** 18;
/** Below this rate the system calls cost under 1 % of a core. */
const BUSY_PAGES_PER_SECOND = 4096;
/** The interval at which a mapping is dropped if it is full or little used. */
const REVIEW_MS = 30_000;
const PAGE_WORDS = PAGE_BYTES / 8;

type View = { readonly bytes: Buffer; readonly words: BigInt64Array };

/** `admitted` has one bit for each page, and one element for each window. */
type Active = { readonly mapping: LargeMapping; readonly admitted: Uint16Array; readonly views: (View | undefined)[] };

export class MappedPages {
  readonly #block: RamBlock;
  readonly #backing: () => Backing;
  #active: Active | undefined;
  #windowsCount = 0;
  #pagesCount = 0;
  #countedSinceMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(block: RamBlock, backing: () => Backing) {
    this.#block = block;
    this.#backing = backing;
  }

  /** Call before each copy of `pageCount` pages. */
  recordUse(pageCount: number): void {
    const nowMs = monotonicMs();
    if (this.#active === undefined && nowMs - this.#countedSinceMs > 1_000) {
      [this.#pagesCount, this.#countedSinceMs] = [0, nowMs];
    }
    // The pages of this copy do not count yet, because a single large one gains nothing.
    if (this.#active === undefined && this.#pagesCount >= BUSY_PAGES_PER_SECOND) {
      this.#open();
    }
    this.#pagesCount += pageCount;
  }

  /** Copies a page into `target`. If it returns false, the caller must copy it with a system call. */
  read(page: number, target: Uint8Array, at: number): boolean {
    const from = ((page - this.#block.firstPage) % VIEW_PAGES) * PAGE_BYTES;
    return this.#findView(page)?.bytes.copy(target, at, from, from + PAGE_BYTES) !== undefined;
  }

  /** Like {@link read}, in the other direction. */
  write(page: number, source: Buffer, at: number): boolean {
    const view = this.#findView(page);
    const to = ((page - this.#block.firstPage) % VIEW_PAGES) * PAGE_BYTES;
    return view !== undefined && source.copy(view.bytes, to, at, at + PAGE_BYTES) > 0;
  }

  /** Like {@link write}, for the 64-byte blocks of a page that two masks select. */
  // eslint-disable-next-line max-params -- an inner loop, without an object for each call
  writeBlocks(page: number, lowMask: number, highMask: number, source: DataView, from: number): boolean {
    const words = this.#findView(page)?.words;
    if (words === undefined) {
      return false;
    }
    const first = ((page - this.#block.firstPage) % VIEW_PAGES) * PAGE_WORDS;
    let at = from;
    for (let half = 0; half < 2; half += 1) {
      for (let left = (half === 0 ? lowMask : highMask) | 0; left !== 0; left &= left - 1) {
        const to = first + (32 * half + 31 - Math.clz32(left & -left)) * 8;
        for (let word = 0; word < 8; word += 1, at += 8) {
          words[to + word] = source.getBigInt64(at, true);
        }
      }
    }
    return true;
  }

  /** Drops the mapping. Call it before pages become holes. */
  close(): void {
    clearInterval(this.#timer);
    this.#active?.mapping.close();
    this.#active = undefined;
    this.#pagesCount = 0;
  }

  #open(): void {
    const backing = this.#backing();
    this.#pagesCount = 0;
    // The pod could otherwise truncate the file, and the next access would kill this process.
    const isSafe = backing.tag === "shared" && cannotShrink(backing.file.fd, backing.file.offset + this.#block.bytes);
    const mapping = isSafe ? openLargeMapping(backing.file.fd, backing.file.offset, this.#block.bytes) : undefined;
    if (mapping !== undefined) {
      const admitted = new Uint16Array(Math.ceil(this.#block.pageCount / WINDOW_PAGES));
      this.#active = { mapping, admitted, views: [] };
      this.#windowsCount = 0;
      this.#timer = setInterval(() => this.#review(), REVIEW_MS).unref();
    }
  }

  #review(): void {
    if (this.#windowsCount === WINDOWS_MAX || this.#pagesCount < (BUSY_PAGES_PER_SECOND * REVIEW_MS) / 1_000) {
      this.close();
    }
    this.#pagesCount = 0;
  }

  /** Returns the view of an admitted page. Any other is admitted for the next time, unless the limit is reached. */
  #findView(page: number): View | undefined {
    const index = page - this.#block.firstPage;
    const active = this.#active;
    if (active === undefined || index < 0 || index >= this.#block.pageCount) {
      return undefined;
    }
    const window = Math.floor(index / WINDOW_PAGES);
    const bits = active.admitted[window] as number;
    const bit = 1 << (index % WINDOW_PAGES);
    if ((bits & bit) !== 0) {
      const view = Math.floor(index / VIEW_PAGES);
      return (active.views[view] ??= this.#openView(active.mapping, view));
    }
    if (bits !== 0 || this.#windowsCount < WINDOWS_MAX) {
      this.#windowsCount += Number(bits === 0);
      active.admitted[window] = bits | bit;
    }
    return undefined;
  }

  #openView(mapping: LargeMapping, view: number): View {
    const offset = view * VIEW_PAGES * PAGE_BYTES;
    const memory = mapping.view(offset, Math.min(VIEW_PAGES * PAGE_BYTES, this.#block.bytes - offset));
    return { bytes: Buffer.from(memory), words: new BigInt64Array(memory) };
  }
}
