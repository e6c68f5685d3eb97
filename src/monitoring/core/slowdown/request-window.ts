/** The requests of one probe over one or more rounds, with what the layers below the guest did meanwhile. */
import { averageRates, type LayerRates } from "./layer-rates.ts";

export type RequestWindow = {
  /** The mean time of a request, without the outer twentieths. */
  readonly latencyMs: number;
  readonly roundTripsCount: number;
  readonly probesPerMs: number;
  readonly rates: LayerRates;
};

export type ProbeRound = RequestWindow & {
  /** When the first request of the round began. */
  readonly fromMs: number;
  /** The requests that were answered or timed out, oldest first. */
  readonly requestsMs: readonly number[];
  /** For how long a request that has not ended has been waited for. */
  readonly hangingMs: number | undefined;
  /** When each of these began, the hanging one last. */
  readonly startsMs: readonly number[];
  /** Whether the guest had a standby, and so paid for its protection. */
  readonly isProtected: boolean;
};

/** People notice neither a few milliseconds nor a small part more. */
const EXTRA_MS_MIN = 15;
const EXTRA_SHARE_MIN = 0.4;

/** How much of a slowdown `latencyMs` is: from 1 on it is one. */
export const gradeSlowness = (latencyMs: number, healthyMs: number): number =>
  (latencyMs - healthyMs) / Math.max(EXTRA_MS_MIN, EXTRA_SHARE_MIN * healthyMs);

export const sumOf = (values: readonly number[]): number => values.reduce((sum, value) => sum + value, 0);
const meanOf = (values: readonly number[]): number => sumOf(values) / Math.max(1, values.length);

/** The mean without the slowest and the fastest twentieth, and from eight values on without at least one of each. */
export function trimmedMeanOf(values: readonly number[]): number {
  const cut = values.length < 8 ? 0 : Math.max(1, Math.floor(values.length / 20));
  return meanOf(cut === 0 ? values : values.toSorted((one, other) => one - other).slice(cut, -cut));
}

/** The lower median; undefined without values. */
export const medianOf = (values: readonly number[]): number | undefined =>
  values.toSorted((one, other) => one - other)[Math.floor((values.length - 1) / 2)];

/** A request that hung in an earlier round is counted by the round in which it ended. */
export const poolRequests = (rounds: readonly ProbeRound[]): readonly number[] =>
  ([] as number[]).concat(...rounds.map(({ requestsMs }) => requestsMs), rounds.at(-1)?.hangingMs ?? []);

export function joinRounds(rounds: readonly ProbeRound[]): RequestWindow {
  // Layers count work when it ends, so a layer that is stuck looks idle in the rounds since the last answer.
  const answeredAt = rounds.findLastIndex(({ probesPerMs }) => probesPerMs > 0);
  const counted = answeredAt < 0 ? rounds : rounds.slice(0, answeredAt + 1);
  return {
    latencyMs: trimmedMeanOf(poolRequests(rounds)),
    roundTripsCount: meanOf(rounds.map(({ roundTripsCount }) => roundTripsCount)),
    probesPerMs: meanOf(counted.map(({ probesPerMs }) => probesPerMs)),
    rates: averageRates(counted.map(({ rates }) => rates)),
  };
}
