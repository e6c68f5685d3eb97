/** The scores as tables. */
import { sumOf } from "../../src/decide/monitoring/request-window.ts";
import { writeTable } from "../../src/lib/table.ts";
import { type Calm, type JudgedRun, type Judgement, type Score, scoreRuns } from "./judge.ts";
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
    `wrong in runs that users did not feel, which do not count: ${count((run) => !run.isFelt && run.outcome === "wrong")}`,
  ];
}

function writeCalms(calms: readonly Calm[]): readonly string[] {
  return MACHINES.flatMap((machine) => {
    const own = calms.filter((calm) => calm.machine === machine);
    const alarms = own.flatMap((calm) => calm.alarms);
    const causes = [...Map.groupBy(alarms, ({ cause }) => cause)].map(([cause, { length }]) => `; ${cause} ${length}`);
    const hours = (unit: "hours" | "probeHours"): string => sumOf(own.map((calm) => calm[unit])).toFixed(2);
    const time = `${hours("hours")} h without a cause, ${hours("probeHours")} h of all probes together`;
    return own.length === 0 ? [] : [`false alarms, ${machine}: ${alarms.length} in ${time}${causes.join("")}`];
  });
}

/** One run with what was found, for whoever wants to know why it was missed. */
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

export function writeScores({ runs, calms }: Judgement): readonly string[] {
  const missed = runs.filter((run) => run.isFelt && (run.outcome !== "right" || run.blamedBlind !== undefined));
  const byCause = runs.toSorted((one, other) => one.cause.localeCompare(other.cause, "en"));
  const sums = [...groupRows(runs, ({ machine }) => [machine]), ...groupRows(runs, () => ["all"])];
  const parts = [
    [...missed.flatMap(writeRun), ...calms.flatMap(({ alarms }) => alarms.map(({ says }) => `false alarm: ${says}`))],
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
  ];
  return parts.filter((lines) => lines.length > 0).flatMap((lines, index) => (index === 0 ? lines : ["", ...lines]));
}
