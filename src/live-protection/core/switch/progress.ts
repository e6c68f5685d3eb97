/**
 * Progress, estimated time and convergence of a live migration.
 *
 * QEMU sends memory in passes, each with what the guest has changed during the one before. The copy ends only if the passes get
 * shorter. Disks are copied in one sweep that goes back for what was written, so what is left of them has to shrink.
 */
import type { MigrationReport, MigrationAbort } from "../../../replication/core/migration-spec.ts";

/** One poll of QEMU. Sizes are in bytes. */
export type CopySample = {
  readonly atMs: number;
  readonly totalBytes: number;
  readonly leftBytes: number;
  /** Only grows. */
  readonly sentBytes: number;
  /** The number of the pass over the memory; 0 while only disks are copied. */
  readonly pass: number;
};

export type CopyTrack = {
  readonly last: CopySample;
  /** The sample from which speed is counted, and the one that takes its place next. */
  readonly window: readonly [CopySample, CopySample];
  /** The last sample that showed progress towards convergence. */
  readonly lastProgress: CopySample;
  /** When anything was last seen to be sent. */
  readonly sentAtMs: number;
  /** The most that was left in the present pass, and in the one before. */
  readonly passBytes: readonly [number, number];
  /** The least that was ever left of the disks, or at the beginning of a pass. */
  readonly leastBytes: number;
};

const WINDOW_MS = 3_000;
/** A pass counts as shorter if it has less than this part of the shortest one before. */
const SHRINK_RATIO = 0.9;
/** A burst of writes is waited out for this long, and for as many passes. */
const MEMORY_STALL_LIMIT = { ms: 20_000, passes: 3 };
/** The other steps of a switch take several times as long, so a shorter pause is not worth another pass. */
const SHORT_PAUSE_MS = 10;
const DISKS_STALL_TIMEOUT_MS = 60_000;
const SILENCE_MS_MAX = 60_000;
const MIB = 2 ** 20;

export function trackCopy(track: CopyTrack | undefined, sample: CopySample): CopyTrack {
  if (track === undefined || (track.last.pass === 0) !== (sample.pass === 0)) {
    const { leftBytes, atMs } = sample;
    const initial = { last: sample, window: [sample, sample], lastProgress: sample, sentAtMs: atMs } as const;
    return { ...initial, passBytes: [leftBytes, leftBytes], leastBytes: Infinity };
  }
  const [, next] = track.window;
  return {
    ...track,
    ...(sample.pass === 0 ? trackDisks(track, sample) : trackMemory(track, sample)),
    last: sample,
    window: sample.atMs - next.atMs >= WINDOW_MS ? [next, sample] : track.window,
    sentAtMs: sample.sentBytes > track.last.sentBytes ? sample.atMs : track.sentAtMs,
  };
}

const trackDisks = ({ leastBytes }: CopyTrack, sample: CopySample): Partial<CopyTrack> =>
  sample.leftBytes < leastBytes ? { lastProgress: sample, leastBytes: sample.leftBytes } : {};

function trackMemory({ last, passBytes, leastBytes }: CopyTrack, sample: CopySample): Partial<CopyTrack> {
  const [present, before] = passBytes;
  if (sample.pass === last.pass) {
    return { passBytes: [Math.max(present, sample.leftBytes), before] };
  }
  const gain = present < leastBytes * SHRINK_RATIO ? { lastProgress: sample, leastBytes: present } : {};
  return { ...gain, passBytes: [sample.leftBytes, present] };
}

/** Estimates from the recent rate at which the backlog shrinks; there is no estimate while it does not. */
export function estimateProgress({
  last,
  window: [first],
}: CopyTrack): Pick<MigrationReport, "percent" | "leftBytes" | "secondsLeft"> {
  const { leftBytes, totalBytes } = last;
  const bytesPerMs = (first.leftBytes - leftBytes) / (last.atMs - first.atMs);
  return {
    percent: Math.max(0, Math.floor(100 * (1 - leftBytes / Math.max(totalBytes, 1)))),
    leftBytes,
    secondsLeft: bytesPerMs > 0 ? Math.ceil(leftBytes / bytesPerMs / 1_000) : undefined,
  };
}

const measureSinceProgress = ({
  last,
  lastProgress,
}: CopyTrack): { readonly passes: number; readonly waitedMs: number } => ({
  passes: last.pass - lastProgress.pass,
  waitedMs: last.atMs - lastProgress.atMs,
});

/**
 * The pause in which QEMU may send the rest of the memory now, in ms. QEMU stops the guest as soon as the rest fits, so with all of
 * `maxPauseMs` it would stop even an idle guest for that long. It gets all of it only once another pass gains nothing.
 */
export function choosePauseMs(track: CopyTrack | undefined, maxPauseMs: number): number {
  const { passes, waitedMs } = track === undefined ? { passes: 0, waitedMs: 0 } : measureSinceProgress(track);
  const isStalled = passes >= MEMORY_STALL_LIMIT.passes - 1 || (passes > 0 && waitedMs >= MEMORY_STALL_LIMIT.ms / 2);
  return isStalled ? maxPauseMs : Math.min(maxPauseMs, SHORT_PAUSE_MS);
}

export type ConvergenceFailure = MigrationAbort & { readonly neededPauseMs?: number };

/** Undefined while the copy may still converge. */
export function evaluateConvergence(track: CopyTrack): ConvergenceFailure | undefined {
  const { last, lastProgress, sentAtMs, passBytes } = track;
  if (last.atMs - sentAtMs >= SILENCE_MS_MAX) {
    return { reason: "TargetLost", message: `the other node has received nothing for ${SILENCE_MS_MAX / 1_000} s` };
  }
  const { passes, waitedMs } = measureSinceProgress(track);
  const bytesPerMs = (last.sentBytes - lastProgress.sentBytes) / waitedMs;
  if (!(bytesPerMs > 0)) {
    return undefined;
  }
  const speed = `${((bytesPerMs * 1_000) / MIB).toFixed(1)} MiB/s`;
  if (last.pass === 0) {
    const message = `the VM writes to its disks faster than they are copied (${speed})`;
    return waitedMs >= DISKS_STALL_TIMEOUT_MS ? { reason: "DisksTooBusy", message } : undefined;
  }
  if (waitedMs < MEMORY_STALL_LIMIT.ms || passes < MEMORY_STALL_LIMIT.passes) {
    return undefined;
  }
  const changedBytes = Math.max(...passBytes);
  const message =
    `the VM changes its memory faster than it is copied (${speed}): after ${last.pass} passes ` +
    `${Math.ceil(changedBytes / MIB)} MiB were still left`;
  return { reason: "MemoryTooBusy", message, neededPauseMs: Math.ceil(changedBytes / bytesPerMs) };
}
