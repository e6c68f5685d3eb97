/** An engine's report that a disk cannot grow for lack of space. The operator acts on it, so every release has the same text. */
import { formatSize } from "../../lib/size.ts";

export const formatShortVolume = (node: string, capacity: number, bytes: number): string =>
  `the volume on ${node} has space for ${formatSize(capacity)}, and the disk needs ${formatSize(bytes)}: expand it`;

/** Returns the node, and the report without its remedy. Undefined for any other text. */
export function parseShortVolume(growth = ""): { readonly node: string; readonly cause: string } | undefined {
  const [cause, node] = /^the volume on (\S+) has space for [^:]*/.exec(growth) ?? [];
  return cause === undefined || node === undefined ? undefined : { node, cause };
}

/** True if `cause`, from {@link parseShortVolume}, is about a disk of this size. It may still be about an earlier request. */
export const isShortageFor = (cause: string, bytes: number): boolean => cause.endsWith(` ${formatSize(bytes)}`);
