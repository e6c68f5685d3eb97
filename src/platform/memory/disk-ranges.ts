/**
 * Zeroing and trimming of a range of an image file or a block device. Neither allocates space on a thin volume, and neither blocks
 * the event loop. A range can be a whole disk, so both are divided into steps, each of which the caller can limit in time.
 */
import { constants } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { hasErrorCode } from "../../lib/failure.ts";
import { allocateAligned, type OpenedDisk } from "./block-device.ts";
import { fallocateAsync, ioctlAsync } from "./libc.ts";

type Disk = Omit<OpenedDisk, "bytes">;
type Range = { readonly offset: number; readonly bytes: number };
/** Steps must run one at a time. */
export type RangeStep = () => Promise<unknown>;

/** In the worst case a step reads and writes this much. */
const ZERO_STEP_BYTES = 32 * 1024 * 1024;
/** A multiple of the usual chunk sizes of thin pools, which free only whole chunks. */
const TRIM_STEP_BYTES = 256 * 1024 * 1024;
const ZEROS = Buffer.alloc(1024 * 1024);
/** The largest sector size, and the smallest unit in which volumes allocate. */
const BLOCK_BYTES = 4096;
const KEEP_SIZE = 1;
const STAT_BLOCK_BYTES = 512;
const KEEP_SIZE_AND_PUNCH_HOLE = 3;
const BLKDISCARD = 0x1277;

const alignDown = (offset: number, unit: number): number => Math.floor(offset / unit) * unit;
const alignUp = (offset: number, unit: number): number => Math.ceil(offset / unit) * unit;

/** Splits at the multiples of `unit`. */
function* splitRange({ offset, bytes }: Range, unit: number): Generator<Range> {
  for (let from = offset; from < offset + bytes;) {
    const to = Math.min(offset + bytes, alignDown(from, unit) + unit);
    yield { offset: from, bytes: to - from };
    from = to;
  }
}

/** Afterwards the range reads as zeros. A preallocated image stays preallocated. A step rejects if the volume fails. */
export function* planZeroing({ file }: Disk, range: Range): Generator<RangeStep> {
  for (const part of splitRange(range, ZERO_STEP_BYTES)) {
    yield () => zeroRange(file, part);
  }
}

async function zeroRange(file: FileHandle, range: Range): Promise<void> {
  const { size, blocks } = await file.stat();
  if (!(await tryPunchHole(file, range))) {
    await overwriteData(file, range);
  } else if (size > 0 && blocks * STAT_BLOCK_BYTES >= size) {
    // SAFETY: integers only. After a failure the range is a hole, which has the same content.
    await fallocateAsync(file.fd, KEEP_SIZE, range.offset, range.bytes);
  }
}

/** Afterwards the range may have any content. A volume is free to ignore a trim, so no step rejects. */
export function* planTrim({ file, isDevice }: Disk, range: Range): Generator<RangeStep> {
  for (const part of splitRange(range, TRIM_STEP_BYTES)) {
    yield () => (isDevice ? discardBlocks(file, part) : tryPunchHole(file, part));
  }
}

/** A device does this with its write-zeroes command, which dm-thin lacks. NFS before 4.2 cannot do it either. */
async function tryPunchHole({ fd }: FileHandle, { offset, bytes }: Range): Promise<boolean> {
  // SAFETY: integers only.
  return (await fallocateAsync(fd, KEEP_SIZE_AND_PUNCH_HOLE, offset, bytes)) === 0;
}

async function discardBlocks({ fd }: FileHandle, { offset, bytes }: Range): Promise<void> {
  const [from, to] = [alignUp(offset, BLOCK_BYTES), alignDown(offset + bytes, BLOCK_BYTES)];
  if (from < to) {
    const argument = new BigUint64Array(new ArrayBuffer(16));
    argument.set([BigInt(from), BigInt(to - from)]);
    // SAFETY: the kernel reads 16 bytes. The array is used after the call, so it is not collected during it.
    await ioctlAsync(fd, BLKDISCARD, argument);
    argument.fill(0n);
  }
}

/** Writes zeros only over blocks that have data, and so are allocated already. */
async function overwriteData(file: FileHandle, range: Range): Promise<void> {
  const buffer = allocateAligned(Math.min(ZEROS.length, range.bytes + 2 * BLOCK_BYTES));
  const reader = await reopenUncached(file);
  try {
    for (const part of splitRange(range, ZEROS.length)) {
      for (const run of listDataRuns(await readRange(reader, part, buffer), part.offset)) {
        await writeZeros(file, run);
      }
    }
  } finally {
    await reader.close();
  }
}

/** After a failed write-back, or a hole that a device has refused, the page cache can have zeros where the volume has data. */
function reopenUncached({ fd }: FileHandle): Promise<FileHandle> {
  const path = `/proc/self/fd/${fd}`;
  return open(path, constants.O_RDONLY | constants.O_DIRECT).catch((error: unknown) => {
    if (!hasErrorCode(error, "EINVAL")) {
      throw error;
    }
    return open(path, "r");
  });
}

/** Reads whole blocks into `buffer`, and returns the range's part of it. That is shorter if the file ends earlier. */
async function readRange(reader: FileHandle, { offset, bytes }: Range, buffer: Buffer): Promise<Buffer> {
  const from = alignDown(offset, BLOCK_BYTES);
  const length = alignUp(offset + bytes, BLOCK_BYTES) - from;
  let filled = 0;
  for (let bytesRead = 1; bytesRead > 0 && from + filled < offset + bytes; filled += bytesRead) {
    ({ bytesRead } = await reader.read(buffer, filled, length - filled, from + filled));
  }
  return buffer.subarray(offset - from, Math.min(filled, offset - from + bytes));
}

/** The runs of blocks that are not all zeros. `content` was read at `start`. */
function listDataRuns(content: Buffer, start: number): Range[] {
  const runs: { offset: number; bytes: number }[] = [];
  for (const { offset, bytes } of splitRange({ offset: start, bytes: content.length }, BLOCK_BYTES)) {
    if (content.compare(ZEROS, 0, bytes, offset - start, offset - start + bytes) === 0) {
      continue;
    }
    const last = runs.at(-1);
    if (last !== undefined && last.offset + last.bytes === offset) {
      last.bytes += bytes;
    } else {
      runs.push({ offset, bytes });
    }
  }
  return runs;
}

async function writeZeros(file: FileHandle, { offset, bytes }: Range): Promise<void> {
  for (let done = 0; done < bytes;) {
    done += (await file.write(ZEROS, 0, bytes - done, offset + done)).bytesWritten;
  }
}
