/**
 * Hashes of the last sectors that were written to a replica's block device. They are stored with its position.
 *
 * The primary drops its marks once a position is stored, but the samples of the replica record trail the writes by several seconds.
 * A device that is refilled or reverted in between would differ without an explanation. These hashes show which replica has lost
 * data.
 */
import { crc32 } from "node:zlib";

export type WrittenSector = { readonly offset: number; readonly hash: number };

const SECTOR_BYTES = 512;
const SECTORS_MAX = 8;

export const hashSector = (data: Uint8Array): number => crc32(data.subarray(0, SECTOR_BYTES));

/** Returns the sectors after a write. `data` is undefined for zeros and trims. */
export function addWrite(
  sectors: readonly WrittenSector[],
  { offset, bytes, data }: { readonly offset: number; readonly bytes: number; readonly data: Uint8Array | undefined },
): readonly WrittenSector[] {
  const untouched = sectors.filter((each) => each.offset + SECTOR_BYTES <= offset || each.offset >= offset + bytes);
  return data === undefined || bytes < SECTOR_BYTES || offset % SECTOR_BYTES !== 0
    ? untouched
    : [...untouched.slice(1 - SECTORS_MAX), { offset, hash: hashSector(data) }];
}
