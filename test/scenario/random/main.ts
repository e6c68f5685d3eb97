/**
 * Runs random operations and faults against the oracle.
 *
 * usage: node test/scenario/random/main.ts --seeds N [--from M]    many; prints each violation
 *        node test/scenario/random/main.ts --seed N [--reduce]     one, with its timeline; --reduce removes needless steps first
 *        node test/scenario/random/main.ts --case JSON             the same for a case that --seed has printed
 *
 * Exit status 1 when a run has a violation.
 */
import { parseArgs } from "node:util";
import { generateCase, type TestCase } from "./cases.ts";
import { reduceCase, runCase } from "./run-case.ts";

const print = (line: string): void => void process.stdout.write(`${line}\n`);

function parseCount(flag: string, text: string): number {
  if (!/^[0-9]{1,9}$/.test(text)) {
    throw new Error(`--${flag} must be a whole number, not ${text}`);
  }
  return Number(text);
}

async function replay(given: TestCase, isReduced: boolean): Promise<boolean> {
  const kind = isReduced ? (await runCase(given)).oracle.violations[0]?.kind : undefined;
  const testCase = kind === undefined ? given : await reduceCase(given, kind);
  const { scenario, oracle } = await runCase(testCase);
  print([...scenario.lines, JSON.stringify(testCase)].join("\n"));
  return oracle.violations.length === 0;
}

async function runSeeds(from: number, count: number): Promise<boolean> {
  let failuresCount = 0;
  for (let seed = from; seed < from + count; seed += 1) {
    const [violation] = (await runCase(generateCase(seed))).oracle.violations;
    if (violation !== undefined) {
      failuresCount += 1;
      print(`seed ${seed}: ${violation.kind}: ${violation.message}`);
    }
  }
  const { user, system } = process.cpuUsage();
  print(
    `${count} seeds from ${from}, ${failuresCount} with a violation, in ${Math.round((user + system) / 1e6)} s of CPU`,
  );
  return failuresCount === 0;
}

const { values } = parseArgs({
  options: {
    seeds: { type: "string", default: "2000" },
    from: { type: "string", default: "1" },
    seed: { type: "string" },
    case: { type: "string" },
    reduce: { type: "boolean", default: false },
  },
});
const given = values.case === undefined ? undefined : (JSON.parse(values.case) as TestCase);
const single = values.seed === undefined ? given : generateCase(parseCount("seed", values.seed));
const hasPassed = await (single === undefined
  ? runSeeds(parseCount("from", values.from), parseCount("seeds", values.seeds))
  : replay(single, values.reduce));
process.exitCode = hasPassed ? 0 : 1;
