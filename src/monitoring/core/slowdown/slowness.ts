/**
 * Slowdown detection: finds when a probe becomes slower than its baseline, and when it recovers. Rounds are given
 * oldest first.
 */
import { isQemuCrowdedOut } from "./cpu-wait-time.ts";
import { isSaturatedByOwnLoad } from "./guest-load.ts";
import type { HealthyWindow } from "./healthy-window.ts";
import { measureCosts } from "./layer-costs.ts";
import { ROUND_MS } from "./monitoring-round.ts";
import { exceedsContention, mayBeBurst } from "./node-bursts.ts";
import { scoreSlowness, medianOf, poolRequests, type ProbeRound, sumOf, trimmedMeanOf } from "./request-window.ts";

/** A round and a half: anything shorter is a spike, however slow. */
const DURATION_MIN_MS = 7_500;
/** A marginal slowdown has to last longer, because noise reaches that level more often. */
const MILD_DURATION_MIN_MS = 12_000;
/** A possible burst of the neighbours has to last this long, or be proportionally slower. */
const BURST_MS = 60_000;
/** One stall holds up only one request of a probe, and the next one may wait while the guest catches up. */
const SLOW_REQUESTS_MIN = 3;
/** Catching up does not take so long, so a second request of this length has met a second stall. */
const STALL_MS = 2_000;
/** This many rounds establish a slowdown even if only some requests are slow. */
const INTERMITTENT_ROUNDS_MIN = 6;
/** In standard errors. There are 17,280 rounds in a day, and latencies have longer tails than a normal distribution. */
const STANDARD_ERRORS_MIN = 6;
/** In standard deviations. The load of neighbours comes and goes within minutes, so more rounds do not average it away. */
const DRIFT_DEVIATIONS_MIN = 4;
/** Hysteresis: a slowdown ends at a lower level than it starts, so that a service near the threshold does not flap. */
const RECOVERY_SCORE = 0.75;
const RECOVERY_ROUNDS = 6;

export const isSlowRound = (round: ProbeRound, healthy: HealthyWindow): boolean =>
  scoreSlowness(round.latencyMs, healthy.latencyMs) >= 1;

/** Returns true if a latency is at least halfway to the slowdown threshold. */
export const isElevated = (ms: number, healthy: HealthyWindow): boolean => scoreSlowness(ms, healthy.latencyMs) >= 0.5;

/**
 * Returns true if the round may be part of a slowdown. A saturated guest serves a few requests in a row quickly by
 * chance, and such a round must neither interrupt the evidence nor add the load to the baseline.
 */
function isSuspectRound(round: ProbeRound, healthy: HealthyWindow): boolean {
  if (isElevated(round.latencyMs, healthy)) {
    return true;
  }
  const before = measureCosts(healthy);
  return isSaturatedByOwnLoad({ now: measureCosts(round), before, usual: before });
}

/** Lists the trailing suspect rounds; empty unless at least one of them is slow. */
export function listElevatedRounds(rounds: readonly ProbeRound[], healthy: HealthyWindow): readonly ProbeRound[] {
  // Spares the usual round the cost of measuring its layers.
  if (!rounds.some((round) => isSlowRound(round, healthy))) {
    return [];
  }
  const since = rounds.slice(rounds.findLastIndex((round) => !isSuspectRound(round, healthy)) + 1);
  return since.some((round) => isSlowRound(round, healthy)) ? since : [];
}

/**
 * Finds the index of the request at which the latency changed, by cumulative sums (CUSUM). Latencies vary by factors,
 * so their logarithms are summed.
 */
function findChangePoint(requestsMs: readonly number[], healthy: HealthyWindow): number {
  const steps = requestsMs.map((ms) => Math.log((ms + 1) / (healthy.latencyMs + 1)));
  const half = sumOf(steps) / steps.length / 2;
  let [sum, lowest, changeIndex] = [0, 0, 0];
  steps.slice(0, -1).forEach((step, index) => {
    sum += step - half;
    if (sum < lowest) {
      [lowest, changeIndex] = [sum, index + 1];
    }
  });
  // Without the requests before it the new level is higher, and that may move the change once more.
  return changeIndex === 0 ? 0 : changeIndex + findChangePoint(requestsMs.slice(changeIndex), healthy);
}

/** A probe sends one request after the other, so the worst slowdowns have the fewest requests. */
function hasEnoughSlow(requestsMs: readonly number[], healthy: HealthyWindow): boolean {
  const slowMs = requestsMs.filter((ms) => scoreSlowness(ms, healthy.latencyMs) >= 1);
  const stalledCount = slowMs.filter((ms) => ms - healthy.latencyMs >= STALL_MS).length;
  return slowMs.length >= SLOW_REQUESTS_MIN || stalledCount > 1;
}

