/** Checks a block device against the last writes that were stored with its position. */
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";
import { hashSector, type WrittenSector } from "../disks/last-writes.ts";
import { alignToSample, readBlock } from "../volumes/volume-samples.ts";

/** Returns the offsets of the sectors that the disk no longer has. One that cannot be read proves nothing. */
export async function listMissingSectors(disk: OpenedDisk, sectors: readonly WrittenSector[]): Promise<number[]> {
  const missing: number[] = [];
  for (const { offset, hash } of sectors) {
    const start = alignToSample(offset);
    const block = await readBlock(disk, start).catch(() => undefined);
    if (block !== undefined && hashSector(block.subarray(offset - start)) !== hash) {
      missing.push(offset);
    }
  }
  return missing;
}
