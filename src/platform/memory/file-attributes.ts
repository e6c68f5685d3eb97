/** Extended attributes of open files. The calls run on libuv's pool, because the storage may stall. */
import { fgetxattrAsync, fsetxattrAsync } from "./libc.ts";

const VALUE_BYTES_MAX = 1024;

/** Undefined if the file has no such attribute, or cannot have any. */
export async function readFileAttribute(fd: number, name: string): Promise<string | undefined> {
  const value = Buffer.alloc(VALUE_BYTES_MAX);
  // SAFETY: the kernel writes at most `value.length` bytes, and the buffer is used again after the call.
  const bytes = await fgetxattrAsync(fd, name, value, value.length);
  return bytes < 0 ? undefined : value.toString("utf8", 0, bytes);
}

/** Returns false if the attribute cannot be set, as on a block device or on NFS before version 4.2. */
export async function tryWriteFileAttribute(fd: number, name: string, text: string): Promise<boolean> {
  const value = Buffer.from(text);
  // SAFETY: the kernel reads `value.length` bytes, and koffi retains the arguments until the call returns.
  return (await fsetxattrAsync(fd, name, value, value.length, 0)) === 0;
}
