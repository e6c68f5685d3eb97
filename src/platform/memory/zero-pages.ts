/**
 * Zero page detection. Most of a new VM's memory is zero, and such pages are sent as a number.
 *
 * A page that holds data almost always shows it within its first words, so the loop ends early; only real zero pages are
 * compared to the end, by memcmp.
 */
import { PAGE_BYTES } from "./ram-blocks.ts";

const ZEROS = Buffer.alloc(PAGE_BYTES);

/** Whether the page at `offset` is all zero. */
export function isZeroPage(buffer: Buffer, offset: number): boolean {
  for (let at = offset; at < offset + 64; at++) {
    if (buffer[at] !== 0) {
      return false;
    }
  }
  return buffer.compare(ZEROS, 0, PAGE_BYTES, offset, offset + PAGE_BYTES) === 0;
}
