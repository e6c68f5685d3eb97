/** Test selection by changed paths: which shards CI runs for a change, and why it omits the others. */
import { matchesGlob } from "node:path";
import type { Shard } from "./shard.ts";

export type CiRules = {
  readonly always: readonly Shard[];
  /** In the order of the harm that a missed bug does. A shard's own test files also select it. */
  readonly onChange: readonly {
    readonly shard: Shard;
    readonly folders: readonly string[];
    readonly mayBeCut?: true;
    /** A path that no rule names does not select it. */
    readonly isNarrow?: true;
  }[];
  /** Changes that select no further shard, because those that always run cover them, or only a suite does. */
  readonly neutral: readonly string[];
};

export type Selection = {
  readonly shard: Shard;
  readonly isSelected: boolean;
  readonly reason: string;
  /** Guards neither data nor upgrades, so a run that is out of time omits it. */
  readonly mayBeCut: boolean;
};

const isInAny = (path: string, folders: readonly string[]): boolean =>
  folders.some((folder) => path === folder || path.startsWith(`${folder}/`));

function hasTestFile({ steps }: Shard, path: string): boolean {
  const matches = (patterns: readonly string[] = []): boolean =>
    patterns.some((pattern) => matchesGlob(path, `${pattern}.test.ts`));
  return steps.some((step) => "files" in step && matches(step.files) && !matches(step.except));
}

/** A path that no rule names, such as a shared fixture, may affect any test, so it selects all but the narrow shards. */
export function selectShards({ always, onChange, neutral }: CiRules, changed: readonly string[]): Selection[] {
  const named = [...neutral, ...onChange.flatMap(({ folders, isNarrow = false }) => (isNarrow ? [] : folders))];
  return [
    ...always.map((shard) => ({ shard, isSelected: true, reason: "always", mayBeCut: false })),
    ...onChange.map(({ shard, folders, mayBeCut = false, isNarrow = false }) => {
      const cause = changed.find((path) =>
        path.endsWith(".test.ts")
          ? hasTestFile(shard, path)
          : isInAny(path, folders) || (!isNarrow && !isInAny(path, named)),
      );
      const reason = cause === undefined ? "none of its folders has changed" : `${cause} has changed`;
      return { shard, isSelected: cause !== undefined, reason, mayBeCut };
    }),
  ];
}

/** Deselects a shard that may be cut, if its turn comes after the run's minute `cutoffMinutes`. */
export function applyCutoff(selection: Selection, elapsedMinutes: number, cutoffMinutes: number): Selection {
  const { shard, isSelected, mayBeCut, reason } = selection;
  const omission = `${reason}, but the run is past minute ${cutoffMinutes}: run make shard NAME=${shard.name}`;
  return isSelected && mayBeCut && elapsedMinutes > cutoffMinutes
    ? { ...selection, isSelected: false, reason: omission }
    : selection;
}

export function formatSelection(selections: readonly Selection[]): string[] {
  return [
    ...selections.map(
      ({ shard, isSelected, reason }) => `${shard.name.padEnd(20)} ${isSelected ? "selected" : "NOT RUN "}  ${reason}`,
    ),
    "CI runs no suite. make test-all runs them, once for each release.",
  ];
}
