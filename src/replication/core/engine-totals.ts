/** What only an engine can know of the layers below its guest. Its agent adds what the kernel knows, and answers `GET /figures`. */

/** Totals answer a request for figures until they are so old: a little longer than from one report of an engine to its next. */
export const TOTALS_AGE_MS_MAX = 1_250;
/** The statistics of a balloon answer a request for so long. No rule of the monitor needs them, and reading them wakes QEMU. */
export const BALLOON_AGE_MS_MAX = 300_000;

/** How often something happened, and how long that took together. */
export type TimeTotal = { readonly count: number; readonly ms: number };

/** What the guest's balloon driver told last; a figure that the driver does not know is absent. */
export type BalloonStatistics = {
  readonly availableBytes?: number | undefined;
  /** Since the guest's kernel booted. */
  readonly swappedInBytes?: number | undefined;
};

/** A QEMU, with the ids of the threads that run its virtual CPUs. All ids are those of the engine's and the agent's pid namespace. */
export type QemuThreads = { readonly pid: number; readonly startTime: string; readonly vcpuThreads: readonly number[] };

export type EngineTotals = {
  /** Changes whenever a total begins anew: with another engine, with another QEMU, and when a QEMU that waited runs the guest. */
  readonly instance: string;
  /** For how long after their sending these totals answer a request for figures; after that the agent asks the engine. */
  readonly freshForMs: number;
  readonly qemu?: QemuThreads | undefined;
  /** Where the guest runs, its reads, writes and flushes; at a standby, the engine's writes and syncs. */
  readonly disks?: readonly (TimeTotal & { readonly id: string })[] | undefined;
  readonly hold?: TimeTotal | undefined;
  readonly packetsCount?: number | undefined;
  readonly checkpoints?: CheckpointTotals | undefined;
  readonly balloon?: BalloonStatistics | undefined;
};

export type CheckpointTotals = {
  readonly count: number;
  readonly dirtyPagesCount: number;
  readonly sentBytes: number;
  /** By CheckpointPhase; a phase that never happened is absent. */
  readonly phases: Readonly<Record<string, TimeTotal>>;
};
