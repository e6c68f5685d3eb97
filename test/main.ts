/** Runs the shards of test/shards.ts. The exit status is 1 if a test failed or was skipped, and 128 + the signal after a signal. */
import { join } from "node:path";
import { hashInputs } from "./runner/inputs.ts";
import { hasPassed } from "./runner/jest-results.ts";
import { listStale, runRecorded } from "./runner/recorded-run.ts";
import { Records, recordsDirectory } from "./runner/records.ts";
import { formatRun, formatStatus, print } from "./runner/report.ts";
import { cleanUpOnSignals, runShard } from "./runner/run-shard.ts";
import { checkout, type Shard } from "./runner/shard.ts";
import { shardGroups, shards } from "./shards.ts";

const names = shards.map(({ name }) => name);
const usage = `usage: node test/main.ts COMMAND

  run NAME...     run shards or groups of shards
  record NAME...  the same, and record those that pass in ${recordsDirectory}
  changed         record the shards whose inputs changed since they last passed
  all             record every shard; resumes a run that failed or was interrupted
  status          show when each shard last passed, and whether its inputs changed since
  list            print the names of the shards as JSON

shards: ${names.join(", ")}
groups: ${[...shardGroups.keys()].join(", ")}`;

const records = new Records(join(checkout, recordsDirectory));

function exitWithUsage(error: string): never {
  process.stderr.write(`${error}\n\n${usage}\n`);
  process.exit(2);
}

function findShards(requested: readonly string[]): Shard[] {
  if (requested.length === 0) {
    exitWithUsage("name a shard, as in: make shard NAME=hosts");
  }
  return requested.flatMap(
    (name) =>
      shardGroups.get(name) ?? shards.find((shard) => shard.name === name) ?? exitWithUsage(`unknown shard: ${name}`),
  );
}

async function run(chosen: readonly Shard[], stores: readonly Records[]): Promise<boolean> {
  print(`shards to run: ${chosen.length === 0 ? "none" : chosen.map(({ name }) => name).join(", ")}`);
  cleanUpOnSignals();
  const results = await runRecorded(chosen, stores, runShard);
  formatRun(results).forEach(print);
  return results.every(({ files }) => files.every(hasPassed));
}

async function runAll(): Promise<boolean> {
  const progress = new Records(join(checkout, "build/test-all"));
  const passed = await run(listStale(shards, progress), [records, progress]);
  if (passed) {
    progress.clear();
  }
  return passed;
}

async function main([command = "", ...requested]: readonly string[]): Promise<boolean> {
  switch (command) {
    case "run":
      return run(findShards(requested), []);
    case "record":
      return run(findShards(requested), [records]);
    case "changed":
      return run(listStale(shards, records), [records]);
    case "all":
      return runAll();
    case "status":
      shards.map((shard) => formatStatus(shard.name, records.read(shard.name), hashInputs(shard))).forEach(print);
      return true;
    case "list":
      print(JSON.stringify(names));
      return true;
    case "--help":
      print(usage);
      return true;
    default:
      return exitWithUsage(`unknown command: ${command}`);
  }
}

process.exitCode = (await main(process.argv.slice(2))) ? 0 : 1;
