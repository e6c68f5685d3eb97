/** Finds the parts of earlier writes that nobody has overwritten since, so that only those are repeated after a disk fault. */
import type { FileHandle } from "node:fs/promises";
import type { QueuedWrite } from "./write-queue.ts";

/** The unit in which the kernel's page cache keeps or drops data. */
export const CACHE_PAGE_BYTES = 4096;

/** Returns copies of the pages that still have the written data. Zero writes are skipped: they never exist only in the page cache. */
export async function listUntouched(file: FileHandle, writes: readonly QueuedWrite[]): Promise<QueuedWrite[]> {
  const untouched: QueuedWrite[] = [];
  for (const { offset, data } of writes) {
    const found = Buffer.alloc(data?.length ?? 0);
    await file.read(found, 0, found.length, offset);
    for (let at = 0; data !== undefined && at < data.length;) {
      const end = Math.min(data.length, at + CACHE_PAGE_BYTES - ((offset + at) % CACHE_PAGE_BYTES));
      const page = data.subarray(at, end);
      if (page.equals(found.subarray(at, end))) {
        untouched.push({ offset: offset + at, data: Buffer.from(page), bytes: page.length });
      }
      at = end;
    }
  }
  return untouched;
}
