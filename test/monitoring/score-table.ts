/** The scores as tables. */
import { sumOf } from "../../src/monitoring/core/slowdown/request-window.ts";
import { formatTable } from "../../src/lib/table.ts";
import type { Alarm, ControlPeriod } from "./control-alarms.ts";
import { type EvaluatedRun, type Evaluation, type Score, scoreRuns } from "./evaluation.ts";
import { MACHINES } from "./lab/recording.ts";

type Row = { readonly names: readonly string[]; readonly score: Score };

const formatRatio = (ratio: number | undefined): string => ratio?.toFixed(2) ?? "-";

function formatRows(heads: readonly string[], rows: readonly Row[]): readonly string[] {
  const stats: Readonly<Record<string, (score: Score) => number | string>> = {
    RUNS: ({ runsCount }) => runsCount,
    FELT: ({ noticeableCount }) => noticeableCount,
    RIGHT: ({ right }) => right,
    UNKNOWN: ({ unknown }) => unknown,
    UNSEEN: ({ unseen }) => unseen,
    WRONG: ({ wrong }) => wrong,
    PRECISION: ({ precision }) => formatRatio(precision),
    RECALL: ({ recall }) => formatRatio(recall),
    POINTS: ({ points }) => points,
    "BLAMED BLIND": ({ ablatedFindingsCount }) => ablatedFindingsCount,
  };
  const columns = [
    ...heads.map((header, index) => ({ header, cell: ({ names }: Row) => names[index] ?? "" })),
    ...Object.entries(stats).map(([header, read]) => ({ header, cell: ({ score }: Row) => String(read(score)) })),
  ];
  return formatTable(columns, rows);
}

function groupRows(runs: readonly EvaluatedRun[], namesOf: (run: EvaluatedRun) => readonly string[]): readonly Row[] {
  const groups = Map.groupBy(runs, (run) => namesOf(run).join("\n"));
  return [...groups].map(([names, group]) => ({ names: names.split("\n"), score: scoreRuns(group) }));
}

function formatNotes(runs: readonly EvaluatedRun[]): readonly string[] {
  const count = (matches: (run: EvaluatedRun) => boolean): number => runs.filter(matches).length;
  const countNoticeable = (matches: (run: EvaluatedRun) => boolean): number =>
    count((run) => run.isNoticeable && matches(run));
  return [
    `right, but with a second cause beside it: ${countNoticeable((run) => run.outcome === "right" && run.slowdown?.causes.length === 2)}`,
    `unseen, and the probe itself was not 15 ms and 40 % slower: ${countNoticeable((run) => run.outcome === "unseen" && !run.isNoticeableToProbe)}`,
    `wrong in the first finding, which the event carries: ${countNoticeable((run) => run.firstOutcome === "wrong")}`,
    `slowdowns declared before the injection: ${sumOf(runs.map(({ early }) => early.length))}`,
    `wrong in runs that users did not feel, which do not count: ${count((run) => !run.isNoticeable && run.outcome === "wrong")}`,
  ];
}

function formatAlarm({ isReal, probe, aroundMs, usualMs, cause, message }: Alarm): readonly string[] {
  const more = `${(aroundMs - usualMs).toFixed(0)} ms and ${(100 * (aroundMs / usualMs - 1)).toFixed(0)} %`;
  const took = `${aroundMs.toFixed(0)} ms in that minute, ${more} over its median of ${usualMs.toFixed(0)}`;
  return [`${isReal ? "real slowdown" : "false alarm"}, ${cause}: ${probe} took ${took}`, `  ${message}`];
}

function countAlarms(alarms: readonly Alarm[]): string {
  const causes = [...Map.groupBy(alarms, ({ cause }) => cause)].map(([cause, { length }]) => `${cause} ${length}`);
  return alarms.length === 0 ? "0" : `${alarms.length} (${causes.join(", ")})`;
}

function formatControls(controls: readonly ControlPeriod[]): readonly string[] {
  return MACHINES.flatMap((machine) => {
    const own = controls.filter((control) => control.machine === machine);
    const alarms = own.flatMap((control) => control.alarms);
    const hours = (unit: "hours" | "probeHours"): string => sumOf(own.map((control) => control[unit])).toFixed(2);
    const lines = [
      `nothing injected, ${machine}: ${hours("hours")} h, ${hours("probeHours")} h of all probes together`,
      `  false alarms, whose minute was not 15 ms and 40 % slower: ${countAlarms(alarms.filter(({ isReal }) => !isReal))}`,
      `  real slowdowns that nobody injected: ${countAlarms(alarms.filter(({ isReal }) => isReal))}`,
    ];
    return own.length === 0 ? [] : lines;
  });
}

/** Formats one run with its finding, to show why it was missed. */
function formatRun({
  machine,
  cause,
  strength,
  healthyMs,
  injectedMs,
  outcome,
  slowdown,
  ablatedFinding,
}: EvaluatedRun): string[] {
  const shares = slowdown?.shares.map(({ layer, ms }) => `${layer} ${ms}`).join(", ");
  return [
    `${outcome}: ${cause}, ${strength}, ${machine}: users had ${injectedMs.toFixed(0)} ms instead of ${healthyMs.toFixed(0)}`,
    ...(slowdown === undefined ? [] : [`  ${slowdown.says}`, `  ${shares ?? ""}`]),
    ...(ablatedFinding === undefined ? [] : [`  blind: ${ablatedFinding.says}`]),
  ];
}

export function formatScores({ runs, controls, incomplete }: Evaluation): readonly string[] {
  const missed = runs.filter(
    (run) => run.isNoticeable && (run.outcome !== "right" || run.ablatedFinding !== undefined),
  );
  const byCause = runs.toSorted((one, other) => one.cause.localeCompare(other.cause, "en"));
  const sums = [...groupRows(runs, ({ machine }) => [machine]), ...groupRows(runs, () => ["all"])];
  const parts = [
    [
      ...missed.flatMap(formatRun),
      ...runs.flatMap(({ cause, strength, early }) =>
        early.map(({ says: message }) => `before ${cause}, ${strength}, was injected: ${message}`),
      ),
      ...controls.flatMap(({ alarms }) => alarms.flatMap(formatAlarm)),
    ],
    ...(runs.length === 0
      ? []
      : [
          formatRows(
            ["CAUSE", "STRENGTH", "EXPECTED"],
            groupRows(byCause, (run) => [run.cause, run.strength, run.expected]),
          ),
          formatRows(["MACHINE"], sums),
          formatNotes(runs),
        ]),
    formatControls(controls),
    incomplete.length === 0
      ? []
      : [
          `not evaluated, because a mark is missing: ${incomplete.length} (${incomplete.map(({ cause, strength }) => `${cause}, ${strength}`).join("; ")})`,
        ],
  ];
  return parts.filter((lines) => lines.length > 0).flatMap((lines, index) => (index === 0 ? lines : ["", ...lines]));
}
