/** Runs shards one after the other, and records each as soon as it has passed, so that an interrupted run can resume. */
import { execFileSync } from "node:child_process";
import { hashInputs } from "./inputs.ts";
import { hasPassed } from "./jest-results.ts";
import type { Records, ShardRecord } from "./records.ts";
import type { ShardResult } from "./report.ts";
import { checkout, type Shard } from "./shard.ts";

const SLOW_SECONDS = 20;

export const listStale = (shards: readonly Shard[], records: Records, root = checkout): Shard[] =>
  shards.filter((shard) => records.read(shard.name)?.inputs !== hashInputs(shard, root));

export async function runRecorded(
  shards: readonly Shard[],
  stores: readonly Records[],
  run: (shard: Shard) => Promise<ShardResult>,
  root = checkout,
): Promise<ShardResult[]> {
  const results: ShardResult[] = [];
  for (const shard of shards) {
    // Before the run: a file that is edited meanwhile makes the record stale.
    const inputs = hashInputs(shard, root);
    const commit = execFileSync("git", ["rev-parse", "--short=8", "HEAD"], { cwd: root, encoding: "utf8" }).trim();
    const result = await run(shard);
    for (const records of stores) {
      if (result.files.every(hasPassed)) {
        records.write(shard.name, buildRecord(result, inputs, commit));
      } else {
        records.revoke(shard.name, inputs);
      }
    }
    results.push(result);
  }
  return results;
}

function buildRecord({ seconds, files }: ShardResult, inputs: string, commit: string): ShardRecord {
  const slow = files.filter((each) => each.seconds >= SLOW_SECONDS);
  return {
    inputs,
    commit,
    date: new Date().toISOString().slice(0, 10),
    seconds: Math.round(seconds),
    flaky: files.filter(({ flaky }) => flaky !== undefined).map(({ file }) => file),
    slow: Object.fromEntries(slow.map((each) => [each.file, Math.round(each.seconds)])),
  };
}
