/** Sliding count of bad requests (late for the objective, or failed), and whether they exceed the error budget. */
import { ROUND_MS } from "./monitoring-round.ts";
import { sumOf } from "./request-window.ts";

type RoundCounts = { readonly atMs: number; readonly count: number; readonly badCount: number };
export type RequestTally = { readonly rounds: readonly RoundCounts[]; readonly isViolated: boolean };

export const emptyTally: RequestTally = { rounds: [], isViolated: false };

/** Five minutes are 300 requests: with fewer, 99 % could not be distinguished from 100 %. */
const ROUNDS_MAX = 300_000 / ROUND_MS;
const REQUESTS_MIN = 300;
/** Fewer bad requests, or all in one round, are a transient spike. */
const BAD_MIN = 3;
/** This many rounds without a good request violate any objective. */
const OUTAGE_ROUNDS = 3;
const GOOD_IN_A_ROW_MIN = 15;
/** If this many bad requests were expected and none occurred, the probability of coincidence is under 1 %. */
const MISSING_BAD_MIN = 5;

export const countRequests = (rounds: readonly RoundCounts[]): number => sumOf(rounds.map(({ count }) => count));
export const countBad = (rounds: readonly RoundCounts[]): number => sumOf(rounds.map(({ badCount }) => badCount));
const errorBudgetOf = (rounds: readonly RoundCounts[], percent: number): number =>
  (Math.max(countRequests(rounds), REQUESTS_MIN) * (100 - percent)) / 100;

function violates(rounds: readonly RoundCounts[], percent: number): boolean {
  const bad = rounds.filter(({ badCount }) => badCount > 0);
  const last = rounds.slice(-OUTAGE_ROUNDS);
  const isOutage = last.length === OUTAGE_ROUNDS && countBad(last) === countRequests(last);
  return isOutage || (bad.length > 1 && countBad(bad) >= BAD_MIN && countBad(bad) > errorBudgetOf(rounds, percent));
}

function hasRecovered(rounds: readonly RoundCounts[], percent: number): boolean {
  const lastBadIndex = rounds.findLastIndex(({ badCount }) => badCount > 0);
  const goodCount = countRequests(rounds.slice(lastBadIndex + 1));
  if (lastBadIndex < 0) {
    return goodCount >= GOOD_IN_A_ROW_MIN;
  }
  const firstBadIndex = rounds.findIndex(({ badCount }) => badCount > 0);
  const badShare = countBad(rounds) / countRequests(rounds.slice(firstBadIndex, lastBadIndex + 1));
  const hasStopped = goodCount >= GOOD_IN_A_ROW_MIN && goodCount * badShare >= MISSING_BAD_MIN;
  return hasStopped || (rounds.length === ROUNDS_MAX && countBad(rounds) <= errorBudgetOf(rounds, percent) / 2);
}

/** Counts a round. `percent` of the requests have to be good. */
export function tallyRound(tally: RequestTally, round: RoundCounts, percent: number): RequestTally {
  if (round.count === 0) {
    return tally;
  }
  const rounds = [...tally.rounds.slice(1 - ROUNDS_MAX), round];
  if (!tally.isViolated) {
    return { rounds, isViolated: round.badCount > 0 && violates(rounds, percent) };
  }
  // Drop the bad rounds on recovery, or the next bad request would violate the objective again.
  return hasRecovered(rounds, percent)
    ? { rounds: rounds.slice(rounds.findLastIndex(({ badCount }) => badCount > 0) + 1), isViolated: false }
    : { rounds, isViolated: true };
}
