/** When a probe has become slower than it usually is, and when that is over. Rounds are given oldest first. */
import { type HealthyWindow } from "./healthy-window.ts";
import { gradeSlowness, medianOf, poolRequests, type ProbeRound, trimmedMeanOf } from "./request-window.ts";

/** One stall can touch two rounds, but holds up only one request of a probe. */
const ROUNDS_MIN = 2;
const SLOW_REQUESTS_MIN = 3;
/** So many rounds tell that requests are slow even if only some of them are. */
const PATIENT_ROUNDS = 6;
/** In standard errors. There are 17,280 rounds in a day, and latencies have longer tails than a normal distribution. */
const SCATTER_TIMES = 6;
/** In standard deviations. The load of neighbours comes and goes within minutes, so more rounds do not average it away. */
const DRIFT_TIMES = 4;
/** A slowdown ends further down than it begins, so that a service near the line does not cross it again and again. */
const ENDING_GRADE = 0.75;
const ENDING_ROUNDS = 6;

export const isSlowRound = (round: ProbeRound, healthy: HealthyWindow): boolean =>
  gradeSlowness(round.latencyMs, healthy.latencyMs) >= 1;

/** The newest rounds as far back as they are slow. One round in between may be faster, as long as it is not as usual. */
export function listSuspects(rounds: readonly ProbeRound[], healthy: HealthyWindow): readonly ProbeRound[] {
  const usualAt = rounds.findLastIndex(({ latencyMs }) => gradeSlowness(latencyMs, healthy.latencyMs) < 0.5);
  const since = rounds.slice(usualAt + 1);
  const firstAt = since.findIndex((round) => isSlowRound(round, healthy));
  return firstAt < 0 ? [] : since.slice(firstAt);
}

function isClearlySlow(rounds: readonly ProbeRound[], healthy: HealthyWindow): boolean {
  const requestsMs = poolRequests(rounds);
  const isSlow = (ms: number): boolean => gradeSlowness(ms, healthy.latencyMs) >= 1;
  const isRaised = (ms: number): boolean => gradeSlowness(ms, healthy.latencyMs) >= 0.5;
  const meanMs = trimmedMeanOf(requestsMs);
  return (
    isSlow(meanMs) &&
    requestsMs.filter(isSlow).length >= SLOW_REQUESTS_MIN &&
    (rounds.length >= PATIENT_ROUNDS || isRaised(medianOf(requestsMs) ?? 0)) &&
    meanMs - healthy.latencyMs >= SCATTER_TIMES * Math.sqrt(healthy.variance / rounds.length) &&
    meanMs - healthy.latencyMs >= DRIFT_TIMES * Math.sqrt(healthy.driftVariance)
  );
}

/** Whether the suspects are a slowdown. The less they stand out from the service's usual scatter, the more of them it takes. */
export function hasSlowedDown(suspects: readonly ProbeRound[], healthy: HealthyWindow): boolean {
  // The first round may have begun before the slowdown did.
  return [suspects, suspects.slice(1)].some((rounds) => rounds.length >= ROUNDS_MIN && isClearlySlow(rounds, healthy));
}

export function hasSpedUp(rounds: readonly ProbeRound[], healthy: HealthyWindow): boolean {
  const last = rounds.slice(-ENDING_ROUNDS);
  return (
    last.length === ENDING_ROUNDS &&
    last.filter((round) => isSlowRound(round, healthy)).length <= 1 &&
    gradeSlowness(trimmedMeanOf(poolRequests(last)), healthy.latencyMs) < ENDING_GRADE
  );
}
