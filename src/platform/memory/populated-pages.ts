/**
 * Lists a VM's populated pages without touching the others: an initial sync must not make a 64 GiB VM that uses 2 GiB
 * allocate all 64.
 *
 * Shared memory is listed in units. SEEK_HOLE walks all populated pages, at 10 ms or more per GiB without interruption,
 * while SEEK_DATA is cheap. So there is one SEEK_DATA per unit, and the untouched pages of a populated unit are read as
 * zeros (bulk-copy.ts).
 */
import { closeSync, openSync, readSync } from "node:fs";
import type { Backing, BackingFile } from "./backing-file.ts";
import type { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "./ram-blocks.ts";
import { findData } from "./sparse-file.ts";
import type { Steps } from "./cooperative-yield.ts";

/** 256 KiB. */
export const UNIT_PAGES = 64;
const UNITS_PER_STEP = 8192;
const CHUNK_PAGES = 65_536;
const CHUNKS_PER_STEP = 4;
/** Bits 63 and 62 of a pagemap entry, seen in the upper half. */
const PRESENT = 0x8000_0000;
const SWAPPED = 0x4000_0000;
/** The swap type (low 5 bits) of a write-protection marker on an untouched page. */
const MARKER_TYPE = 31;

/** Adds the possibly non-zero pages of `block` to `runs`. */
export function* listPopulated(pid: number, block: RamBlock, backing: Backing, runs: PageRuns): Steps {
  switch (backing.tag) {
    case "shared":
      // Not the page table: shared pages leave it under memory pressure while the file still has them.
      yield* listUnits(backing.file, block, runs);
      return;
    case "anonymous":
      yield* listMapped(pid, block, runs);
      return;
    case "unknown":
      runs.add(block.firstPage, block.pageCount);
  }
}

function* listUnits({ fd, offset }: BackingFile, block: RamBlock, runs: PageRuns): Steps {
  const end = offset + block.bytes;
  let units = 0;
  for (let page = 0; page < block.pageCount; page += UNIT_PAGES) {
    const data = findData(fd, offset + page * PAGE_BYTES, end);
    if (data === undefined) {
      return;
    }
    page = Math.floor((data - offset) / PAGE_BYTES / UNIT_PAGES) * UNIT_PAGES;
    runs.add(block.firstPage + page, Math.min(UNIT_PAGES, block.pageCount - page));
    units += 1;
    if (units % UNITS_PER_STEP === 0) {
      yield;
    }
  }
}

/** Adds the possibly non-zero pages of a private block to `runs`. Its page table shows them page by page. */
export function* listMapped(pid: number, block: RamBlock, runs: PageRuns): Steps {
  const entries = new Uint32Array(new ArrayBuffer(Math.min(CHUNK_PAGES, block.pageCount) * 8));
  const pagemap = openSync(`/proc/${pid}/pagemap`, "r");
  try {
    for (let page = 0; page < block.pageCount; page += CHUNK_PAGES) {
      const count = Math.min(CHUNK_PAGES, block.pageCount - page);
      readSync(pagemap, entries, 0, count * 8, (block.address / PAGE_BYTES + page) * 8);
      addMapped(entries, count, block.firstPage + page, runs);
      if ((page / CHUNK_PAGES) % CHUNKS_PER_STEP === CHUNKS_PER_STEP - 1) {
        yield;
      }
    }
  } finally {
    closeSync(pagemap);
  }
}

function addMapped(entries: Uint32Array, count: number, firstPage: number, runs: PageRuns): void {
  for (let at = 0; at < count; at++) {
    const low = entries[at * 2] as number;
    const high = entries[at * 2 + 1] as number;
    if ((high & PRESENT) !== 0 || ((high & SWAPPED) !== 0 && (low & 31) !== MARKER_TYPE)) {
      runs.add(firstPage + at, 1);
    }
  }
}
