/** Evaluates the mutants in Stryker's JSON report. */

type Position = { readonly line: number; readonly column: number };

/** Lines and columns start at 1. */
export type Mutant = {
  readonly mutatorName: string;
  readonly replacement: string;
  readonly location: { readonly start: Position; readonly end: Position };
  readonly status: string;
  readonly statusReason?: string;
};

export type Verdict = "killed" | "hangs or crashes" | "equivalent" | "survived" | "not covered" | "no reason given";

/** What Stryker reports for a comment without a reason. */
const DEFAULT_REASON = "Ignored using a comment";

/** A busy host also causes timeouts and crashes, so these need a second run. A loop that exceeds its count of passes does not. */
export const isDoubtful = ({ status, statusReason = "" }: Mutant): boolean =>
  status === "RuntimeError" || (status === "Timeout" && !statusReason.startsWith("Hit limit reached"));

/** Replaces each doubtful result by that of the second run. A mutant that the second run lacks counts as a survivor. */
export function mergeSecondRun(first: readonly Mutant[], second: readonly Mutant[]): Mutant[] {
  const identify = (mutant: Mutant): string => `${formatRange(mutant)} ${mutant.mutatorName} ${mutant.replacement}`;
  const repeated = new Map(second.map((mutant) => [identify(mutant), mutant]));
  return first.map((mutant) =>
    isDoubtful(mutant) ? (repeated.get(identify(mutant)) ?? { ...mutant, status: "Survived" }) : mutant,
  );
}

export function evaluateMutant(mutant: Mutant): Verdict {
  switch (mutant.status) {
    case "Killed":
      return "killed";
    case "Timeout":
    case "RuntimeError":
      return isDoubtful(mutant) ? "hangs or crashes" : "killed";
    case "Ignored":
      return ["", DEFAULT_REASON].includes(mutant.statusReason ?? "") ? "no reason given" : "equivalent";
    case "NoCoverage":
      return "not covered";
    default:
      return "survived";
  }
}

export const isSurvivor = (mutant: Mutant): boolean =>
  !["killed", "hangs or crashes", "equivalent"].includes(evaluateMutant(mutant));

/** In the form of Stryker's option `mutate`, whose columns start at 0. */
export const formatRange = ({ location: { start, end } }: Mutant): string =>
  `${start.line}:${start.column - 1}-${end.line}:${end.column - 1}`;

/** Lists each mutant that no test failed for, and then the counts. */
export function formatMutants(file: string, source: string, mutants: readonly Mutant[]): string[] {
  const lines = source.split("\n");
  const findOffset = ({ line, column }: Position): number =>
    lines.slice(0, line - 1).reduce((sum, text) => sum + text.length + 1, column - 1);
  const shorten = (code: string): string => code.replaceAll(/\s+/g, " ").replace(/^(.{100}).+/, "$1...");
  const listed = mutants
    .filter((mutant) => !["killed", "equivalent"].includes(evaluateMutant(mutant)))
    .toSorted((a, b) => findOffset(a.location.start) - findOffset(b.location.start))
    .flatMap((mutant) => {
      const { start, end } = mutant.location;
      return [
        `${file}:${start.line}:${start.column}: ${evaluateMutant(mutant)} (${mutant.mutatorName})`,
        `  - ${shorten(source.slice(findOffset(start), findOffset(end)))}`,
        `  + ${shorten(mutant.replacement)}`,
      ];
    });
  const counts = [...Map.groupBy(mutants, evaluateMutant)].map(([verdict, all]) => `${verdict}: ${all.length}`);
  return [...listed, `${file}: ${[`${mutants.length} mutants`, ...counts.sort()].join(", ")}`];
}
