/** Streams a part of a point as wire frames, for readers that recover the guest elsewhere and for exports. */
import { promisify } from "node:util";
import { constants, zstdCompress } from "node:zlib";
import {
  type DiskRun,
  encodeBlocks,
  encodeZeros,
  SECTOR_BYTES,
  type VaultFrameParts,
} from "../../core/wire/vault-wire.ts";
import { clipParts, splitParts } from "../store/disk-parts.ts";
import { VaultRefusal } from "./vault-refusal.ts";
import type { PointReader } from "../store/point-reader.ts";

const CHUNK_BYTES = 1024 * 1024;
const READ_BYTES = 32 * CHUNK_BYTES;
const LISTED_BYTES = 256 * CHUNK_BYTES;
const GAP_BYTES_MAX = 2 * 1024 ** 3;
const ZEROS = Buffer.alloc(CHUNK_BYTES);
const compress = promisify(zstdCompress);
const FAST = { params: { [constants.ZSTD_c_compressionLevel]: 1 } };

/** Yields the frames in the order of the disk. Throws a {@link VaultRefusal} for a part that is not within the disk. */
export async function* streamPart(reader: PointReader, disk: number, part: DiskRun): AsyncGenerator<VaultFrameParts> {
  assertPart(reader, disk, part);
  const end = part.offset + part.bytes;
  let zerosFrom = part.offset;
  for (const { offset, bytes } of splitParts(part, LISTED_BYTES)) {
    for await (const { run, data } of readNonZero(reader, disk, { offset, bytes })) {
      yield* encodeGap(disk, zerosFrom, run.offset);
      yield await encodeChunk(disk, run, data);
      zerosFrom = run.offset + run.bytes;
    }
    // The waiting reader gets a frame periodically, however large a hole is.
    if (offset + bytes - zerosFrom >= GAP_BYTES_MAX) {
      yield* encodeGap(disk, zerosFrom, offset + bytes);
      zerosFrom = offset + bytes;
    }
  }
  yield* encodeGap(disk, zerosFrom, end);
}

/** Yields the chunks that are not all zeros. */
async function* readNonZero(
  reader: PointReader,
  disk: number,
  range: DiskRun,
): AsyncGenerator<{ readonly run: DiskRun; readonly data: Buffer }> {
  const parts = clipParts(await reader.listData(disk, range), range, CHUNK_BYTES);
  for (const part of parts.flatMap((each) => [...splitParts(each, READ_BYTES)])) {
    const read = await reader.read(disk, part.offset, part.bytes);
    if (read === "zeros") {
      continue;
    }
    for (const run of splitParts(part, CHUNK_BYTES)) {
      const data = read.subarray(run.offset - part.offset, run.offset - part.offset + run.bytes);
      if (!data.equals(ZEROS.subarray(0, data.length))) {
        yield { run, data };
      }
    }
  }
}

function assertPart({ disks }: PointReader, disk: number, { offset, bytes }: DiskRun): void {
  const size = disks[disk]?.bytes ?? -1;
  if (offset % SECTOR_BYTES !== 0 || bytes % SECTOR_BYTES !== 0 || offset + bytes > size) {
    throw new VaultRefusal("NotFound", `the point has no ${bytes} bytes at ${offset} of disk ${disk}`);
  }
}

const encodeGap = (disk: number, offset: number, end: number): readonly VaultFrameParts[] =>
  end > offset ? [encodeZeros(disk, [{ offset, bytes: end - offset }])] : [];

async function encodeChunk(disk: number, run: DiskRun, chunk: Buffer): Promise<VaultFrameParts> {
  const compressed = await compress(chunk, FAST);
  return compressed.byteLength < run.bytes
    ? encodeBlocks(disk, [run], compressed, run.bytes)
    : encodeBlocks(disk, [run], chunk);
}
