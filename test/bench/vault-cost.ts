/**
 * Checks that the vault's cost scales with the changes and not with the disk size, in this checkout and in a baseline commit.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { buildSourceTree } from "../e2e/releases.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { nodeOf } from "../lab/release-node.ts";
import type { Bench } from "./bench.ts";
import type { BenchResult } from "./row.ts";

/** Returns one metric of a run of vault-cost-run.ts with these arguments. */
type Read = (run: string, metric: string) => Promise<number>;
type Target = {
  readonly name: string;
  readonly unit: string;
  readonly max: number;
  readonly measure: (read: Read) => Promise<number>;
};

const targets: readonly Target[] = [
  {
    name: "CPU time for a point of 4 KiB and its merge, disk of 2 TiB against one of 20 GiB",
    unit: "×",
    max: 3,
    measure: async (read) => (await read("merge 2048", "pointMs")) / (await read("merge 20", "pointMs")),
  },
  {
    name: "200 idle VMs of 200 GiB, default policy, calculated from one",
    unit: "cores",
    max: 0.5,
    measure: async (read) => 200 * (await read("idle 200", "cores")),
  },
  {
    name: "the same 200 idle VMs, encrypted",
    unit: "cores",
    max: 0.5,
    measure: async (read) => 200 * (await read("idle 200 encrypted", "cores")),
  },
  {
    name: "stored for 1,000 scattered writes of 4 KiB on 2 TiB",
    unit: "MiB",
    max: 16,
    measure: (read) => read("scattered 2048", "mebibytes"),
  },
  {
    name: "flushes for 1,000 scattered writes of 4 KiB on 2 TiB",
    unit: "flushes",
    max: 50,
    measure: (read) => read("scattered 2048", "flushes"),
  },
  // The disk is small because a baseline may write all of it out.
  {
    name: "growth after a trim of a whole disk of 2 GiB",
    unit: "%",
    max: 1,
    measure: (read) => read("trim 2", "percent"),
  },
  {
    name: "CPU time for the first point of 16 MiB on 2 TiB",
    unit: "ms",
    max: 5000,
    measure: (read) => read("sparse 2048", "firstMs"),
  },
  {
    name: "CPU time for the export of 16 MiB on 2 TiB",
    unit: "ms",
    max: 2000,
    measure: (read) => read("sparse 2048", "exportMs"),
  },
];

export async function measureVaultCost(bench: Bench, commit: string): Promise<BenchResult[]> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-vault-cost-"));
  try {
    buildSourceTree(commit, join(directory, "baseline"));
    const readBaseline = openTree(join(directory, "baseline"));
    const readCurrent = openTree(join(import.meta.dirname, "../.."));
    const results: BenchResult[] = [];
    for (const { name, unit, max, measure } of targets) {
      const [current, baseline] = [round(await measure(readCurrent)), round(await measure(readBaseline))];
      bench.log(`  ${name}: ${current} ${unit}, baseline ${baseline}`);
      const target = `≤ ${max}; ${commit} has ${baseline}`;
      results.push({
        row: { name: `vault: ${name}`, unit, p50: current, target, met: current <= max, detail: { baseline } },
        samples: { current, baseline },
      });
    }
    return results;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

function openTree(tree: string): Read {
  const outputs = new Map<string, string>();
  return async (run, metric) => {
    const args = [join(import.meta.dirname, "vault-cost-run.ts"), tree, ...run.split(" ")];
    const output = outputs.get(run) ?? (await promisify(execFile)(nodeOf(tree), args)).stdout;
    outputs.set(run, output);
    return (JSON.parse(output) as Record<string, number>)[metric] ?? NaN;
  };
}
