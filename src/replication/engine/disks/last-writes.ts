/**
 * Hashes of the last sectors that were written to a replica's block device. They are stored with its position.
 *
 * The primary drops its marks once a position is stored, but the samples of the replica record trail the writes by several seconds.
 * A device that is refilled or reverted in between would differ without an explanation. These hashes show which replica has lost
 * data.
 */
import { crc32 } from "node:zlib";
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import { alignToSample, readBlock } from "../volumes/volume-samples.ts";

export type WrittenSector = { readonly offset: number; readonly hash: number };

const SECTOR_BYTES = 512;
const SECTORS_MAX = 8;

/** Returns the sectors after a write. `data` is undefined for zeros and trims. */
export function addWrite(
  sectors: readonly WrittenSector[],
  { offset, bytes, data }: { readonly offset: number; readonly bytes: number; readonly data: Uint8Array | undefined },
): readonly WrittenSector[] {
  const untouched = sectors.filter((each) => each.offset + SECTOR_BYTES <= offset || each.offset >= offset + bytes);
  return data === undefined || bytes < SECTOR_BYTES || offset % SECTOR_BYTES !== 0
    ? untouched
    : [...untouched.slice(1 - SECTORS_MAX), { offset, hash: crc32(data.subarray(0, SECTOR_BYTES)) }];
}

/** Returns the offsets of the sectors that the disk no longer has. One that cannot be read proves nothing. */
export async function listMissingSectors(disk: OpenedDisk, sectors: readonly WrittenSector[]): Promise<number[]> {
  const missing: number[] = [];
  for (const { offset, hash } of sectors) {
    const start = alignToSample(offset);
    const block = await readBlock(disk, start).catch(() => undefined);
    if (block !== undefined && crc32(block.subarray(offset - start, offset - start + SECTOR_BYTES)) !== hash) {
      missing.push(offset);
    }
  }
  return missing;
}
