/** The requests of one probe over one or more rounds, with the layers' rates in that period. */
import { averageRates, type LayerRates } from "./layer-rates.ts";

export type RequestWindow = {
  /** Mean latency, trimmed by 5 % at each end. */
  readonly latencyMs: number;
  readonly roundTripsCount: number;
  readonly probesPerMs: number;
  readonly rates: LayerRates;
};

export type ProbeRound = RequestWindow & {
  /** Start of the round's first request. */
  readonly fromMs: number;
  /** The requests that succeeded or timed out, oldest first. */
  readonly requestsMs: readonly number[];
  /** Elapsed time of a pending request. */
  readonly hangingMs: number | undefined;
  /** Start time of each request, the pending one last. */
  readonly startsMs: readonly number[];
  /** True if the guest had a standby, so that the latency includes the overhead of protection. */
  readonly isProtected: boolean;
};

/** Users notice neither a few milliseconds nor a small relative increase. */
const EXTRA_MS_MIN = 15;
const EXTRA_SHARE_MIN = 0.4;

/** Scores `latencyMs` against the baseline: 1 or more is a slowdown. */
export const scoreSlowness = (latencyMs: number, healthyMs: number): number =>
  (latencyMs - healthyMs) / Math.max(EXTRA_MS_MIN, EXTRA_SHARE_MIN * healthyMs);

export const sumOf = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);
const meanOf = (values: readonly number[]): number => sumOf(values) / Math.max(1, values.length);

/** The mean without the slowest and the fastest 5 %, and from eight values on without at least one of each. */
export function trimmedMeanOf(values: readonly number[]): number {
  const trimCount = values.length < 8 ? 0 : Math.max(1, Math.floor(values.length / 20));
  return meanOf(trimCount === 0 ? values : values.toSorted((one, other) => one - other).slice(trimCount, -trimCount));
}

/** The lower median; undefined without values. */
export const medianOf = (values: readonly number[]): number | undefined =>
  values.toSorted((one, other) => one - other)[Math.floor((values.length - 1) / 2)];

/** A request that hung in an earlier round is counted by the round in which it ended. */
export const poolRequests = (rounds: readonly ProbeRound[]): readonly number[] =>
  ([] as number[]).concat(...rounds.map(({ requestsMs }) => requestsMs), rounds.at(-1)?.hangingMs ?? []);

export function joinRounds(rounds: readonly ProbeRound[]): RequestWindow {
  // Layers count work when it ends, so a layer that is stuck looks idle in the rounds since the last response.
  const lastSuccessIndex = rounds.findLastIndex(({ probesPerMs }) => probesPerMs > 0);
  const counted = lastSuccessIndex < 0 ? rounds : rounds.slice(0, lastSuccessIndex + 1);
  return {
    latencyMs: trimmedMeanOf(poolRequests(rounds)),
    roundTripsCount: meanOf(rounds.map(({ roundTripsCount }) => roundTripsCount)),
    probesPerMs: meanOf(counted.map(({ probesPerMs }) => probesPerMs)),
    rates: averageRates(counted.map(({ rates }) => rates)),
  };
}
