/**
 * Sparse file helpers for disk images and guest memory: finding data and punching holes.
 *
 * A file system without holes reports everything as data, so a copy based on the results is always complete. A block
 * device returns EINVAL and also counts as all data.
 */
import { constants } from "node:os";
import { check, fallocate, lseek, lseekAsync, readErrno } from "./libc.ts";

const SEEK_DATA = 3;

/**
 * Returns the first offset in [from, to) that may be nonzero, if any. Moves the file position. There is deliberately no
 * SEEK_HOLE counterpart, because the kernel walks all the data for it.
 */
export function findData(fd: number, from: number, to: number): number | undefined {
  // SAFETY: integers only.
  const data = lseek(fd, from, SEEK_DATA);
  if (data < 0) {
    return readErrno() === constants.errno.ENXIO ? undefined : from;
  }
  return data < to ? Math.max(data, from) : undefined; // Some devices always return 0.
}

/** Like {@link findData} up to the end of the file, but does not block when the storage stalls. Errors count as no data. */
export async function findDataAsync(fd: number, from: number): Promise<number | undefined> {
  // SAFETY: integers only.
  const data = await lseekAsync(fd, from, SEEK_DATA);
  return data < 0 ? undefined : Math.max(data, from);
}

/** Deallocates [offset, offset + length), which then reads as zeros. Throws if unsupported. */
export function punchHole(fd: number, offset: number, length: number): void {
  const KEEP_SIZE_AND_PUNCH_HOLE = 3;
  // SAFETY: integers only.
  check(fallocate(fd, KEEP_SIZE_AND_PUNCH_HOLE, offset, length), "fallocate", "write zeros instead");
}
