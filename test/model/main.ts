/**
 * Explores configurations exhaustively and prints the results; exits with 1 when a rule was broken.
 *
 * usage: node test/model/main.ts [--long | NAME...]    all but the long ones; all; those that are named
 */
import { configurations, runConfiguration } from "./configurations.ts";
import { pairConfigurations } from "./pair/configurations.ts";
import { explorePair } from "./pair/explore.ts";
import type { Finding, SearchResult } from "./search.ts";
import { exploreSwitch, switchConfigurations } from "./switch/explore.ts";

type Run = {
  readonly name: string;
  readonly isLong?: boolean;
  readonly explore: () => SearchResult & { readonly deadlock: Finding | undefined; readonly more?: string };
};

/** These have two thirds of all states, and CI has no time for them. */
const LONG_NAMES = [
  "release",
  "links and engines",
  "a standby's engine is replaced",
  "crashes",
  "two links that both fail",
  "HighAvailability, crashes",
  "HighAvailability, switchover",
  "FaultTolerant, durable commits",
  "FaultTolerant, durable commits, a lost link and a blackout",
  "HighAvailability, durable commits, a lost link and a blackout",
];

const runs: readonly Run[] = [
  ...configurations.map((configuration) => ({
    name: configuration.name,
    isLong: LONG_NAMES.includes(configuration.name),
    explore: () => {
      const found = runConfiguration(configuration);
      return { ...found, more: `, ${found.protectedCount} protected, ${found.coldBootsCount} cold boots` };
    },
  })),
  ...switchConfigurations.map((configuration) => ({ ...configuration, explore: () => exploreSwitch(configuration) })),
  ...pairConfigurations.map((configuration) => ({ ...configuration, explore: () => explorePair(configuration) })),
];

const selected = process.argv.slice(2);
const isSelected = ({ name, isLong }: Run): boolean =>
  selected.length === 0 ? isLong !== true : selected.includes("--long") || selected.includes(name);

let failed = 0;
for (const { name, explore } of runs.filter(isSelected)) {
  const startedMs = performance.now();
  const found = explore();
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  const { worldsCount, movesCount, depth, isComplete, more = "" } = found;
  const counts = `${worldsCount} states, ${movesCount} transitions, depth ${depth}${more}`;
  const memory = Math.round(process.memoryUsage().rss / 1e6);
  process.stdout.write(`${name}: ${counts}, ${seconds} s, ${memory} MB${isComplete ? "" : ", INCOMPLETE"}\n`);
  const bad = found.violation ?? found.deadlock;
  if (bad !== undefined || !isComplete) {
    failed += 1;
    bad?.trace.forEach((line, index) => {
      process.stdout.write(`  ${index + 1}. ${line}\n`);
    });
    process.stdout.write(`  ${bad === undefined ? "state limit reached" : `BROKEN: ${bad.message}`}\n`);
  }
}
process.exitCode = failed === 0 ? 0 : 1;
