/** What a process of a pod has open. */
import { readdirSync, readlinkSync } from "node:fs";

/** The descriptors with that link text, as /proc/PID/fd/N. Only links are read, because a stat on a disk that hangs would block. */
export function listDescriptors(pid: number, link: string): readonly string[] {
  return readdirSync(`/proc/${pid}/fd`)
    .map((fd) => `/proc/${pid}/fd/${fd}`)
    .filter((path) => readLinkText(path) === link);
}

/** Undefined for what is no symbolic link. */
export function readLinkText(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined;
  }
}
