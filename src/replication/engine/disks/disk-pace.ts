/**
 * Whether a disk has become slow, by its own history: an outlier is noticed before requests take so long that they hold the pair
 * up. Pure: one observation is the requests that ended in a few seconds.
 *
 * A disk is slow when two observations in a row are far above what is usual for it, and well again after two that are not. What
 * is usual is the geometric mean of those that were not slow: one slow hour must not become usual, nor one fast minute.
 */
export type DiskPace = {
  /** Logarithm of the usual milliseconds; undefined before anything was seen. */
  readonly usualLog: number | undefined;
  readonly seenCount: number;
  /** How many observations in a row have contradicted `isSlow`. */
  readonly againstCount: number;
  readonly isSlow: boolean;
  readonly meanMs: number;
  /** Requests that were too few to say anything yet. */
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

/** Fewer requests say nothing about a disk's pace, and the slowest disks finish no more in a few seconds. */
const REQUESTS_MIN = 4;
const LEARN_COUNT = 6;
const WEIGHT = 1 / 16;
const SLOW_FACTOR = 8;
const WELL_FACTOR = 4;
/** A disk that answers faster than this is never slow, because it holds nothing up. */
const SLOW_MS_MIN = 30;
/** A disk that takes this long is slow, whatever is usual for it. */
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
  // A disk without a history is slow from the fixed line on, and is well again only at half of that, like any other.
  const usualMs = pace.seenCount < LEARN_COUNT ? SLOW_MS_ALWAYS / SLOW_FACTOR : usualMsOf(pace);
  return meanMs > Math.max(SLOW_MS_MIN, factor * usualMs);
}

function learn(pace: DiskPace, meanMs: number): DiskPace {
  const log = Math.log(Math.max(0.01, meanMs));
  const { usualLog = log, seenCount } = pace;
  const weight = Math.max(WEIGHT, 1 / (seenCount + 1));
  return { ...pace, usualLog: usualLog + weight * (log - usualLog), seenCount: seenCount + 1 };
}
