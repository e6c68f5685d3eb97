/** Proves that a file was not modified between two moments. Unlike the mtime, the ctime cannot be set back. */
import { type BigIntStats, statSync } from "node:fs";
import { pinFile } from "./pinned-path.ts";

/** Null for a block device, whose node records no writes. */
export const encodeFileStamp = (stats: BigIntStats): string | null =>
  stats.isFile() ? [stats.dev, stats.ino, stats.size, stats.ctimeNs].join(":") : null;

export function readFileStamp(name: string): string | null {
  try {
    return encodeFileStamp(pinFile(name).use((path) => statSync(path, { bigint: true })));
  } catch {
    return null;
  }
}

/** False also if there is no proof. `stamps` is keyed by the files' ids. */
export const areUnmodified = (
  files: readonly { readonly id: string; readonly path: string }[],
  stamps: Readonly<Record<string, string | null>> = {},
): boolean => files.every(({ id, path }) => typeof stamps[id] === "string" && stamps[id] === readFileStamp(path));
