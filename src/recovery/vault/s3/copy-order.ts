/** Orders the copies of a VM. Point numbers cannot do that, because they repeat after a vault was lost or restored. */
import { isFromFuture } from "../../../lib/elapsed.ts";
import type { CopyManifest } from "./copy-manifest.ts";

type DatedCopy = {
  readonly manifest: Pick<CopyManifest, "keptAt" | "copiedAt">;
  /** By the store's clock; 0 if unknown. */
  readonly storedAtMs: number;
};

/** A time that the vault recorded under a clock that was ahead would otherwise outrank all later copies. */
function correctTime(time: string, storedAtMs: number): number {
  const timeMs = Date.parse(time);
  return storedAtMs > 0 && isFromFuture(timeMs, storedAtMs) ? storedAtMs : timeMs;
}

/** A renewed point has several copies. The latest comes first, because the store may have expired layers of the others. */
export function sortNewestFirst<Copy extends DatedCopy>(copies: readonly Copy[]): Copy[] {
  const firstStoredAtMs = new Map<string, number>();
  for (const { manifest, storedAtMs } of copies) {
    firstStoredAtMs.set(manifest.keptAt, Math.min(storedAtMs, firstStoredAtMs.get(manifest.keptAt) ?? Infinity));
  }
  const committedMs = ({ manifest: { keptAt } }: Copy): number => correctTime(keptAt, firstStoredAtMs.get(keptAt) ?? 0);
  const copiedMs = ({ manifest, storedAtMs }: Copy): number => correctTime(manifest.copiedAt, storedAtMs);
  return copies.toSorted((a, b) => committedMs(b) - committedMs(a) || copiedMs(b) - copiedMs(a));
}
