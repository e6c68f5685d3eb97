/**
 * Latency baseline (healthy window) of a probe: the mean of all rounds outside slowdowns, in which the last hour weighs most.
 *
 * The hour lets the window follow the load of a day, and keeps it from following a service that gets slower within minutes.
 */
import { blendRates } from "./layer-rates.ts";
import { ROUND_MS } from "./monitoring-round.ts";
import { scoreSlowness, type ProbeRound, type RequestWindow } from "./request-window.ts";

export type HealthyWindow = RequestWindow & {
  readonly roundsCount: number;
  /** The variance of the rounds' means, in square milliseconds. */
  readonly variance: number;
  /** Deviation of the last half minute from the mean. */
  readonly driftMs: number;
  /**
   * Variance of the drift. Only negative drift counts, doubled: fluctuations go both ways, but a gradual slowdown does not.
   */
  readonly driftVariance: number;
  /** Consecutive rounds in which requests took less than half the mean. */
  readonly fasterCount: number;
  readonly isProtected: boolean;
};

const WINDOW_ROUNDS = 3_600_000 / ROUND_MS;
/** One round is not enough for a baseline. */
export const HEALTHY_ROUNDS_MIN = 2;
/** The variance of fewer rounds is unreliable, and counts only in part. */
export const VARIANCE_ROUNDS_MIN = 12;
const DRIFT_ROUNDS = 30_000 / ROUND_MS;
const FASTER_ROUNDS_MAX = 300_000 / ROUND_MS;

/** Creates a window that contains only `from`, with the weight of `roundsCount` rounds. */
export function createHealthyWindow(from: RequestWindow, isProtected: boolean, roundsCount: number): HealthyWindow {
  const { latencyMs, roundTripsCount, probesPerMs, rates } = from;
  return {
    latencyMs,
    roundTripsCount,
    probesPerMs,
    rates,
    roundsCount,
    variance: 0,
    driftMs: 0,
    driftVariance: 0,
    fasterCount: 0,
    isProtected,
  };
}

/** Adds a round that is outside any slowdown. */
export function addBaselineRound(healthy: HealthyWindow | undefined, round: ProbeRound): HealthyWindow {
  if (healthy === undefined) {
    return createHealthyWindow(round, round.isProtected, 1);
  }
  // A window that a new leader restored from the status gets its stats from the first round.
  if (healthy.probesPerMs === 0) {
    return createHealthyWindow({ ...round, latencyMs: healthy.latencyMs }, round.isProtected, healthy.roundsCount);
  }
  // An unprotected guest responds faster than it will with a standby.
  if (healthy.isProtected && !round.isProtected) {
    return healthy;
  }
  const isFaster = round.latencyMs < healthy.latencyMs / 2 && scoreSlowness(healthy.latencyMs, round.latencyMs) >= 1;
  const fasterCount = isFaster ? healthy.fasterCount + 1 : 0;
  // A service that stays twice as fast for as long as its earlier history was either still starting then, or has been fixed.
  if (fasterCount >= Math.min(healthy.roundsCount - healthy.fasterCount, FASTER_ROUNDS_MAX) && isFaster) {
    return createHealthyWindow(round, round.isProtected, Math.min(healthy.roundsCount, HEALTHY_ROUNDS_MIN));
  }
  return { ...blendRound(healthy, round), fasterCount };
}

function blendRound(healthy: HealthyWindow, round: ProbeRound): HealthyWindow {
  const roundsCount = Math.min(healthy.roundsCount + 1, WINDOW_ROUNDS);
  // A spike of seconds would outweigh many rounds, so its latency is capped and its stats are ignored.
  const deviationMsMax = Math.max(healthy.latencyMs, 15, 4 * Math.sqrt(healthy.variance));
  const isSpike = round.latencyMs - healthy.latencyMs > deviationMsMax;
  const deviationMs = isSpike ? deviationMsMax : round.latencyMs - healthy.latencyMs;
  const blend = (old: number, fresh: number): number => old + (fresh - old) / roundsCount;
  const blendVariance = (old: number, fresh: number): number =>
    old + (fresh - old) / Math.max(roundsCount, VARIANCE_ROUNDS_MIN);
  const driftMs = healthy.driftMs + (deviationMs - healthy.driftMs) / DRIFT_ROUNDS;
  return {
    ...healthy,
    roundsCount,
    driftMs,
    driftVariance: blendVariance(healthy.driftVariance, 2 * Math.min(0, driftMs) ** 2),
    latencyMs: healthy.latencyMs + deviationMs / roundsCount,
    variance: blendVariance(healthy.variance, deviationMs ** 2),
    roundTripsCount: blend(healthy.roundTripsCount, round.roundTripsCount),
    probesPerMs: blend(healthy.probesPerMs, round.probesPerMs),
    rates: isSpike ? healthy.rates : blendRates(healthy.rates, round.rates, 1 / roundsCount),
  };
}
