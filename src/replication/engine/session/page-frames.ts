/** Decoding of received page frames: which pages they hold, and their contents. */
import { zstdDecompressSync } from "node:zlib";
import type { Frame, RunTable } from "../../core/frames.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";

export function decodeRunTable({ starts, counts }: RunTable, runs: PageRuns): PageRuns {
  runs.clear();
  for (const [index, start] of starts.entries()) {
    runs.add(start, counts[index] ?? 0);
  }
  return runs;
}

/** Turns page numbers, which must be in ascending order, into runs. */
export function pagesToRuns(pages: Uint32Array): PageRuns {
  const runs = new PageRuns(pages.length);
  pages.forEach((page) => runs.add(page, 1));
  return runs;
}

export function decompressPages({ data, compressed, rawBytes }: Extract<Frame, { tag: "pages" }>): Uint8Array {
  return compressed ? zstdDecompressSync(data, { maxOutputLength: rawBytes }) : data;
}

export function sumPageCounts(counts: Uint32Array): number {
  let total = 0;
  for (const count of counts) {
    total += count;
  }
  return total;
}
