/**
 * Atomic file replacement that works on a full file system, unless that is copy-on-write. A spare file of the same size is
 * overwritten in place, and then the two exchange their names. The file itself is never written: a power loss could tear it.
 */
import { constants } from "node:fs";
import { open, rename, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { syncPath, TEMPORARY_SUFFIX } from "../linux/atomic-file.ts";
import { renameat2Async } from "./libc.ts";

const AT_FDCWD = -100;
const RENAME_EXCHANGE = 2;
const IN_PLACE = constants.O_WRONLY | constants.O_CREAT | constants.O_NOFOLLOW;

const measure = async (path: string): Promise<number> => (await stat(path).catch(() => undefined))?.size ?? 0;

/** Resolves when `text` is durable. It is padded with spaces, so that a later text of up to `reservedBytes` needs no new blocks. */
export async function replaceReservedFile(path: string, text: string, reservedBytes: number): Promise<void> {
  const spare = path + TEMPORARY_SUFFIX;
  // Until the previous exchange is durable, the spare is the file that a power loss would leave.
  await syncPath(dirname(path));
  await overwrite(spare, text, reservedBytes);
  // SAFETY: koffi retains its copies of the strings until the call returns.
  if ((await renameat2Async(AT_FDCWD, spare, AT_FDCWD, path, RENAME_EXCHANGE)) !== 0) {
    await rename(spare, path); // The file is new, or its file system cannot exchange names.
  }
  await syncPath(dirname(path));
  if ((await measure(spare)) < reservedBytes) {
    await overwrite(spare, "", reservedBytes).catch(() => undefined); // The next call repeats this, and reports the error.
  }
}

async function overwrite(path: string, text: string, bytesMin: number): Promise<void> {
  const file = await open(path, IN_PLACE, 0o600);
  try {
    const content = Buffer.alloc(Math.max(Buffer.byteLength(text), bytesMin, (await file.stat()).size), " ");
    content.write(text);
    await file.writeFile(content);
    await file.datasync();
  } finally {
    await file.close();
  }
}
