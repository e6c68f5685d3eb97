/** Recognizes a QEMU whose shim no engine accepts. It takes no lock and makes no foreign call, so an engine may hold the shim. */
import { closeSync, readSync } from "node:fs";
import { hasErrorCode } from "../../lib/failure.ts";
import { reopenDescriptor } from "../linux/pinned-files.ts";
import { listDescriptors } from "../linux/pod-descriptors.ts";
import { SHIM_LINK, SHIM_MAGIC, WORD } from "./shim-layout.ts";

/** The shims before 0.5.0 have the same SHIM_VERSION, but leave this word zero. */
export const isOutdatedHeader = (header: Int32Array): boolean =>
  header[WORD.magic] === SHIM_MAGIC && header[WORD.readsLeaseEnd] === 0;

/** True if QEMU `pid` was started with the shim of a release before 0.5.0. False without a shim, or if QEMU has exited. */
export function hasOutdatedShim(pid: number): boolean {
  const fd = openHeader(pid);
  if (fd === undefined) {
    return false;
  }
  try {
    const header = new Int32Array(WORD.readsLeaseEnd + 1);
    readSync(fd, header, 0, header.byteLength, 0);
    return isOutdatedHeader(header);
  } finally {
    closeSync(fd);
  }
}

function openHeader(pid: number): number | undefined {
  try {
    const [path] = listDescriptors(pid, SHIM_LINK);
    return path === undefined ? undefined : reopenDescriptor(path, SHIM_LINK);
  } catch (error) {
    if (hasErrorCode(error, "ENOENT")) {
      return undefined;
    }
    throw error;
  }
}
