/**
 * Final log: saves the unsent granules at a shutdown. A courier cannot rely on reading them later: a pod's volumes are unmounted
 * when the pod ends, and any disk may be modified while its VM is off.
 */
import { type FileHandle, rm, statfs, writeFile } from "node:fs/promises";
import { dirname } from "node:path";
import { allocateAligned } from "../../../platform/memory/block-device.ts";
import { findData } from "../../../platform/memory/sparse-file.ts";
import { encodeDiskWrite, encodeDiskZero } from "../../core/frames.ts";
import type { SourceFile } from "../../core/journal/source-port.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import type { GranuleMap } from "./granule-map.ts";
import { WRITE_LOG_LIMITS } from "./write-log.ts";

export type ReadableDisk = { readonly file: FileHandle; readonly bytes: number };

const READ_GRANULES = 16;
const SECTOR_BYTES = 512;

/** Rejects, and leaves no file, if there is too little space or `signal` is aborted. */
export async function writeFinalLog(
  path: string,
  disks: readonly ReadableDisk[],
  marks: GranuleMap,
  signal: AbortSignal,
): Promise<SourceFile> {
  const { bavail, bsize } = await statfs(dirname(path));
  let bytes = 0;
  async function* listRecords(): AsyncGenerator<Buffer> {
    for (const [index, disk] of disks.entries()) {
      for (const run of marks.listRuns(index, READ_GRANULES)) {
        const record = await readRecord(index, disk, run);
        bytes += record.length;
        if (bytes > bavail * bsize * WRITE_LOG_LIMITS.shareMax) {
          throw new Error(`${dirname(path)} has too little free space`);
        }
        yield record;
      }
    }
  }
  try {
    await writeFile(path, listRecords(), { mode: 0o600, signal });
    return { path, bytes };
  } catch (error) {
    await rm(path, { force: true });
    throw error;
  }
}

async function readRecord(
  index: number,
  { file, bytes }: ReadableDisk,
  { first, count }: { readonly first: number; readonly count: number },
): Promise<Buffer> {
  const offset = first * GRANULE_BYTES;
  const length = Math.min(count * GRANULE_BYTES, bytes - offset);
  const padded = Math.ceil(length / SECTOR_BYTES) * SECTOR_BYTES;
  if ((findData(file.fd, offset, offset + length) ?? Infinity) >= offset + length) {
    return Buffer.concat(encodeDiskZero(0, index, offset, padded));
  }
  const data = allocateAligned(padded).fill(0, length);
  const { bytesRead } = await file.read(data, 0, length, offset);
  if (bytesRead < length) {
    throw new Error(`short read at offset ${offset} of disk ${index}`);
  }
  return Buffer.concat(encodeDiskWrite(0, index, offset, data));
}
