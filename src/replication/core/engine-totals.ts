/** Cumulative counters that only the engine can measure. The agent adds the kernel's and serves them at `GET /figures`. */

/** Maximum age of cached totals: slightly longer than the interval between engine reports. */
export const TOTALS_AGE_MS_MAX = 1_250;
/** Maximum age of cached balloon statistics. No monitoring rule needs them, and reading them wakes QEMU. */
export const BALLOON_AGE_MS_MAX = 300_000;

/** The count and total duration of an operation. */
export type TimeTotal = { readonly count: number; readonly ms: number };

/** The latest statistics from the guest's balloon driver; values that it does not report are absent. */
export type BalloonStatistics = {
  readonly availableBytes?: number | undefined;
  /** Since the guest's kernel booted. */
  readonly swappedInBytes?: number | undefined;
};

/** A QEMU with its vCPU thread ids. All ids are in the engine's and the agent's pid namespace. */
export type QemuThreads = { readonly pid: number; readonly startTime: string; readonly vcpuThreads: readonly number[] };

export type EngineTotals = {
  /** Changes whenever the totals reset: with a new engine, a new QEMU, or the activation of a standby's QEMU. */
  readonly instance: string;
  /** The time after sending for which the agent may serve these totals before it queries the engine again. */
  readonly freshForMs: number;
  readonly qemu?: QemuThreads | undefined;
  /** On a primary, the guest's reads, writes and flushes; on a standby, the engine's writes and syncs. */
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
