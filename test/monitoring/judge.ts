/** Was the cause that was injected named? Is nobody blamed without its figures? Is there silence when nothing was injected? */
import { type Slowdown } from "../../src/api/monitoring-status.ts";
import { gradeSlowness, sumOf, trimmedMeanOf } from "../../src/decide/monitoring/request-window.ts";
import { BLINDS } from "./blindness.ts";
import { type GuestRound, type Machine, type Mark, type RecordedRound, type Recording } from "./lab/recording.ts";
import { collectRounds, type ReplayedRound, replayRounds } from "./replay.ts";

/** `unseen`: no slowdown was declared. Where `unknown` is expected, a slowdown without a cause is `right`. */
export type Outcome = "right" | "unknown" | "unseen" | "wrong";

export type JudgedRun = Pick<Mark, "cause" | "strength" | "expected"> & {
  readonly machine: Machine;
  /** The mean of the users' own requests; Infinity if none was answered. */
  readonly healthyMs: number;
  readonly injectedMs: number;
  readonly isFelt: boolean;
  /** Whether the probe's answered requests were as much slower. They are fewer than the users', and may have had more luck. */
  readonly isFeltByProbe: boolean;
  /** The finding when the cause is taken away. */
  readonly slowdown: Slowdown | undefined;
  readonly outcome: Outcome;
  /** Of the first finding, which the event carries. */
  readonly firstOutcome: Outcome;
  /** The last finding that named a cause although the guilty layer's figures were missing. */
  readonly blamedBlind: Slowdown | undefined;
};

export type Calm = {
  readonly machine: Machine;
  /** The time for which each probe was watched, added up. */
  readonly probeHours: number;
  readonly hours: number;
  /** What would have been an event, and what it blames. */
  readonly alarms: readonly { readonly says: string; readonly cause: string }[];
};

export type Judgement = { readonly runs: readonly JudgedRun[]; readonly calms: readonly Calm[] };

/** The cause of runs in which nothing is injected. */
const NO_CAUSE = "none";
/** A cause takes so long to be felt in full, and to fade. */
const SETTLE_MS = 3_000;
/** The round that ends a run may end so much after its mark. */
const LATE_MS = 1_000;
const HOUR_MS = 3_600_000;

type Run = { readonly healthy: Mark; readonly injected: Mark; readonly over: Mark };

function listRuns({ entries }: Recording): readonly Run[] {
  const marks = entries.filter((entry) => entry.kind === "mark");
  return marks.flatMap((healthy, index) => {
    const [injected, over] = marks.slice(index + 1);
    return healthy.phase === "healthy" && injected?.phase === "injected" && over?.phase === "over"
      ? [{ healthy, injected, over }]
      : [];
  });
}

/** From the last round before the run, whose totals the monitor counts from. */
function cutRun(rounds: readonly RecordedRound[], { healthy, over }: Run): readonly RecordedRound[] {
  const firstAt = rounds.findLastIndex(({ atMs }) => atMs <= healthy.atMs);
  return rounds.slice(Math.max(0, firstAt)).filter(({ atMs }) => atMs <= over.atMs + LATE_MS);
}

const listUsers = ({ usersMs }: GuestRound): readonly number[] => usersMs;
const listProbes = ({ probed }: GuestRound): readonly number[] =>
  Object.values(probed.probes).flatMap((samples) =>
    samples.flatMap(({ ms, failure }) => (failure === undefined ? [ms] : [])),
  );

function average(rounds: readonly RecordedRound[], from: Mark, to: Mark, list = listUsers): number {
  const times = rounds
    .filter(({ atMs }) => atMs > from.atMs + SETTLE_MS && atMs <= to.atMs)
    .flatMap(({ guests }) => guests[from.guest] ?? [])
    .flatMap(list);
  return times.length === 0 ? Infinity : trimmedMeanOf(times);
}

/** Two causes are right if the injected one is among them. */
export function judgeFinding(slowdown: Slowdown | undefined, expected: Mark["expected"]): Outcome {
  if (slowdown === undefined) {
    return "unseen";
  }
  if (slowdown.causes.length === 0) {
    return expected === "unknown" ? "right" : "unknown";
  }
  return slowdown.causes.some((cause) => cause === expected) ? "right" : "wrong";
}

