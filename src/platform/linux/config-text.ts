/** Reads a file that a user wrote, with a size limit: the path may name a disk image or a device by mistake. */
import { closeSync, openSync, readSync } from "node:fs";
import { decodeText } from "../../lib/decode-text.ts";

const MIB_MAX = 8;
const CHUNK_BYTES = 64 * 1024;

/** Also reads pipes, whose size is not known in advance. Throws the error of the system call, or one about the size. */
export function readConfigText(path: string): string {
  const descriptor = openSync(path, "r");
  try {
    return readToEnd(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

/** For libraries that take the bytes of a PEM file, and read only UTF-8 in lines that end with a line feed. */
export const readPemFile = (path: string): Buffer => Buffer.from(readConfigText(path).replace(/\r(?!\n)/g, "\n"));

export const readStandardInput = (): string => readToEnd(0);

function readToEnd(descriptor: number): string {
  const chunks: Buffer[] = [];
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  for (let totalBytes = 0; totalBytes <= MIB_MAX * 2 ** 20;) {
    const bytes = readSync(descriptor, buffer);
    if (bytes === 0) {
      return decodeText(Buffer.concat(chunks));
    }
    chunks.push(Buffer.from(buffer.subarray(0, bytes)));
    totalBytes += bytes;
  }
  throw new RangeError(`the file is larger than ${MIB_MAX} MiB`);
}
