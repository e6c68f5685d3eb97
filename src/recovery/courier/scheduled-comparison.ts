/**
 * Compares the disks with the vault, one slice at a time between points. Each point builds on the previous one, so a change that no
 * engine saw would otherwise be missing from all later points.
 *
 * A pass is spread evenly over its period, so that the VMs of a site never load their vault all at once.
 */
import { join } from "node:path";
import { readStateFile, writeStateFile } from "../../platform/linux/state-file.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import type { CourierConfig } from "../../replication/core/journal/recovery-spec.ts";
import { COMPARED_GRANULES_MAX, type LoggedDisk } from "../../replication/core/journal/source-port.ts";
import { CourierFailure } from "./courier-failure.ts";
import type { CourierStatus } from "./courier-status.ts";
import { findDiffering } from "./disk-shipping.ts";
import { MARK_GRANULE_BYTES } from "./marked-runs.ts";
import type { SourceLink } from "./source-link.ts";
import type { VaultLink } from "./vault-link.ts";

export type ScheduledComparisonOptions = {
  readonly config: CourierConfig;
  readonly disks: readonly LoggedDisk[];
  readonly source: SourceLink;
  readonly vault: VaultLink;
  readonly status: CourierStatus;
  readonly log: Log;
};

/** Saved after each slice, because few couriers live for a whole pass. */
type Progress = {
  readonly version: 1;
  /** Counted over all disks. */
  readonly nextSlice: number;
  readonly lastSliceAtMs: number;
  /** How many more slices are compared without a delay. One mismatch makes others likely, so a fast pass follows it. */
  readonly urgentSlices: number;
  readonly completedAtMs: number | null;
  readonly mismatchedBytes: number;
};

const PERIOD_MS = 30 * 86_400_000;
const START = {
  version: 1,
  nextSlice: 0,
  lastSliceAtMs: 0,
  urgentSlices: 0,
  completedAtMs: null,
  mismatchedBytes: 0,
} as const;

const countSlices = ({ bytes }: LoggedDisk): number => Math.ceil(bytes / (COMPARED_GRANULES_MAX * MARK_GRANULE_BYTES));

export class ScheduledComparison {
  readonly #options: ScheduledComparisonOptions;
  readonly #path: string;
  #progress: Progress;

  constructor(options: ScheduledComparisonOptions) {
    const { directory, guest } = options.config.order;
    this.#options = options;
    this.#path = join(directory, `${guest.uid}.comparison.json`);
    const saved = readStateFile(this.#path) as Partial<Progress> | undefined;
    this.#progress = saved?.version === 1 ? { ...START, ...saved } : START;
    if (this.#progress === START) {
      this.#save({ ...START, lastSliceAtMs: Date.now() });
    }
    this.#report();
  }

  /** Compares the next slice if it is due. Call it only while the vault has received nothing since its newest point. */
  async advance(): Promise<void> {
    const { config, disks } = this.#options;
    const before = this.#progress;
    const count = disks.reduce((sum, disk) => sum + countSlices(disk), 0);
    // The absolute value covers a clock that was set back.
    const isDue = Math.abs(Date.now() - before.lastSliceAtMs) >= (config.comparisonPeriodMs ?? PERIOD_MS) / count;
    if (!isDue && before.urgentSlices === 0) {
      return;
    }
    const mismatched = await this.#compareSlice(before.nextSlice % count);
    const nextSlice = (before.nextSlice + 1) % count;
    this.#save({
      version: 1,
      nextSlice,
      lastSliceAtMs: Date.now(),
      urgentSlices: mismatched > 0 && before.urgentSlices === 0 ? count - 1 : Math.max(0, before.urgentSlices - 1),
      completedAtMs: nextSlice === 0 ? Date.now() : before.completedAtMs,
      mismatchedBytes: before.mismatchedBytes + mismatched * MARK_GRANULE_BYTES,
    });
    this.#report();
  }

  /** Returns the number of mismatched granules. */
  async #compareSlice(slice: number): Promise<number> {
    let rest = slice;
    for (const [index, disk] of this.#options.disks.entries()) {
      if (rest < countSlices(disk)) {
        return this.#compare(index, disk, rest * COMPARED_GRANULES_MAX).catch((error: unknown) => {
          if (!(error instanceof CourierFailure) || error.detail.code !== "DiskReadFailed") {
            throw error;
          }
          // Points are made of logs, so a bad sector must not end them.
          this.#options.log.error({ error }, "cannot compare a part of a disk with the vault");
          return 0;
        });
      }
      rest -= countSlices(disk);
    }
    return 0;
  }

  async #compare(index: number, disk: LoggedDisk, first: number): Promise<number> {
    const { source, vault, log } = this.#options;
    const run = { first, count: Math.min(COMPARED_GRANULES_MAX, Math.ceil(disk.bytes / MARK_GRANULE_BYTES) - first) };
    const hashes = await vault.requestHashes(index, run);
    const differing = await findDiffering(disk, run, hashes);
    const suspects = differing.length === 0 ? [] : await source.findMismatched(index, differing, false);
    if (suspects.length === 0) {
      return 0;
    }
    // A write that was in flight during the first read has reached both the disk and the engine by now.
    const confirmed = (await findDiffering(disk, run, hashes)).filter((granule) => suspects.includes(granule));
    const { length } = await source.findMismatched(index, confirmed, true);
    if (length > 0) {
      const found = { disk: disk.id, offset: first * MARK_GRANULE_BYTES, mismatchedBytes: length * MARK_GRANULE_BYTES };
      log.error(
        found,
        "the vault differs from the disk; the next recovery point corrects that, earlier ones may be wrong",
      );
    }
    return length;
  }

  #report(): void {
    const { completedAtMs, mismatchedBytes } = this.#progress;
    this.#options.status.comparison = { completedAtMs, mismatchedBytes };
  }

  #save(progress: Progress): void {
    this.#progress = progress;
    try {
      writeStateFile(this.#path, progress);
    } catch (error) {
      this.#options.log.warn({ error, path: this.#path }, "cannot save the progress of the comparison with the vault");
    }
  }
}
