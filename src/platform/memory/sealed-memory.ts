/** Finds and maps a memfd of the shim that has a fixed size. */
import { closeSync } from "node:fs";
import { mapPodFile } from "./pod-files.ts";
import { openMemfd } from "./shim.ts";

export type SealedMemory = { readonly fd: number; readonly bytes: ArrayBuffer };

/** Undefined if the shim is of a release without that memory, or without its seal. Nothing may access `bytes` once `opened` is disposed of. */
export function mapSealedMemory(
  pid: number,
  link: string,
  size: number,
  opened: DisposableStack,
): SealedMemory | undefined {
  const fd = openMemfd(pid, link);
  const bytes = fd === undefined ? undefined : mapPodFile(opened.adopt(fd, closeSync), size, opened);
  return fd === undefined || bytes === undefined ? undefined : { fd, bytes };
}
