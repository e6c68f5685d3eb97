/** Maps a memfd of the shim. The pod could truncate one that is not sealed, and an access would then crash this process. */
import { closeSync } from "node:fs";
import { cannotShrink, openMapping } from "./libc.ts";
import { openMemfd } from "./shim.ts";

export type SealedMemory = { readonly fd: number; readonly bytes: ArrayBuffer };

/** Undefined if the shim is of a release without that memory. Nothing may access `bytes` once `opened` is disposed of. */
export function mapSealedMemory(
  pid: number,
  link: string,
  size: number,
  opened: DisposableStack,
): SealedMemory | undefined {
  const fd = openMemfd(pid, link);
  if (fd === undefined || !cannotShrink(opened.adopt(fd, closeSync), size)) {
    return undefined;
  }
  return { fd, bytes: opened.adopt(openMapping(fd, size), (mapping) => mapping.close()).bytes };
}
