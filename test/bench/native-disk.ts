/** Disk writes of a native guest in HighAvailability, beside an earlier release and QEMU's own synchronous mirror. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import type { Lab } from "../lab/hosts.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench, ProtectOptions } from "./bench.ts";
import {
  BASELINE_COMMIT,
  commandNative,
  compareNative,
  NATIVE_NAME,
  protectNativeGuest,
  takeTurns,
} from "./native-guest.ts";
import { PEER_NAME, startMirroredGuest } from "./qemu-peers.ts";
import type { BenchResult } from "./row.ts";

const TURNS_COUNT = 5;
const TURN_MS = 2_000;

const LOADS = [
  { name: "writes of 1 MiB at depth 8", bytes: 2 ** 20, depth: 8, unit: "MiB/s", gain: 2 },
  { name: "writes of 4 KiB at depth 64", bytes: 4096, depth: 64, unit: "IOPS", gain: 2.5 },
  { name: "writes of 4 KiB at depth 1", bytes: 4096, depth: 1, unit: "IOPS", gain: undefined },
] as const;

type Load = (typeof LOADS)[number];

export function measureNativeDisk(bench: Bench): Promise<BenchResult[]> {
  const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> =>
    protectNativeGuest(bench, lab, { ...options, mode: "HighAvailability" });
  return withBaseline(bench, BASELINE_COMMIT, protect, async ({ baseline, current }) => {
    await startMirroredGuest(bench, current.lab);
    const results: BenchResult[] = [];
    for (const load of LOADS) {
      const candidates = {
        baseline: () => measureProtected(baseline, load),
        current: () => measureProtected(current, load),
        peer: () => measureWrites(current.lab, PEER_NAME, load),
      };
      await takeTurns(1, candidates); // Allocates the blocks, and lets Node compile the engines' hot paths.
      const turns = await takeTurns(bench.count(TURNS_COUNT), candidates);
      bench.log(`  ${load.name}: ${JSON.stringify(turns)}`);
      const { name, unit, gain } = load;
      results.push(
        compareNative(
          { name, unit, reference: BASELINE_COMMIT, bound: gain && ["≥", gain] },
          turns.current,
          turns.baseline,
        ),
        compareNative(
          { name: `${name}, beside QEMU`, unit, reference: "QEMU's mirror", bound: gain && ["≥", 1] },
          turns.current,
          turns.peer,
        ),
      );
    }
    return results;
  });
}

async function measureProtected(cluster: Cluster, load: Load): Promise<number> {
  await cluster.waitUntilProtected(120_000);
  const sinceMs = Date.now();
  const rate = await measureWrites(cluster.lab, NATIVE_NAME, load);
  assert(cluster.listTransitions(NATIVE_NAME, sinceMs).length === 0, "the VM lost its protection during a turn");
  return rate;
}

async function measureWrites(lab: Lab, name: string, { bytes, depth }: Load): Promise<number> {
  const before = await commandNative(lab, `disk ${bytes} ${depth}`, name);
  await sleep(TURN_MS);
  const after = await commandNative(lab, "disk 0 0", name);
  return round((1000 * (after.writes - before.writes)) / (after.atMs - before.atMs));
}