function isClearlySlow(requestsMs: readonly number[], durationMs: number, healthy: HealthyWindow): boolean {
  const score = scoreSlowness(trimmedMeanOf(requestsMs), healthy.latencyMs);
  return score >= 1 && durationMs * score >= MILD_DURATION_MIN_MS && hasEnoughSlow(requestsMs, healthy);
}

function exceedsNoise(requestsMs: readonly number[], durationMs: number, healthy: HealthyWindow): boolean {
  const meanMs = trimmedMeanOf(requestsMs);
  const roundsCount = Math.round(durationMs / ROUND_MS);
  return (
    (roundsCount >= INTERMITTENT_ROUNDS_MIN || isElevated(medianOf(requestsMs) ?? 0, healthy)) &&
    meanMs - healthy.latencyMs >= STANDARD_ERRORS_MIN * Math.sqrt(healthy.variance / roundsCount) &&
    meanMs - healthy.latencyMs >= DRIFT_DEVIATIONS_MIN * Math.sqrt(healthy.driftVariance)
  );
}

/** Returns true if the requests have lost as much time as in a slowdown of a full minute. */
const outweighsBurst = (requestsMs: readonly number[], durationMs: number, healthy: HealthyWindow): boolean =>
  durationMs * scoreSlowness(trimmedMeanOf(requestsMs), healthy.latencyMs) >= BURST_MS;

type SuspectedSlowdown = {
  readonly elevated: readonly ProbeRound[];
  readonly onsetMs: number;
  readonly sinceOnsetMs: readonly number[];
  readonly durationMs: number;
  readonly hasNoOtherCause: boolean;
};

/** Returns true if the slowness is neither noise nor a burst. The scheduler's stats can show that sooner than latency can. */
function isBeyondChance(suspect: SuspectedSlowdown, healthy: HealthyWindow): boolean {
  const { elevated, onsetMs, sinceOnsetMs, durationMs, hasNoOtherCause } = suspect;
  const before = measureCosts(healthy);
  const costs = elevated.filter(({ fromMs }) => fromMs >= onsetMs).map(measureCosts);
  const isSustained = (holds: typeof isSaturatedByOwnLoad): boolean =>
    costs.length > 0 && costs.every((now) => holds({ now, before, usual: before }));
  // A guest's run queue delays some requests by whole time slices and others not at all, which looks like noise.
  if (isSustained(isSaturatedByOwnLoad)) {
    return true;
  }
  const isInconclusive =
    hasNoOtherCause &&
    elevated.length < BURST_MS / ROUND_MS &&
    mayBeBurst(elevated, healthy) &&
    !exceedsContention(elevated, healthy, onsetMs);
  return (
    exceedsNoise(sinceOnsetMs, durationMs, healthy) &&
    (!isInconclusive || isSustained(isQemuCrowdedOut) || outweighsBurst(sinceOnsetMs, durationMs, healthy))
  );
}

/**
 * Finds the start of the slowdown in the elevated rounds; undefined if there is none. The milder it is, the longer
 * detection takes. `hasNoOtherCause`: the stats show no cause other than the node's CPUs.
 */
export function findOnset(
  elevated: readonly ProbeRound[],
  healthy: HealthyWindow,
  { atMs, hasNoOtherCause }: { readonly atMs: number; readonly hasNoOtherCause: boolean },
): number | undefined {
  const requestsMs = poolRequests(elevated);
  const startsMs = elevated.flatMap((round) =>
    round === elevated.at(-1) ? round.startsMs : round.startsMs.slice(0, round.requestsMs.length),
  );
  const changeIndex = findChangePoint(requestsMs, healthy);
  const onsetMs = startsMs[changeIndex] ?? atMs;
  // A burst that is over has not lasted until the end of its round.
  const lastAt = requestsMs.findLastIndex((ms) => isElevated(ms, healthy));
  const hasLasted = (startsMs[lastAt] ?? 0) + (requestsMs[lastAt] ?? 0) - onsetMs >= DURATION_MIN_MS;
  const [sinceOnsetMs, durationMs] = [requestsMs.slice(changeIndex), atMs - onsetMs];
  const isSlow = hasLasted && isClearlySlow(sinceOnsetMs, durationMs, healthy);
  const suspect = { elevated, onsetMs, sinceOnsetMs, durationMs, hasNoOtherCause };
  return isSlow && isBeyondChance(suspect, healthy) ? onsetMs : undefined;
}

export function hasLatencyRecovered(rounds: readonly ProbeRound[], healthy: HealthyWindow): boolean {
  const last = rounds.slice(-RECOVERY_ROUNDS);
  return (
    last.length === RECOVERY_ROUNDS &&
    last.filter((round) => isSlowRound(round, healthy)).length <= 1 &&
    scoreSlowness(trimmedMeanOf(poolRequests(last)), healthy.latencyMs) < RECOVERY_SCORE
  );
}
