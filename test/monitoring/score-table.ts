/** The scores as tables. */
import { sumOf } from "../../src/monitoring/core/slowdown/request-window.ts";
import { writeTable } from "../../src/lib/table.ts";
import { type Alarm, type Calm } from "./calm-alarms.ts";
import { type JudgedRun, type Judgement, type Score, scoreRuns } from "./judge.ts";
import { MACHINES } from "./lab/recording.ts";

type Row = { readonly names: readonly string[]; readonly score: Score };

const writeRatio = (ratio: number | undefined): string => ratio?.toFixed(2) ?? "-";

function writeRows(heads: readonly string[], rows: readonly Row[]): readonly string[] {
  const figures: Readonly<Record<string, (score: Score) => number | string>> = {
    RUNS: ({ runsCount }) => runsCount,
    FELT: ({ feltCount }) => feltCount,
    RIGHT: ({ right }) => right,
    UNKNOWN: ({ unknown }) => unknown,
    UNSEEN: ({ unseen }) => unseen,
    WRONG: ({ wrong }) => wrong,
    PRECISION: ({ precision }) => writeRatio(precision),
    RECALL: ({ recall }) => writeRatio(recall),
    POINTS: ({ points }) => points,
    "BLAMED BLIND": ({ blamedBlindCount }) => blamedBlindCount,
  };
  const columns = [
    ...heads.map((head, index) => ({ head, cell: ({ names }: Row) => names[index] ?? "" })),
    ...Object.entries(figures).map(([head, read]) => ({ head, cell: ({ score }: Row) => String(read(score)) })),
  ];
  return writeTable(columns, rows);
}

function groupRows(runs: readonly JudgedRun[], namesOf: (run: JudgedRun) => readonly string[]): readonly Row[] {
  const groups = Map.groupBy(runs, (run) => namesOf(run).join("\n"));
  return [...groups].map(([names, group]) => ({ names: names.split("\n"), score: scoreRuns(group) }));
}

function writeAsides(runs: readonly JudgedRun[]): readonly string[] {
  const count = (isOne: (run: JudgedRun) => boolean): number => runs.filter(isOne).length;
  const felt = (isOne: (run: JudgedRun) => boolean): number => count((run) => run.isFelt && isOne(run));
  return [
    `right, but with a second cause beside it: ${felt((run) => run.outcome === "right" && run.slowdown?.causes.length === 2)}`,
    `unseen, and the probe itself was not 15 ms and 40 % slower: ${felt((run) => run.outcome === "unseen" && !run.isFeltByProbe)}`,
    `wrong in the first finding, which the event carries: ${felt((run) => run.firstOutcome === "wrong")}`,
    `slowdowns declared before the injection: ${sumOf(runs.map(({ early }) => early.length))}`,
    `wrong in runs that users did not feel, which do not count: ${count((run) => !run.isFelt && run.outcome === "wrong")}`,
  ];
}

function writeAlarm({ isReal, probe, aroundMs, usualMs, cause, says }: Alarm): readonly string[] {
  const more = `${(aroundMs - usualMs).toFixed(0)} ms and ${(100 * (aroundMs / usualMs - 1)).toFixed(0)} %`;
  const took = `${aroundMs.toFixed(0)} ms in that minute, ${more} over its median of ${usualMs.toFixed(0)}`;
  return [`${isReal ? "real slowdown" : "false alarm"}, ${cause}: ${probe} took ${took}`, `  ${says}`];
}

function countAlarms(alarms: readonly Alarm[]): string {
  const causes = [...Map.groupBy(alarms, ({ cause }) => cause)].map(([cause, { length }]) => `${cause} ${length}`);
  return alarms.length === 0 ? "0" : `${alarms.length} (${causes.join(", ")})`;
}

function writeCalms(calms: readonly Calm[]): readonly string[] {
  return MACHINES.flatMap((machine) => {
    const own = calms.filter((calm) => calm.machine === machine);
    const alarms = own.flatMap((calm) => calm.alarms);
    const hours = (unit: "hours" | "probeHours"): string => sumOf(own.map((calm) => calm[unit])).toFixed(2);
    const lines = [
      `nothing injected, ${machine}: ${hours("hours")} h, ${hours("probeHours")} h of all probes together`,
      `  false alarms, whose minute was not 15 ms and 40 % slower: ${countAlarms(alarms.filter(({ isReal }) => !isReal))}`,
      `  real slowdowns that nobody injected: ${countAlarms(alarms.filter(({ isReal }) => isReal))}`,
    ];
    return own.length === 0 ? [] : lines;
  });
}

/** Formats one run with its finding, to show why it was missed. */
function writeRun({
  machine,
  cause,
  strength,
  healthyMs,
  injectedMs,
  outcome,
  slowdown,
  blamedBlind,
}: JudgedRun): string[] {
  const shares = slowdown?.shares.map(({ layer, ms }) => `${layer} ${ms}`).join(", ");
  return [
    `${outcome}: ${cause}, ${strength}, ${machine}: users had ${injectedMs.toFixed(0)} ms instead of ${healthyMs.toFixed(0)}`,
    ...(slowdown === undefined ? [] : [`  ${slowdown.says}`, `  ${shares ?? ""}`]),
    ...(blamedBlind === undefined ? [] : [`  blind: ${blamedBlind.says}`]),
  ];
}

export function writeScores({ runs, calms, broken }: Judgement): readonly string[] {
  const missed = runs.filter((run) => run.isFelt && (run.outcome !== "right" || run.blamedBlind !== undefined));
  const byCause = runs.toSorted((one, other) => one.cause.localeCompare(other.cause, "en"));
  const sums = [...groupRows(runs, ({ machine }) => [machine]), ...groupRows(runs, () => ["all"])];
  const parts = [
    [
      ...missed.flatMap(writeRun),
      ...runs.flatMap(({ cause, strength, early }) =>
        early.map(({ says }) => `before ${cause}, ${strength}, was injected: ${says}`),
      ),
      ...calms.flatMap(({ alarms }) => alarms.flatMap(writeAlarm)),
    ],
    ...(runs.length === 0
      ? []
      : [
          writeRows(
            ["CAUSE", "STRENGTH", "EXPECTED"],
            groupRows(byCause, (run) => [run.cause, run.strength, run.expected]),
          ),
          writeRows(["MACHINE"], sums),
          writeAsides(runs),
        ]),
    writeCalms(calms),
    broken.length === 0
      ? []
      : [
          `not evaluated, because a mark is missing: ${broken.length} (${broken.map(({ cause, strength }) => `${cause}, ${strength}`).join("; ")})`,
        ],
  ];
  return parts.filter((lines) => lines.length > 0).flatMap((lines, index) => (index === 0 ? lines : ["", ...lines]));
}
