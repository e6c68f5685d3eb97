/**
 * `make recordings`: injects causes of slowness into real pairs, and writes what the prober and the agents report to a file.
 *
 * usage: node test/monitoring/lab/main.ts --file FILE [--machine quiet|busy] [--causes A,B] [--strengths A,B] [--runs N]
 *        node test/monitoring/lab/main.ts --file FILE [--machine quiet|busy] --calm MINUTES
 */
import { mkdirSync, existsSync } from "node:fs";
import { dirname } from "node:path";
import { parseArgs } from "node:util";
import { recordControlPeriod } from "./control-period.ts";
import { CAUSES } from "./causes.ts";
import { recordInjections } from "./injections.ts";
import { MACHINES, STRENGTHS } from "./recording.ts";

const log = (line: string): void => {
  process.stdout.write(`${new Date().toISOString().slice(11, 19)} ${line}\n`);
};

function refuse(message: string): never {
  process.stderr.write(`recordings: ${message}\n`);
  process.exit(2);
}

function choose<Choice>(
  variable: string,
  given: string,
  choices: readonly Choice[],
  nameOf: (choice: Choice) => string = String,
): Choice {
  return (
    choices.find((choice) => nameOf(choice) === given) ??
    refuse(`${variable} has "${given}"; choose from ${choices.map(nameOf).join(", ")}`)
  );
}

function parseCount(variable: string, given: string): number {
  return /^[1-9][0-9]{0,3}$/.test(given)
    ? Number(given)
    : refuse(`${variable} is "${given}"; give a number from 1 to 9999`);
}

const text = { type: "string" } as const;
const { values } = parseArgs({
  options: { file: text, machine: text, causes: text, strengths: text, runs: text, calm: text },
});
const path = values.file ?? refuse("FILE is missing; name the file to write");
const machine = choose("MACHINE", values.machine ?? "quiet", MACHINES);
const causes = values.causes?.split(",").map((given) => choose("CAUSES", given, CAUSES, ({ name }) => name)) ?? CAUSES;
const strengths = values.strengths?.split(",").map((given) => choose("STRENGTHS", given, STRENGTHS)) ?? STRENGTHS;
const runsCount = parseCount("RUNS", values.runs ?? "1");
const minutes = values.calm === undefined ? undefined : parseCount("CALM", values.calm);
if (minutes !== undefined && (values.causes ?? values.strengths ?? values.runs) !== undefined) {
  refuse("CALM injects nothing; leave out CAUSES, STRENGTHS and RUNS");
}
if (existsSync(path)) {
  refuse(`${path} exists; remove it, or name another FILE`);
}

mkdirSync(dirname(path), { recursive: true });
await (minutes === undefined
  ? recordInjections({ path, machine, causes, strengths, runsCount, log })
  : recordControlPeriod({ path, machine, minutes, log }));
log(`wrote ${path}`);
