/** Reads a file that a user wrote, with a size limit: the path may name a disk image or a device by mistake. */
import { closeSync, openSync, readSync } from "node:fs";
import { decodePem, decodeText } from "../../lib/decode-text.ts";

const MIB_MAX = 8;
const CHUNK_BYTES = 64 * 1024;

/** Throws the error of the system call, one about the size, or a TextFailure. */
export const readConfigText = (path: string): string => decodeText(readBytes(path));

/** Throws like {@link readConfigText}. */
export const readPemText = (path: string): string => decodePem(readBytes(path));

/** For libraries that take the bytes of a PEM file, and read only UTF-8. */
export const readPemFile = (path: string): Buffer => Buffer.from(readPemText(path));

export const readStandardInput = (): string => decodeText(readToEnd(0));

/** Also reads pipes, whose size is not known in advance. */
function readBytes(path: string): Buffer {
  const descriptor = openSync(path, "r");
  try {
    return readToEnd(descriptor);
  } finally {
    closeSync(descriptor);
  }
}

function readToEnd(descriptor: number): Buffer {
  const chunks: Buffer[] = [];
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  for (let totalBytes = 0; totalBytes <= MIB_MAX * 2 ** 20;) {
    const bytes = readSync(descriptor, buffer);
    if (bytes === 0) {
      return Buffer.concat(chunks);
    }
    chunks.push(Buffer.from(buffer.subarray(0, bytes)));
    totalBytes += bytes;
  }
  throw new RangeError(`the file is larger than ${MIB_MAX} MiB`);
}
