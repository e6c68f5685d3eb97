/** State of one probe: its last rounds, its healthy window, and whether it is slow, late or failing. */
import type { ProbeSpec } from "../../../api/monitoring.ts";
import type { ProbeSample } from "../../api/prober-protocol.ts";
import { HEALTHY_ROUNDS_MIN, type HealthyWindow, addBaselineRound, createHealthyWindow } from "./healthy-window.ts";
import type { LayerRates } from "./layer-rates.ts";
import { ROUND_MS } from "./monitoring-round.ts";
import { emptyTally, type RequestTally, tallyRound } from "./request-tally.ts";
import { scoreSlowness, joinRounds, medianOf, type ProbeRound, trimmedMeanOf } from "./request-window.ts";
import { findOnset, hasLatencyRecovered, isElevated, listElevatedRounds } from "./slowness.ts";

export type ProbeTrack = {
  /** The rounds of the last minute in which a request was completed or pending, oldest first. */
  readonly recent: readonly ProbeRound[];
  readonly healthy: HealthyWindow | undefined;
  /** Rounds that started up to this time are in the healthy window, or are excluded from it permanently. */
  readonly learntUntilMs: number;
  /** Start of the period in which the probe is slower than its healthy window; undefined if it is not. */
  readonly slowSinceMs: number | undefined;
  readonly late: RequestTally;
  readonly failed: RequestTally;
  readonly failedInARowCount: number;
  /** Start of the period in which every request has failed; undefined if one succeeded in the last round. */
  readonly failingSinceMs: number | undefined;
  readonly lastFailure: string | undefined;
  readonly measuredAtMs: number | undefined;
};

/** One round of one probe. */
export type TrackInput = {
  readonly atMs: number;
  readonly spanMs: number;
  readonly samples: readonly ProbeSample[];
  readonly rates: LayerRates;
  readonly isProtected: boolean;
  readonly objective: ProbeSpec["objective"];
  /** True if a slowdown starting in this round would have no cause other than the node's CPUs. */
  readonly hasNoOtherCause: boolean;
};

export const emptyTrack: ProbeTrack = {
  recent: [],
  healthy: undefined,
  learntUntilMs: -Infinity,
  slowSinceMs: undefined,
  late: emptyTally,
  failed: emptyTally,
  failedInARowCount: 0,
  failingSinceMs: undefined,
  lastFailure: undefined,
  measuredAtMs: undefined,
};

const RECENT_ROUNDS = 60_000 / ROUND_MS;
const CONSECUTIVE_FAILURES_MAX = 3;
/** Required success rate of a probe without an objective. */
const DEFAULT_SUCCESS_PERCENT = 90;
/** A slowdown that lasts a full day becomes the new baseline, unless it misses the objective. */
export const REBASELINE_AFTER_MS = 86_400_000;

/** A slowdown without any response for this long is closed. */
export const SLOWDOWN_EXPIRY_MS = 600_000;

export const isFailingForLong = (track: ProbeTrack, atMs: number): boolean =>
  atMs - (track.failingSinceMs ?? atMs) > SLOWDOWN_EXPIRY_MS;

export const isTrackSlow = (track: ProbeTrack): boolean => track.slowSinceMs !== undefined || track.late.isViolated;

/** Clears the requests, and keeps the verdicts until new requests overturn them. */
export function restartTrack(track: ProbeTrack): ProbeTrack {
  return {
    ...track,
    recent: [],
    learntUntilMs: -Infinity,
    late: { rounds: [], isViolated: track.late.isViolated },
    failed: { rounds: [], isViolated: track.failed.isViolated },
    failedInARowCount: 0,
  };
}

