/** Latency statistics for client reports. */

export type LatencyStats = {
  readonly count: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly meanMs: number;
};

/** Computes nearest-rank quantiles. All fields are zero without samples. */
export function summarizeLatencies(samplesMs: readonly number[]): LatencyStats {
  const sorted = Float64Array.from(samplesMs).sort();
  const at = (quantile: number): number => round(sorted[Math.max(0, Math.ceil(sorted.length * quantile) - 1)] ?? 0);
  const sum = sorted.reduce((total, sample) => total + sample, 0);
  const meanMs = sorted.length === 0 ? 0 : round(sum / sorted.length);
  return { count: sorted.length, p50Ms: at(0.5), p99Ms: at(0.99), maxMs: at(1), meanMs };
}

export const round = (value: number): number => Math.round(value * 1000) / 1000;
