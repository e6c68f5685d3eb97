/**
 * Holes of disk images and of guest memory files: which parts hold data, and giving parts back.
 *
 * A file system that does not know holes reports everything as data, so the answers are always safe to copy by. So does a block
 * device: it answers EINVAL to the question and counts as data throughout.
 */
import { constants } from "node:os";
import { check, fallocate, lseek, readErrno } from "./libc.ts";

const SEEK_DATA = 3;

/**
 * Where the first byte of [from, to) lies that may be something else than zero; undefined when all are zero. Moves the descriptor's
 * file position. There is no function for the end of the data on purpose: the kernel walks all of it to tell, however much that is.
 */
export function findData(fd: number, from: number, to: number): number | undefined {
  // SAFETY: integers only.
  const data = lseek(fd, from, SEEK_DATA);
  if (data < 0) {
    return readErrno() === constants.errno.ENXIO ? undefined : from;
  }
  return data < to ? Math.max(data, from) : undefined; // Some devices answer 0 to every question.
}

/** Makes [offset, offset + length) zeros that take no room. Throws where the file system or device cannot. */
export function applyHole(fd: number, offset: number, length: number): void {
  const KEEP_SIZE_AND_PUNCH_HOLE = 3;
  // SAFETY: integers only.
  check(fallocate(fd, KEEP_SIZE_AND_PUNCH_HOLE, offset, length), "fallocate", "write zeros instead");
}
