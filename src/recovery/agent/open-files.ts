/** What a process of a pod has open. */
import { readdirSync } from "node:fs";
import { readLink } from "../../platform/linux/linux-process.ts";

/** The descriptors with that link text, as /proc/PID/fd/N. Only links are read, because a stat on a disk that hangs would block. */
export function listDescriptors(pid: number, link: string): readonly string[] {
  return readdirSync(`/proc/${pid}/fd`)
    .map((fd) => `/proc/${pid}/fd/${fd}`)
    .filter((path) => readLink(path) === link);
}