function recordFailures(track: ProbeTrack, { atMs, samples, objective }: TrackInput): ProbeTrack {
  const failures = samples.filter(({ failure }) => failure !== undefined);
  const lastSuccessIndex = samples.findLastIndex(({ failure }) => failure === undefined);
  const failedInARowCount =
    samples.length - 1 - lastSuccessIndex + (lastSuccessIndex < 0 ? track.failedInARowCount : 0);
  const counted = { atMs, count: samples.length, badCount: failures.length };
  const failed = tallyRound(track.failed, counted, objective?.percent ?? DEFAULT_SUCCESS_PERCENT);
  return {
    ...track,
    failed: failedInARowCount >= CONSECUTIVE_FAILURES_MAX ? { ...failed, isViolated: true } : failed,
    failedInARowCount,
    failingSinceMs: lastSuccessIndex < 0 ? (track.failingSinceMs ?? atMs) : undefined,
    lastFailure: failures.at(-1)?.failure?.message ?? track.lastFailure,
    measuredAtMs: atMs,
  };
}

const isSuccess = ({ failure, isPending }: ProbeSample): boolean => failure === undefined && isPending !== true;

/** `timed` are oldest first, and at least one. */
function createRound({ recent }: ProbeTrack, timed: readonly ProbeSample[], input: TrackInput): ProbeRound {
  const succeeded = timed.filter(isSuccess);
  const ended = timed.filter(({ isPending }) => isPending !== true);
  const pending = timed.findLast(({ isPending }) => isPending === true);
  const all = pending === undefined ? ended : [...ended, pending];
  const startsMs = all.map(({ ageMs, ms }) => input.atMs - ageMs - ms);
  return {
    fromMs: Math.min(...startsMs),
    requestsMs: ended.map(({ ms }) => ms),
    hangingMs: pending?.ms,
    startsMs,
    latencyMs: trimmedMeanOf(all.map(({ ms }) => ms)),
    roundTripsCount:
      medianOf(succeeded.map(({ roundTripsCount }) => roundTripsCount)) ?? recent.at(-1)?.roundTripsCount ?? 1,
    probesPerMs: succeeded.length / input.spanMs,
    rates: input.rates,
    isProtected: input.isProtected,
  };
}

/** A pending or timed-out request gives a lower bound, which is meaningful only for a service that is known to respond. */
function listTimed(track: ProbeTrack, samples: readonly ProbeSample[], atMs: number): readonly ProbeSample[] {
  const isKnown = (track.healthy?.roundsCount ?? 0) >= HEALTHY_ROUNDS_MIN && !isFailingForLong(track, atMs);
  // A hanging request may yet turn out to be a usual one of a service that always takes seconds.
  const isOverdue = ({ failure, isPending, ms }: ProbeSample): boolean =>
    (failure === undefined ? isPending === true : failure.code === "TimedOut") &&
    scoreSlowness(ms, track.healthy?.latencyMs ?? 0) >= 1;
  return samples.filter((sample) => isSuccess(sample) || (isKnown && isOverdue(sample)));
}

/** A request that still hangs is counted when it ends. Only a round in which nothing else ended counts its overdue one as failed. */
function listCounted(samples: readonly ProbeSample[]): readonly ProbeSample[] {
  const ended = samples.filter(({ isPending }) => isPending !== true);
  return ended.length > 0 ? ended : samples.filter(({ failure }) => failure !== undefined);
}

/** Takes the rounds that began before `beforeMs` into the healthy window, but none that missed the objective on average. */
function updateBaseline(track: ProbeTrack, beforeMs: number, { objective }: TrackInput): ProbeTrack {
  const due = track.recent.filter(({ fromMs }) => fromMs > track.learntUntilMs && fromMs < beforeMs);
  const good = due.filter(
    ({ latencyMs, probesPerMs }) => probesPerMs > 0 && latencyMs <= (objective?.latencyMs ?? Infinity),
  );
  return {
    ...track,
    healthy: good.reduce(addBaselineRound, track.healthy),
    learntUntilMs: due.at(-1)?.fromMs ?? track.learntUntilMs,
  };
}

