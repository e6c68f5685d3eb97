/** Encoding of an epoch's memory into frames of a size that both sides allow. Pure. */
import { countSetBits } from "../../../lib/bits.ts";
import type { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import {
  encodePageDeltas,
  encodePages,
  type FrameParts,
  PAGES_PER_FRAME_MAX,
  WIRE_BLOCK_BYTES,
} from "../../core/frames.ts";
import type { DeltaBuffer } from "./sent-pages.ts";

/** Pages that are sent in full, and their concatenated content. */
export type FullPages = { readonly full: PageRuns; readonly pages: Buffer };

/**
 * True if an epoch has more pages than should queue for a connection, or than it can take. That happens when a large
 * guest writes all over its memory.
 */
export const isHuge = (pages: PageRuns): boolean => pages.pageCount > 2 * PAGES_PER_FRAME_MAX;

export function encodeFullPages(epoch: number, { full, pages }: FullPages, pagesMax: number): FrameParts[] {
  if (full.pageCount <= pagesMax) {
    const table = { starts: full.starts.subarray(0, full.length), counts: full.counts.subarray(0, full.length) };
    return full.length === 0 ? [] : [encodePages(epoch, table, pages.subarray(0, full.pageCount * PAGE_BYTES))];
  }
  return splitRuns(full, pagesMax).map(({ starts, counts, from, to }) =>
    encodePages(epoch, { starts, counts }, pages.subarray(from * PAGE_BYTES, to * PAGE_BYTES)),
  );
}

export function encodeChangedPages(epoch: number, deltas: DeltaBuffer, pagesMax: number): FrameParts[] {
  const frames: FrameParts[] = [];
  let block = 0;
  for (let first = 0; first < deltas.pageCount; first += pagesMax) {
    const last = Math.min(deltas.pageCount, first + pagesMax);
    const masks = deltas.masks.subarray(2 * first, 2 * last);
    const end = block + countSetBits(masks);
    const data = deltas.data.subarray(block * WIRE_BLOCK_BYTES, end * WIRE_BLOCK_BYTES);
    frames.push(encodePageDeltas(epoch, { pages: deltas.pages.subarray(first, last), masks, data }));
    block = end;
  }
  return frames;
}

/** `from` and `to` count pages from the first of all runs on. */
export type RunPart = {
  readonly starts: Uint32Array;
  readonly counts: Uint32Array;
  readonly from: number;
  readonly to: number;
};

/** Splits runs into parts of `pagesMax` pages; the last may be smaller. */
export function splitRuns(runs: PageRuns, pagesMax: number): RunPart[] {
  const parts: RunPart[] = [];
  let starts: number[] = [];
  let counts: number[] = [];
  let from = 0;
  let pages = 0;
  const flush = (): void => {
    if (pages > 0) {
      parts.push({ starts: Uint32Array.from(starts), counts: Uint32Array.from(counts), from, to: from + pages });
      from += pages;
      starts = [];
      counts = [];
      pages = 0;
    }
  };
  for (let run = 0; run < runs.length; run += 1) {
    let start = runs.start(run);
    let left = runs.count(run);
    while (left > 0) {
      const count = Math.min(left, pagesMax - pages);
      starts.push(start);
      counts.push(count);
      pages += count;
      start += count;
      left -= count;
      if (pages === pagesMax) {
        flush();
      }
    }
  }
  flush();
  return parts;
}
