/** Writes whole buffers, which one system call may not do. */
import type { FileHandle } from "node:fs/promises";
import { writeList } from "../../../platform/memory/engine-routines.ts";
import { countContiguous, type DataWrite } from "./write-queue.ts";

export async function writeAll(file: FileHandle, data: Buffer, offset: number): Promise<void> {
  let written = 0;
  while (written < data.length) {
    const { bytesWritten } = await file.write(data, written, data.length - written, offset + written);
    written += bytesWritten;
  }
}

/** Applies the writes in their order, with one request to a worker thread unless one of them is short. */
export async function writeBatch(file: FileHandle, writes: readonly DataWrite[]): Promise<void> {
  if (countContiguous(writes) < writes.length) {
    for (const { data, offset } of await writeList(file.fd, writes)) {
      await writeAll(file, data, offset);
    }
    return;
  }
  const offset = writes[0]?.offset ?? 0;
  const parts = writes.map(({ data }) => data);
  const total = parts.reduce((sum, part) => sum + part.length, 0);
  const { bytesWritten } = await file.writev(parts, offset);
  if (bytesWritten < total) {
    // A short write of a regular file means that the volume is full; the next write reports the error.
    await writeAll(file, Buffer.concat(parts).subarray(bytesWritten), offset + bytesWritten);
  }
}

/** Applies the writes, which may be none, and syncs the file. */
export async function writeAndSync(file: FileHandle, writes: readonly DataWrite[]): Promise<void> {
  const rest = writes.length === 0 ? [] : await writeList(file.fd, writes, true);
  for (const { data, offset } of rest) {
    await writeAll(file, data, offset);
  }
  if (writes.length === 0 || rest.length > 0) {
    await file.datasync();
  }
}