/** Finds the time from which rounds may contain the onset of a slowdown. They are not learned until later rounds decide. */
function findUncertainSinceMs(recent: readonly ProbeRound[], newest: ProbeRound, healthy: HealthyWindow): number {
  if (isElevated(newest.latencyMs, healthy) || listElevatedRounds(recent, healthy).length > 0) {
    return (recent.length === RECENT_ROUNDS ? recent[1]?.fromMs : undefined) ?? -Infinity;
  }
  // If a slowdown began in a round with a normal mean, the round's last request is slow.
  return isElevated(newest.requestsMs.at(-1) ?? 0, healthy) ? newest.fromMs : Infinity;
}

function detectSlowdown(track: ProbeTrack, newest: ProbeRound, input: TrackInput): ProbeTrack {
  const { healthy, recent } = track;
  if (healthy === undefined || healthy.roundsCount < HEALTHY_ROUNDS_MIN) {
    return updateBaseline(track, Infinity, input);
  }
  const suspects = listElevatedRounds(recent, healthy).filter(({ fromMs }) => fromMs > track.learntUntilMs);
  const slowSinceMs = suspects.length === 0 ? undefined : findOnset(suspects, healthy, input);
  if (slowSinceMs !== undefined) {
    // The usual rounds from before the onset must not count towards its end.
    return { ...track, slowSinceMs, recent: suspects };
  }
  return updateBaseline(track, findUncertainSinceMs(recent, newest, healthy), input);
}

function detectRecovery(track: ProbeTrack, newest: ProbeRound, input: TrackInput): ProbeTrack {
  const { healthy, recent, slowSinceMs = input.atMs } = track;
  const ended = { ...track, slowSinceMs: undefined, learntUntilMs: newest.fromMs };
  if (healthy === undefined) {
    return ended;
  }
  if (hasLatencyRecovered(recent, healthy)) {
    // Mild, transient slowness is normal variation. If it were never learned, it would be reported every time.
    const mildMs = Math.min(2 * healthy.latencyMs, input.objective?.latencyMs ?? Infinity);
    return {
      ...ended,
      healthy: recent.filter(({ latencyMs }) => latencyMs <= mildMs).reduce(addBaselineRound, healthy),
    };
  }
  return input.atMs - slowSinceMs >= REBASELINE_AFTER_MS && !track.late.isViolated
    ? { ...ended, healthy: createHealthyWindow(joinRounds(recent), input.isProtected, recent.length) }
    : track;
}

/** Applies the requests of a round, of which there is at least one. */
export function stepTrack(before: ProbeTrack, input: TrackInput): ProbeTrack {
  const samples = input.samples.toSorted((one, other) => other.ageMs - one.ageMs);
  const ended = listCounted(samples);
  const counted = ended.length === 0 ? before : recordFailures(before, { ...input, samples: ended });
  const timed = listTimed(counted, samples, input.atMs);
  if (timed.length === 0) {
    return counted;
  }
  const { objective } = input;
  const round = createRound(counted, timed, input);
  const succeeded = timed.filter(isSuccess);
  const lateCount = succeeded.filter(({ ms }) => ms > (objective?.latencyMs ?? Infinity)).length;
  const lateness = { atMs: round.fromMs, count: succeeded.length, badCount: lateCount };
  const track = {
    ...counted,
    recent: [...counted.recent.slice(1 - RECENT_ROUNDS), round],
    late: objective === undefined ? emptyTally : tallyRound(counted.late, lateness, objective.percent),
  };
  if (track.slowSinceMs !== undefined) {
    return detectRecovery(track, round, input);
  }
  // Protection costs time. A guest that was known only without a standby has not slowed down by getting one.
  return input.isProtected && track.healthy?.isProtected === false
    ? detectSlowdown({ ...track, healthy: undefined, recent: [round] }, round, input)
    : detectSlowdown(track, round, input);
}
