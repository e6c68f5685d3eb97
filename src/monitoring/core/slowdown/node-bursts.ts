/** Detection of CPU bursts from noisy neighbours, which can be mistaken for a slowdown or for the cause of a later one. */
import { type HealthyWindow, VARIANCE_ROUNDS_MIN } from "./healthy-window.ts";
import { type LayerCosts, measureCosts } from "./layer-costs.ts";
import { slowdownFactorOf, contentionFactorOf, hasCpuWaitIncreased } from "./cpu-wait-time.ts";
import { scoreSlowness, joinRounds, poolRequests, type ProbeRound } from "./request-window.ts";

/** Above this factor the vCPUs wait longer than they run, so the neighbours determine most of a request's latency. */
const CONTENDED_FACTOR = 2;

/**
 * Returns true if the node is usually contended, and was more so in these rounds. A short baseline cannot rule that out.
 */
export function mayBeBurst(rounds: readonly ProbeRound[], healthy: HealthyWindow): boolean {
  const [now, before] = [measureCosts(joinRounds(rounds)), measureCosts(healthy)];
  const mayWaitMore = slowdownFactorOf(now.vcpus, before.vcpus) > 1 || healthy.roundsCount < VARIANCE_ROUNDS_MIN;
  return contentionFactorOf(before.vcpus) >= CONTENDED_FACTOR && mayWaitMore;
}

/** Waits fall unevenly on requests, so a burst can delay half of them by more than its average. */
const UNEXPLAINED_SHARE_MIN = 0.75;

/**
 * Returns true if the requests since `onsetMs` are slower than a burst can make them. Contention stretches a request
 * by at most the factor by which it slows the worst affected thread on the request's path.
 */
export function exceedsContention(rounds: readonly ProbeRound[], healthy: HealthyWindow, onsetMs: number): boolean {
  const before = measureCosts(healthy);
  const correctedMs = rounds.flatMap((round) => {
    const now = measureCosts(round);
    const factor = Math.max(
      // A round without stats may have had any contention.
      now.vcpus === undefined ? Infinity : slowdownFactorOf(now.vcpus, before.vcpus),
      slowdownFactorOf(now.mainLoop, before.mainLoop),
      slowdownFactorOf(now.primary.engine, before.primary.engine),
    );
    return round.requestsMs.filter((_, index) => (round.startsMs[index] ?? 0) >= onsetMs).map((ms) => ms / factor);
  });
  const slowCount = correctedMs.filter((ms) => scoreSlowness(ms, healthy.latencyMs) >= 1).length;
  return slowCount > UNEXPLAINED_SHARE_MIN * correctedMs.length;
}

/** A burst is over when no more than this part of its added waiting is left. */
const BURST_END_FRACTION = 0.1;

const waitOf = ({ vcpus, mainLoop }: LayerCosts): number => (vcpus?.wait ?? NaN) + (mainLoop?.wait ?? NaN);

/**
 * Drops a slowdown's rounds up to the end of a past burst. A request that is still slow after the CPU waits have ended
 * has another cause, which the burst's stats would hide.
 */
export function dropPastBurst(rounds: readonly ProbeRound[], healthy: HealthyWindow): readonly ProbeRound[] {
  const before = measureCosts(healthy);
  const costs = rounds.map(measureCosts);
  const addedOf = (now: LayerCosts): number => waitOf(now) - waitOf(before);
  const peak = Math.max(0, ...costs.filter((now) => hasCpuWaitIncreased({ now, before })).map(addedOf));
  // A round without stats does not show that the burst is over.
  const later = rounds.slice(costs.findLastIndex((now) => !(addedOf(now) <= BURST_END_FRACTION * peak)) + 1);
  // The first request that ends after a burst may have lost its time during the burst, but the last one of a round has not.
  const hasOutlasted = scoreSlowness(poolRequests(later).at(-1) ?? 0, healthy.latencyMs) >= 1;
  return peak > 0 && hasOutlasted ? later : rounds;
}
