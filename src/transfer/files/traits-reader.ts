/** Reads the partition tables of an import's disks, whatever their format, to find the hardware that they need. */
import { type DiskTraits, findDiskTraits, listProbeOffsets } from "../core/disk-traits.ts";
import { ImageFailure } from "../core/image-failure.ts";
import { HEAD_BYTES } from "../core/image-limits.ts";
import { parsePartitionTable } from "../core/partition-table.ts";
import type { FoundDisk } from "./image-search.ts";

/** Reads a range of the virtual disk. Undefined stands for zeros. Throws an ImageFailure. */
type ReadDisk = (at: number, bytes: number) => Promise<Uint8Array | undefined>;

/** Undefined for a damaged disk, which the check of the content refuses with a better explanation. */
export async function readDiskTraits(disk: FoundDisk, read: ReadDisk): Promise<DiskTraits | undefined> {
  const { virtualBytes } = disk.header;
  const readHead = async (at: number): Promise<Uint8Array> =>
    (at < virtualBytes ? await read(at, Math.min(HEAD_BYTES, virtualBytes - at)) : undefined) ?? new Uint8Array(0);
  try {
    const table = parsePartitionTable(await readHead(0));
    const heads = new Map<number, Uint8Array>();
    for (const at of listProbeOffsets(table, virtualBytes)) {
      heads.set(at, await readHead(at));
    }
    return findDiskTraits(table, heads);
  } catch (error) {
    if (error instanceof ImageFailure) {
      return undefined;
    }
    throw error;
  }
}
