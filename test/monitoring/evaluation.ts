/**
 * Evaluation of the diagnosis: it must name the injected cause, blame no layer without its stats, and raise no false alarm.
 */
import type { Slowdown } from "../../src/api/monitoring-status.ts";
import { ROUND_MS } from "../../src/monitoring/core/slowdown/monitoring-round.ts";
import { scoreSlowness, trimmedMeanOf } from "../../src/monitoring/core/slowdown/request-window.ts";
import { encodeTime } from "../../src/lib/encode-time.ts";
import { ABLATIONS } from "./layer-ablation.ts";
import { type ControlPeriod, evaluateControlPeriod } from "./control-alarms.ts";
import type { GuestRound, Machine, Mark, RecordedRound, Recording } from "./lab/recording.ts";
import { collectRounds, type ReplayedRound, replayRounds } from "./replay.ts";

/** `unseen`: the injection caused no slowdown that lasted to its end. Where `unknown` is expected, no cause is `right`. */
export type Outcome = "right" | "unknown" | "unseen" | "wrong";

export type EvaluatedRun = Pick<Mark, "cause" | "strength" | "expected"> & {
  readonly machine: Machine;
  /** The mean of the users' own requests; Infinity if none succeeded. */
  readonly healthyMs: number;
  readonly injectedMs: number;
  readonly isNoticeable: boolean;
  /**
   * True if the probe's successful requests slowed as much. They are fewer than the users', so they may differ by chance.
   */
  readonly isNoticeableToProbe: boolean;
  /** The finding when the cause is taken away. */
  readonly slowdown: Slowdown | undefined;
  readonly outcome: Outcome;
  /** The outcome of the first finding, which the event carries. */
  readonly firstOutcome: Outcome;
  /** The slowdowns that were declared before the injection. */
  readonly early: readonly Slowdown[];
  /** The last finding that named a cause although the injected layer's stats were missing. */
  readonly ablatedFinding: Slowdown | undefined;
};

export type Evaluation = {
  readonly runs: readonly EvaluatedRun[];
  readonly controls: readonly ControlPeriod[];
  /** The runs that lack one of their three marks, and so cannot be evaluated. */
  readonly incomplete: readonly Pick<Mark, "cause" | "strength">[];
};

/** The cause of runs in which nothing is injected. */
const NO_CAUSE = "none";
/** Time for a cause to take full effect, and to fade. */
const SETTLE_MS = 3_000;
/** The round that ends a run may end so much after its mark. */
const LATE_MS = 1_000;
const PHASES: readonly Mark["phase"][] = ["healthy", "injected", "over"];

type Run = { readonly healthy: Mark; readonly injected: Mark; readonly over: Mark };

