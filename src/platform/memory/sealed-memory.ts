/** Finds and maps a memfd of the shim that has a fixed size. */
import { closeSync } from "node:fs";
import { mapPodFile } from "./pod-files.ts";
import { openMemfd } from "./shim.ts";

export type SealedMemory = { readonly fd: number; readonly bytes: ArrayBuffer };

/** Undefined if the shim lacks that memory, or has not sealed it. Nothing may access `bytes` once `opened` is disposed of. */
export function mapSealedMemory(
  pid: number,
  link: string,
  size: number,
  opened: DisposableStack,
): SealedMemory | undefined {
  const fd = openMemfd(pid, link);
  if (fd === undefined) {
    return undefined;
  }
  const bytes = mapPodFile(opened.adopt(fd, closeSync), size, opened);
  return bytes && { fd, bytes };
}
