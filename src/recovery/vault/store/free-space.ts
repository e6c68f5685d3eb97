/**
 * Free space accounting for a store's volume, which others may fill as well.
 *
 * New points and S3 copies leave two reserves free. Merges may use the first. The second, half as large, is only for VMs that are
 * started at the vault: a full vault must still be able to recover them.
 */
import { statfs } from "node:fs/promises";
import { VaultStoreFailure } from "./vault-store-failure.ts";

export type MeasuredSpace = {
  /** The space for new points; negative once a reserve is touched. */
  readonly freeBytes: number;
  /** Both reserves together. */
  readonly reserveBytes: number;
  /** The space for merges. */
  readonly mergeBytes: number;
};

const RESERVE_BYTES_MAX = 2 * 1024 ** 3;
const RESERVE_DIVISOR = 20;
const REMEASURE_BYTES = 16 * 1024 * 1024;
/** A merge up to this size may use any free space, because only merges free up a full volume. */
const SMALL_MERGE_BYTES = 1024 * 1024;

export class FreeSpace {
  // All stores of a vault share one volume. Counted for each alone, many of them together would overrun the reserves.
  static #uncheckedBytes = REMEASURE_BYTES;
  static #claimedBytes = 0;
  readonly #directory: string;
  readonly #mergeReserveBytes: number | undefined;

  constructor(directory: string, mergeReserveBytes: number | undefined) {
    this.#directory = directory;
    this.#mergeReserveBytes = mergeReserveBytes;
  }

  /** Counts `bytes` as written. Returns false when it is time to measure the free space again. */
  consume(bytes: number): boolean {
    FreeSpace.#uncheckedBytes += bytes;
    return FreeSpace.#uncheckedBytes < REMEASURE_BYTES;
  }

  async measure(): Promise<MeasuredSpace> {
    const { bavail, blocks, bsize } = await statfs(this.#directory);
    const availableBytes = bavail * bsize;
    const forMerges =
      this.#mergeReserveBytes ?? Math.min(RESERVE_BYTES_MAX, Math.floor((blocks * bsize) / RESERVE_DIVISOR));
    const forStarts = Math.floor(forMerges / 2);
    const freeBytes = availableBytes - forMerges - forStarts;
    FreeSpace.#uncheckedBytes = Math.max(0, REMEASURE_BYTES - freeBytes);
    const mergeBytes = Math.max(availableBytes - forStarts, Math.min(availableBytes, SMALL_MERGE_BYTES));
    return { freeBytes, reserveBytes: forMerges + forStarts, mergeBytes };
  }

  /** Runs a step of a merge that takes up to `bytes`. Throws StoreFull if it does not fit beside the steps of other merges. */
  async claim(bytes: number, step: () => Promise<unknown>): Promise<void> {
    const { mergeBytes } = await this.measure();
    if (bytes > 0 && bytes + FreeSpace.#claimedBytes > mergeBytes) {
      const remedy = "enlarge the volume, or keep points for a shorter time";
      throw new VaultStoreFailure("StoreFull", `the volume of ${this.#directory} has no space for a merge; ${remedy}`);
    }
    FreeSpace.#claimedBytes += bytes;
    try {
      await step();
    } finally {
      FreeSpace.#claimedBytes -= bytes;
    }
  }
}

const DAY_MS = 24 * 60 * 60_000;
const HOUR_MS = 60 * 60_000;

/**
 * Returns how many more bytes a guest's points take each day, from the store's size when each was committed. Returns null if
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
