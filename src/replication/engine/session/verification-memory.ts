/** Reads the memory of a guest or its standby for verifications, by byte offsets into all pages laid end to end. */
import type { GuestMemory } from "../../../platform/memory/guest-memory.ts";
import { PageRuns } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import type { RunTable } from "../../core/frames.ts";
import { CHUNK_BYTES, type VerificationImage } from "./verification-image.ts";

const ZEROS = Buffer.alloc(CHUNK_BYTES);

/**
 * Fills `target`, a chunk at most, with the memory at `offset`. Returns false if it is all zeros. Reading does not
 * populate untouched memory.
 */
export function readMemory(memory: Pick<GuestMemory, "readBulk">, offset: number, target: Buffer): boolean {
  const run = new PageRuns(1);
  run.add(offset / PAGE_BYTES, target.length / PAGE_BYTES);
  memory.readBulk(run, target);
  return !target.equals(ZEROS.subarray(0, target.length));
}

/** Lays pages that are sent to the standby over the image. `data` has them one after another; undefined means zeros. */
export function overlayPages(
  image: VerificationImage,
  { starts, counts }: RunTable,
  data: Uint8Array | undefined,
): void {
  const firstPage = image.part.offset / PAGE_BYTES;
  const endPage = firstPage + image.part.bytes / PAGE_BYTES;
  let at = 0;
  for (const [run, start] of starts.entries()) {
    const count = counts[run] ?? 0;
    const bytes = count * PAGE_BYTES;
    if (start < endPage && start + count > firstPage) {
      image.write({ offset: start * PAGE_BYTES, bytes, data: data?.subarray(at, at + bytes) });
    }
    at += bytes;
  }
}