/** Each run has a new monitor, because runs follow one another sooner than a slowdown ends. */
function judgeRun({ head }: Recording, rounds: readonly RecordedRound[], run: Run): JudgedRun {
  const { guest, cause, strength, expected } = run.injected;
  const collected = collectRounds(head.guests, rounds);
  const listFindings = (replayed: readonly ReplayedRound[]): readonly Slowdown[] =>
    replayed.flatMap((round) => (round.guest === guest ? (round.status.slowdown ?? []) : []));
  const findings = listFindings(replayRounds(collected));
  const blind = expected === "unknown" ? [] : listFindings(replayRounds(collected, BLINDS[expected]));
  const healthyMs = average(rounds, run.healthy, run.injected);
  const injectedMs = average(rounds, run.injected, run.over);
  return {
    machine: head.machine,
    cause,
    strength,
    expected,
    healthyMs,
    injectedMs,
    isFelt: gradeSlowness(injectedMs, healthyMs) >= 1,
    isFeltByProbe:
      gradeSlowness(
        average(rounds, run.injected, run.over, listProbes),
        average(rounds, run.healthy, run.injected, listProbes),
      ) >= 1,
    slowdown: findings.at(-1),
    outcome: judgeFinding(findings.at(-1), expected),
    firstOutcome: judgeFinding(findings[0], expected),
    blamedBlind: blind.findLast(({ causes }) => causes.length > 0),
  };
}

function judgeCalm({ head }: Recording, rounds: readonly RecordedRound[]): Calm {
  const hours = ((rounds.at(-1)?.atMs ?? 0) - (rounds[0]?.atMs ?? 0)) / HOUR_MS;
  const alarms = replayRounds(collectRounds(head.guests, rounds)).flatMap(({ effects }) =>
    effects.flatMap((effect) => {
      if (effect.tag === "slowdownBegan") {
        return [{ says: effect.slowdown.says, cause: effect.slowdown.causes[0] ?? "unknown" }];
      }
      return effect.tag === "probeFailed" ? [{ says: effect.says, cause: "failing" }] : [];
    }),
  );
  const probesCount = sumOf(head.guests.map(({ spec }) => spec.probes?.length ?? 0));
  return { machine: head.machine, hours, probeHours: hours * probesCount, alarms };
}

/** A recording without marks is calm from end to end. */
export function judgeRecording(recording: Recording): Judgement {
  const rounds = recording.entries.filter((entry) => entry.kind === "round");
  if (rounds.length === recording.entries.length) {
    return { runs: [], calms: [judgeCalm(recording, rounds)] };
  }
  const runs = listRuns(recording);
  const isCalm = ({ injected }: Run): boolean => injected.cause === NO_CAUSE;
  return {
    runs: runs.filter((run) => !isCalm(run)).map((run) => judgeRun(recording, cutRun(rounds, run), run)),
    calms: runs.filter(isCalm).map((run) => judgeCalm(recording, cutRun(rounds, run))),
  };
}

export type Score = Readonly<Record<Outcome, number>> & {
  readonly runsCount: number;
  readonly feltCount: number;
  /** Of the runs in which a cause was named, the part in which it was the right one; undefined if none was named. */
  readonly precision: number | undefined;
  /** Of the runs that were felt, the part with the right answer; undefined if none was felt. */
  readonly recall: number | undefined;
  readonly points: number;
  readonly blamedBlindCount: number;
};

/** Only runs that users felt count. */
export function scoreRuns(runs: readonly JudgedRun[]): Score {
  const felt = runs.filter(({ isFelt }) => isFelt);
  const count = (wanted: Outcome): number => felt.filter(({ outcome }) => outcome === wanted).length;
  const [right, wrong] = [count("right"), count("wrong")];
  const namedCount = felt.filter(({ slowdown }) => (slowdown?.causes.length ?? 0) > 0).length;
  return {
    runsCount: runs.length,
    feltCount: felt.length,
    right,
    unknown: count("unknown"),
    unseen: count("unseen"),
    wrong,
    precision: namedCount === 0 ? undefined : 1 - wrong / namedCount,
    recall: felt.length === 0 ? undefined : right / felt.length,
    points: right - 2 * wrong,
    blamedBlindCount: felt.filter(({ blamedBlind }) => blamedBlind !== undefined).length,
  };
}
