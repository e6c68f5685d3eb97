/**
 * Tracking by soft-dirty bits, for a QEMU with neither the dirty log nor userfaultfd. It needs CONFIG_MEM_SOFT_DIRTY.
 *
 * Reading the bits and clearing them are two steps, and a write between them would be lost. So bits are cleared only while the
 * guest is stopped; a scan of a running guest returns all that was written since the last stop.
 *
 * A shared page that the kernel evicts loses its bit. So this method is refused on a host with swap, and for
 * memory in a file on disk.
 */
import { closeSync, existsSync, openSync, readFileSync, readSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { type Backing, isSwapBacked } from "./backing-file.ts";
import { addressOf } from "./libc.ts";
import type { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";
import type { GuestActivity, Tracker } from "./tracker.ts";

const CHUNK_PAGES = 65_536;
/** Bit 55 of an entry, seen in the upper half. */
const SOFT_DIRTY = 1 << 23;

export class SoftDirtyTracker implements Tracker {
  readonly method = "softDirty";
  readonly #directory: string;
  readonly #blocks: readonly RamBlock[];
  readonly #pagemap: number;
  readonly #entries = Buffer.from(new ArrayBuffer(CHUNK_PAGES * 8));
  readonly #halves = new Uint32Array(this.#entries.buffer);
  #hadSwap = false;

  /** `directory` is the process's directory in /proc; tests pass another one. */
  constructor(pid: number, blocks: readonly RamBlock[], directory = `/proc/${pid}`) {
    this.#directory = directory;
    this.#blocks = blocks;
    this.#pagemap = openSync(`${directory}/pagemap`, "r");
  }

  /** Takes a single step, because the kernel clears all bits in one call. */
  *start(): Generator<undefined, void> {
    yield;
    this.#clear();
  }

  scan(runs: PageRuns, guest: GuestActivity): void {
    for (const block of this.#blocks) {
      for (let page = 0; page < block.pageCount; page += CHUNK_PAGES) {
        this.#scanChunk(runs, block, page);
      }
    }
    if (guest === "stopped") {
      this.#clear();
    }
  }

  isReliable(): boolean {
    this.#hadSwap ||= hasSwap(dirname(this.#directory));
    return !this.#hadSwap;
  }

  close(): void {
    closeSync(this.#pagemap);
  }

  #scanChunk(runs: PageRuns, block: RamBlock, page: number): void {
    const count = Math.min(CHUNK_PAGES, block.pageCount - page);
    const position = (block.address / PAGE_BYTES + page) * 8;
    readSync(this.#pagemap, this.#entries, 0, count * 8, position);
    for (let at = 0; at < count; at++) {
      if (((this.#halves[at * 2 + 1] as number) & SOFT_DIRTY) !== 0) {
        runs.add(block.firstPage + page + at, 1);
      }
    }
  }

  #clear(): void {
    writeFileSync(`${this.#directory}/clear_refs`, "4");
  }
}

/** Returns why soft-dirty bits cannot track this memory, if they cannot. */
export function validateSoftDirty(backings: readonly Backing[], proc = "/proc"): string | undefined {
  if (hasSwap(proc)) {
    return "the host has swap, and a page that is swapped out loses its soft-dirty bit";
  }
  if (!backings.every(isSwapBacked)) {
    return "the memory is in huge pages or in a file, where soft-dirty bits miss writes";
  }
  return hasSoftDirty() ? undefined : "this kernel has no soft-dirty bits";
}

/** The file has a heading, and a line for each swap area. */
const hasSwap = (proc: string): boolean =>
  existsSync(`${proc}/swaps`) && readFileSync(`${proc}/swaps`, "latin1").trim().includes("\n");

/** Whether this kernel has soft-dirty bits, found out on a page of this process: without them the bits are never set. */
export function hasSoftDirty(): boolean {
  const probe = Buffer.from(new ArrayBuffer(2 * PAGE_BYTES)).fill(1);
  const entry = Buffer.alloc(8);
  const pagemap = openSync("/proc/self/pagemap", "r");
  try {
    writeFileSync("/proc/self/clear_refs", "4");
    probe.fill(2);
    // SAFETY: the address is only looked up, and `probe` is used below, so it is alive until then.
    const page = Math.ceil(Number(addressOf(probe)) / PAGE_BYTES);
    readSync(pagemap, entry, 0, 8, page * 8);
    return probe.length > 0 && (entry.readUInt32LE(4) & SOFT_DIRTY) !== 0;
  } catch {
    return false;
  } finally {
    closeSync(pagemap);
  }
}
