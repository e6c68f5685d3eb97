/** How much a store may still write to its volume, which others may fill as well. */
import { statfs } from "node:fs/promises";

const RESERVE_BYTES_MAX = 2 * 1024 ** 3;
const RESERVE_SHARE = 20;
const LOOK_AGAIN_BYTES = 16 * 1024 * 1024;

export class FreeSpace {
  readonly #directory: string;
  readonly #reserveBytes: number | undefined;
  #uncheckedBytes = LOOK_AGAIN_BYTES;

  constructor(directory: string, reserveBytes: number | undefined) {
    this.#directory = directory;
    this.#reserveBytes = reserveBytes;
  }

  /** Counts `bytes` as written. Returns false when it is time to measure the free space again. */
  take(bytes: number): boolean {
    this.#uncheckedBytes += bytes;
    return this.#uncheckedBytes < LOOK_AGAIN_BYTES;
  }

  /**
   * `freeBytes` is the room for new points, and negative once the reserve is touched. `reserveBytes` is kept free for
   * merging.
   */
  async measure(): Promise<{ readonly freeBytes: number; readonly reserveBytes: number }> {
    const { bavail, blocks, bsize } = await statfs(this.#directory);
    const reserveBytes =
      this.#reserveBytes ?? Math.min(RESERVE_BYTES_MAX, Math.floor((blocks * bsize) / RESERVE_SHARE));
    this.#uncheckedBytes = 0;
    return { freeBytes: bavail * bsize - reserveBytes, reserveBytes };
  }
}

const DAY_MS = 24 * 60 * 60_000;
const HOUR_MS = 60 * 60_000;

/**
 * Returns how many more bytes a guest's points take each day, from the store's size when each was kept. Returns null if
 * the points span less than an hour.
 */
export function growthPerDay(
  points: readonly { readonly ranMs: number; readonly storedBytes: number }[],
): number | null {
  const newest = points.at(-1);
  if (newest === undefined) {
    return null;
  }
  const isOlderBy = (ms: number) => (point: { readonly ranMs: number }) => newest.ranMs - point.ranMs >= ms;
  const before = points.findLast(isOlderBy(DAY_MS)) ?? points.find(isOlderBy(HOUR_MS));
  return before === undefined
    ? null
    : Math.round(((newest.storedBytes - before.storedBytes) / (newest.ranMs - before.ranMs)) * DAY_MS);
}
