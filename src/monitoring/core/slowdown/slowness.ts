/**
 * Slowdown detection: finds when a probe becomes slower than its baseline, and when it recovers. Rounds are given
 * oldest first.
 */
import type { HealthyWindow } from "./healthy-window.ts";
import { ROUND_MS } from "./monitoring-round.ts";
import { mayBeBurst } from "./node-bursts.ts";
import { gradeSlowness, medianOf, poolRequests, type ProbeRound, sumOf, trimmedMeanOf } from "./request-window.ts";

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
const ENDING_GRADE = 0.75;
const ENDING_ROUNDS = 6;

export const isSlowRound = (round: ProbeRound, healthy: HealthyWindow): boolean =>
  gradeSlowness(round.latencyMs, healthy.latencyMs) >= 1;

/** Returns true if a latency is at least halfway to the slowdown threshold. */
export const isElevated = (ms: number, healthy: HealthyWindow): boolean => gradeSlowness(ms, healthy.latencyMs) >= 0.5;

/** Lists the trailing rounds with elevated latency; empty unless at least one of them is slow. */
export function listSuspects(rounds: readonly ProbeRound[], healthy: HealthyWindow): readonly ProbeRound[] {
  const since = rounds.slice(rounds.findLastIndex(({ latencyMs }) => !isElevated(latencyMs, healthy)) + 1);
  return since.some((round) => isSlowRound(round, healthy)) ? since : [];
}

/**
 * Finds the index of the request at which the latency changed, by cumulative sums (CUSUM). Latencies vary by factors,
 * so their logarithms are summed.
 */
function findChange(requestsMs: readonly number[], healthy: HealthyWindow): number {
  const steps = requestsMs.map((ms) => Math.log((ms + 1) / (healthy.latencyMs + 1)));
  const half = sumOf(steps) / steps.length / 2;
  let [sum, lowest, changeAt] = [0, 0, 0];
  steps.slice(0, -1).forEach((step, index) => {
    sum += step - half;
    if (sum < lowest) {
      [lowest, changeAt] = [sum, index + 1];
    }
  });
  // Without the requests before it the new level is higher, and that may move the change once more.
  return changeAt === 0 ? 0 : changeAt + findChange(requestsMs.slice(changeAt), healthy);
}

/** A probe sends one request after the other, so the worst slowdowns have the fewest requests. */
function hasEnoughSlow(requestsMs: readonly number[], healthy: HealthyWindow): boolean {
  const slowMs = requestsMs.filter((ms) => gradeSlowness(ms, healthy.latencyMs) >= 1);
  const stalledCount = slowMs.filter((ms) => ms - healthy.latencyMs >= STALL_MS).length;
  return slowMs.length >= SLOW_REQUESTS_MIN || stalledCount > 1;
}

function isClearlySlow(requestsMs: readonly number[], lastedMs: number, healthy: HealthyWindow): boolean {
  const meanMs = trimmedMeanOf(requestsMs);
  const grade = gradeSlowness(meanMs, healthy.latencyMs);
  const roundsCount = Math.round(lastedMs / ROUND_MS);
  return (
    grade >= 1 &&
    lastedMs * grade >= MILD_DURATION_MIN_MS &&
    hasEnoughSlow(requestsMs, healthy) &&
    (roundsCount >= INTERMITTENT_ROUNDS_MIN || isElevated(medianOf(requestsMs) ?? 0, healthy)) &&
    meanMs - healthy.latencyMs >= STANDARD_ERRORS_MIN * Math.sqrt(healthy.variance / roundsCount) &&
    meanMs - healthy.latencyMs >= DRIFT_DEVIATIONS_MIN * Math.sqrt(healthy.driftVariance)
  );
}

/** Returns true if the requests have lost as much time as in a slowdown of a full minute. */
const outweighsBurst = (requestsMs: readonly number[], lastedMs: number, healthy: HealthyWindow): boolean =>
  lastedMs * gradeSlowness(trimmedMeanOf(requestsMs), healthy.latencyMs) >= BURST_MS;

/**
 * Finds the start of the slowdown in the elevated rounds; undefined if there is none. The milder it is, the longer
 * detection takes. `hasNoOtherCause`: the stats show no cause other than the node's CPUs.
 */
export function findOnset(
  suspects: readonly ProbeRound[],
  healthy: HealthyWindow,
  { atMs, hasNoOtherCause }: { readonly atMs: number; readonly hasNoOtherCause: boolean },
): number | undefined {
  const requestsMs = poolRequests(suspects);
  const startsMs = suspects.flatMap((round) =>
    round === suspects.at(-1) ? round.startsMs : round.startsMs.slice(0, round.requestsMs.length),
  );
  const changeAt = findChange(requestsMs, healthy);
  const onsetMs = startsMs[changeAt] ?? atMs;
  // A burst that is over has not lasted until the end of its round.
  const lastAt = requestsMs.findLastIndex((ms) => isElevated(ms, healthy));
  const hasLasted = (startsMs[lastAt] ?? 0) + (requestsMs[lastAt] ?? 0) - onsetMs >= DURATION_MIN_MS;
  const [sinceOnsetMs, lastedMs] = [requestsMs.slice(changeAt), atMs - onsetMs];
  const isInconclusive = hasNoOtherCause && suspects.length < BURST_MS / ROUND_MS && mayBeBurst(suspects, healthy);
  const isSlow = hasLasted && isClearlySlow(sinceOnsetMs, lastedMs, healthy);
  return isSlow && (!isInconclusive || outweighsBurst(sinceOnsetMs, lastedMs, healthy)) ? onsetMs : undefined;
}

export function hasSpedUp(rounds: readonly ProbeRound[], healthy: HealthyWindow): boolean {
  const last = rounds.slice(-ENDING_ROUNDS);
  return (
    last.length === ENDING_ROUNDS &&
    last.filter((round) => isSlowRound(round, healthy)).length <= 1 &&
    gradeSlowness(trimmedMeanOf(poolRequests(last)), healthy.latencyMs) < ENDING_GRADE
  );
}