/** A mark begins another run unless it is a later one of the same cause and strength. */
function groupMarks({ entries }: Recording): readonly (readonly Mark[])[] {
  const groups: Mark[][] = [];
  for (const mark of entries.filter((entry) => entry.kind === "mark")) {
    const last = groups.at(-1)?.at(-1);
    const isSame = last?.cause === mark.cause && last.strength === mark.strength;
    if (isSame && PHASES.indexOf(last.phase) < PHASES.indexOf(mark.phase)) {
      groups.at(-1)?.push(mark);
    } else {
      groups.push([mark]);
    }
  }
  return groups;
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

/** Two causes are right if the injected one is among them. A wrong cause is wrong whenever its slowdown began. */
export function evaluateFinding(
  slowdown: Slowdown | undefined,
  { expected, atMs }: Pick<Mark, "expected" | "atMs">,
): Outcome {
  if (slowdown === undefined) {
    return "unseen";
  }
  if (slowdown.causes.length > 0 && !slowdown.causes.some((cause) => cause === expected)) {
    return "wrong";
  }
  // An onset is known to about a round, and no slowdown is declared within a round of its onset. The status has whole seconds.
  if (slowdown.until !== undefined || Date.parse(slowdown.since) < Date.parse(encodeTime(atMs - ROUND_MS))) {
    return "unseen";
  }
  return slowdown.causes.length === 0 && expected !== "unknown" ? "unknown" : "right";
}

/** Each run has a new monitor, because runs follow one another sooner than a slowdown ends. */
function evaluateRun({ head }: Recording, rounds: readonly RecordedRound[], run: Run): EvaluatedRun {
  const { guest, cause, strength, expected } = run.injected;
  const collected = collectRounds(head.guests, rounds);
  const isInjected = ({ atMs }: ReplayedRound): boolean => atMs > run.injected.atMs;
  const listFindings = (rounds: readonly ReplayedRound[]): readonly Slowdown[] =>
    rounds.flatMap((round) => (round.guest === guest && isInjected(round) ? (round.status.slowdown ?? []) : []));
  const replayed = replayRounds(collected);
  const findings = listFindings(replayed);
  const early = replayed
    .filter((round) => round.guest === guest && !isInjected(round))
    .flatMap(({ effects }) => effects.flatMap((effect) => (effect.tag === "slowdownBegan" ? [effect.slowdown] : [])));
  const ablated = expected === "unknown" ? [] : listFindings(replayRounds(collected, ABLATIONS[expected]));
  const healthyMs = average(rounds, run.healthy, run.injected);
  const injectedMs = average(rounds, run.injected, run.over);
  return {
    machine: head.machine,
    cause,
    strength,
    expected,
    healthyMs,
    injectedMs,
    isNoticeable: scoreSlowness(injectedMs, healthyMs) >= 1,
    isNoticeableToProbe:
      scoreSlowness(
        average(rounds, run.injected, run.over, listProbes),
        average(rounds, run.healthy, run.injected, listProbes),
      ) >= 1,
    slowdown: findings.at(-1),
    outcome: evaluateFinding(findings.at(-1), run.injected),
    firstOutcome: evaluateFinding(findings[0], run.injected),
    early,
    ablatedFinding: ablated.findLast(({ causes }) => causes.length > 0),
  };
}

/** A recording without marks is a control period from end to end. */
export function evaluateRecording(recording: Recording): Evaluation {
  const rounds = recording.entries.filter((entry) => entry.kind === "round");
  if (rounds.length === recording.entries.length) {
    return { runs: [], controls: [evaluateControlPeriod(recording, rounds)], incomplete: [] };
  }
  const groups = groupMarks(recording);
  const runs = groups.flatMap(([healthy, injected, over]) =>
    healthy && injected && over ? [{ healthy, injected, over }] : [],
  );
  const isControl = ({ injected }: Run): boolean => injected.cause === NO_CAUSE;
  return {
    runs: runs.filter((run) => !isControl(run)).map((run) => evaluateRun(recording, cutRun(rounds, run), run)),
    controls: runs.filter(isControl).map((run) => evaluateControlPeriod(recording, cutRun(rounds, run))),
    incomplete: groups.filter(({ length }) => length < PHASES.length).flatMap((marks) => marks.slice(0, 1)),
  };
}

export type Score = Readonly<Record<Outcome, number>> & {
  readonly runsCount: number;
  readonly noticeableCount: number;
  /** Fraction of the runs with a named cause in which it was right; undefined if none was named. */
  readonly precision: number | undefined;
  /** Fraction of the noticeable runs with the right diagnosis; undefined if there is none. */
  readonly recall: number | undefined;
  readonly points: number;
  readonly ablatedFindingsCount: number;
};

/** Only runs that users would notice count. */
export function scoreRuns(runs: readonly EvaluatedRun[]): Score {
  const noticeable = runs.filter(({ isNoticeable }) => isNoticeable);
  const count = (desired: Outcome): number => noticeable.filter(({ outcome }) => outcome === desired).length;
  const [right, wrong] = [count("right"), count("wrong")];
  const namedCount = noticeable.filter(({ slowdown }) => (slowdown?.causes.length ?? 0) > 0).length;
  return {
    runsCount: runs.length,
    noticeableCount: noticeable.length,
    right,
    unknown: count("unknown"),
    unseen: count("unseen"),
    wrong,
    precision: namedCount === 0 ? undefined : 1 - wrong / namedCount,
    recall: noticeable.length === 0 ? undefined : right / noticeable.length,
    points: right - 2 * wrong,
    ablatedFindingsCount: noticeable.filter(({ ablatedFinding }) => ablatedFinding !== undefined).length,
  };
}
