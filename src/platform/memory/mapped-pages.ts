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
import type { LargeMapping } from "./libc.ts";
import { mapPodRam } from "./pod-files.ts";
import type { RamBlock } from "./ram-blocks.ts";

/** 512 MiB in windows of 16 pages, which a read fault maps together. */
const WINDOWS_MAX = 8192;
/** Below this rate the system calls cost under 1 % of a core. */
const BUSY_PAGES_PER_SECOND = 4096;
/** The interval at which a mapping is dropped if it is full or little used. */
const REVIEW_MS = 30_000;
/** The 64-bit words of a `struct mapped_pages` (shim/page-copy.c). `admitted` has one bit for each page. */
const WORD = { windowsLeft: 3, admitted: 4 } as const;

export const NO_MAPPED_PAGES = new BigUint64Array(WORD.admitted);

type Active = { readonly mapping: LargeMapping; readonly table: BigUint64Array };

export class MappedPages {
  readonly #block: RamBlock;
  readonly #backing: () => Backing;
  #active: Active | undefined;
  #pagesCount = 0;
  #countedSinceMs = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(block: RamBlock, backing: () => Backing) {
    this.#block = block;
    this.#backing = backing;
  }

  /** Returns the `struct mapped_pages` for one copy of `pageCount` pages. It must not be retained. */
  use(pageCount: number): BigUint64Array {
    const nowMs = monotonicMs();
    if (this.#active === undefined && nowMs - this.#countedSinceMs > 1_000) {
      [this.#pagesCount, this.#countedSinceMs] = [0, nowMs];
    }
    // The pages of this copy do not count yet, because a single large one gains nothing.
    if (this.#active === undefined && this.#pagesCount >= BUSY_PAGES_PER_SECOND) {
      this.#open();
    }
    this.#pagesCount += pageCount;
    return this.#active?.table ?? NO_MAPPED_PAGES;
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
    const { file } = backing.tag === "shared" ? backing : {};
    const mapping = file && mapPodRam(file.fd, file.offset, this.#block.bytes);
    if (mapping !== undefined) {
      const { firstPage, pageCount } = this.#block;
      const table = new BigUint64Array(WORD.admitted + Math.ceil(pageCount / 64));
      table.set([mapping.address, ...[firstPage, pageCount, WINDOWS_MAX].map(BigInt)]);
      this.#active = { mapping, table };
      this.#timer = setInterval(() => this.#review(), REVIEW_MS).unref();
    }
  }

  #review(): void {
    if (
      this.#active?.table[WORD.windowsLeft] === 0n ||
      this.#pagesCount < (BUSY_PAGES_PER_SECOND * REVIEW_MS) / 1_000
    ) {
      this.close();
    }
    this.#pagesCount = 0;
  }
}
