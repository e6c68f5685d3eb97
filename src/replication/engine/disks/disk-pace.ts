/**
 * Slow-disk detection against the disk's own latency baseline, so that an outlier is noticed before it delays the pair.
 * Pure functions; one observation covers the requests that completed in a few seconds.
 *
 * A disk is slow after two consecutive observations far above its baseline, and recovers after two that are not. The
 * baseline is the geometric mean of the observations that were not slow, so neither a slow hour nor a fast minute
 * dominates it.
 */
export type DiskPace = {
  /** Logarithm of the baseline in milliseconds; undefined before the first observation. */
  readonly usualLog: number | undefined;
  readonly seenCount: number;
  /** Number of consecutive observations that contradict `isSlow`. */
  readonly againstCount: number;
  readonly isSlow: boolean;
  readonly meanMs: number;
  /** Requests that are still too few for an observation. */
  readonly gathered: PaceSample;
};

export type PaceSample = { readonly count: number; readonly totalMs: number };

const NOTHING: PaceSample = { count: 0, totalMs: 0 };
export const freshDiskPace: DiskPace = {
  usualLog: undefined,
  seenCount: 0,
  againstCount: 0,
  isSlow: false,
  meanMs: 0,
  gathered: NOTHING,
};

/** Fewer requests are not significant, and the slowest disks complete no more in a few seconds. */
const REQUESTS_MIN = 4;
const LEARN_COUNT = 6;
const WEIGHT = 1 / 16;
const SLOW_FACTOR = 8;
const WELL_FACTOR = 4;
/** A latency below this is never slow, because it delays nothing. */
const SLOW_MS_MIN = 30;
/** A latency of this much is slow, whatever the baseline. */
const SLOW_MS_ALWAYS = 250;
const IN_A_ROW = 2;

export function observePace(pace: DiskPace, sample: PaceSample): DiskPace {
  const count = pace.gathered.count + sample.count;
  const totalMs = pace.gathered.totalMs + sample.totalMs;
  if (count < REQUESTS_MIN) {
    return { ...pace, gathered: { count, totalMs } };
  }
  const meanMs = totalMs / count;
  const seems = seemsSlow(pace, meanMs);
  const againstCount = seems === pace.isSlow ? 0 : pace.againstCount + 1;
  const isSlow = againstCount >= IN_A_ROW ? seems : pace.isSlow;
  return {
    ...(seems ? pace : learn(pace, meanMs)),
    meanMs,
    gathered: NOTHING,
    isSlow,
    againstCount: isSlow === pace.isSlow ? againstCount : 0,
  };
}

export function usualMsOf({ usualLog }: DiskPace): number {
  return usualLog === undefined ? 0 : Math.exp(usualLog);
}

function seemsSlow(pace: DiskPace, meanMs: number): boolean {
  if (meanMs >= SLOW_MS_ALWAYS) {
    return true;
  }
  const factor = pace.isSlow ? WELL_FACTOR : SLOW_FACTOR;
  // Without a baseline the fixed threshold applies, and recovery needs half of it, as usual.
  const usualMs = pace.seenCount < LEARN_COUNT ? SLOW_MS_ALWAYS / SLOW_FACTOR : usualMsOf(pace);
  return meanMs > Math.max(SLOW_MS_MIN, factor * usualMs);
}

function learn(pace: DiskPace, meanMs: number): DiskPace {
  const log = Math.log(Math.max(0.01, meanMs));
  const { usualLog = log, seenCount } = pace;
  const weight = Math.max(WEIGHT, 1 / (seenCount + 1));
  return { ...pace, usualLog: usualLog + weight * (log - usualLog), seenCount: seenCount + 1 };
}
