/** Writes a whole buffer, which one system call may not do. */
import type { FileHandle } from "node:fs/promises";

export async function writeAll(file: FileHandle, data: Buffer, offset: number): Promise<void> {
  let written = 0;
  while (written < data.length) {
    const { bytesWritten } = await file.write(data, written, data.length - written, offset + written);
    written += bytesWritten;
  }
}
