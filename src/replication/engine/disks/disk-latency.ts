/**
 * Slow-disk detection against the disk's own latency baseline, so that an outlier is noticed before it delays the pair.
 * Pure functions; one observation covers the requests that completed in a few seconds.
 *
 * A disk is slow after two consecutive observations far above its baseline, and recovers after two that are not. The
 * baseline is the geometric mean of the observations that were not slow, so neither a slow hour nor a fast minute
 * dominates it.
 */
export type DiskLatency = {
  /** Logarithm of the baseline in milliseconds; undefined before the first observation. */
  readonly baselineLog: number | undefined;
  readonly observationCount: number;
  /** Number of consecutive observations that contradict `isSlow`. */
  readonly contraryCount: number;
  readonly isSlow: boolean;
  readonly meanMs: number;
  /** Requests that are still too few for an observation. */
  readonly pending: DiskLatencySample;
};

export type DiskLatencySample = { readonly count: number; readonly totalMs: number };

const EMPTY_SAMPLE: DiskLatencySample = { count: 0, totalMs: 0 };
export const initialDiskLatency: DiskLatency = {
  baselineLog: undefined,
  observationCount: 0,
  contraryCount: 0,
  isSlow: false,
  meanMs: 0,
  pending: EMPTY_SAMPLE,
};

/** Fewer requests are not significant, and the slowest disks complete no more in a few seconds. */
const REQUESTS_MIN = 4;
const WARM_UP_COUNT = 6;
const WEIGHT = 1 / 16;
const SLOW_FACTOR = 8;
const RECOVERY_FACTOR = 4;
/** A latency below this is never slow, because it delays nothing. */
const SLOW_MS_MIN = 30;
/** A latency of this much is slow, whatever the baseline. */
const SLOW_MS_ALWAYS = 250;
const CONSECUTIVE_COUNT = 2;

export function observeDiskLatency(latency: DiskLatency, sample: DiskLatencySample): DiskLatency {
  const count = latency.pending.count + sample.count;
  const totalMs = latency.pending.totalMs + sample.totalMs;
  if (count < REQUESTS_MIN) {
    return { ...latency, pending: { count, totalMs } };
  }
  const meanMs = totalMs / count;
  const isSampleSlow = exceedsThreshold(latency, meanMs);
  const contraryCount = isSampleSlow === latency.isSlow ? 0 : latency.contraryCount + 1;
  const isSlow = contraryCount >= CONSECUTIVE_COUNT ? isSampleSlow : latency.isSlow;
  return {
    ...(isSampleSlow ? latency : updateBaseline(latency, meanMs)),
    meanMs,
    pending: EMPTY_SAMPLE,
    isSlow,
    contraryCount: isSlow === latency.isSlow ? contraryCount : 0,
  };
}

export function baselineMsOf({ baselineLog }: DiskLatency): number {
  return baselineLog === undefined ? 0 : Math.exp(baselineLog);
}

function exceedsThreshold(latency: DiskLatency, meanMs: number): boolean {
  if (meanMs >= SLOW_MS_ALWAYS) {
    return true;
  }
  const factor = latency.isSlow ? RECOVERY_FACTOR : SLOW_FACTOR;
  // Without a baseline the fixed threshold applies, and recovery needs half of it, as usual.
  const baselineMs = latency.observationCount < WARM_UP_COUNT ? SLOW_MS_ALWAYS / SLOW_FACTOR : baselineMsOf(latency);
  return meanMs > Math.max(SLOW_MS_MIN, factor * baselineMs);
}

function updateBaseline(latency: DiskLatency, meanMs: number): DiskLatency {
  const log = Math.log(Math.max(0.01, meanMs));
  const { baselineLog = log, observationCount } = latency;
  const weight = Math.max(WEIGHT, 1 / (observationCount + 1));
  return {
    ...latency,
    baselineLog: baselineLog + weight * (log - baselineLog),
    observationCount: observationCount + 1,
  };
}
