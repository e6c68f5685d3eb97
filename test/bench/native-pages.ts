/** A VM that is idle, and one that suddenly dirties memory at a high rate, beside an earlier release. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import { pairHosts } from "../lab/placement.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench } from "./bench.ts";
import { readThreadsMs } from "./cpu-time.ts";
import {
  commandNative,
  compareNative,
  fillNativeMemory,
  NATIVE_ADDRESS,
  NATIVE_MIB,
  NATIVE_NAME,
  protectNativeGuest,
  startEngineMeter,
  startRelay,
  takeTurns,
} from "./native-guest.ts";
import { type BenchResult, quantilesOf } from "./row.ts";

/** `rate`: the pages that the guest writes in a second for which it is not paused. */
const BURSTS = [
  { rate: 40_000, seconds: 6, bound: undefined },
  { rate: 1_000_000, seconds: 60, bound: ["≤", 0.05] },
] as const;
const PINGS_PER_SECOND = 50;
const IDLE = { turnsCount: 3, ms: 8_000 };
/** Lets the backlog and the throttling of the previous burst end. */
const SETTLE_MS = 5_000;
const TIMEOUT_MS = 120_000;

type Clusters = Readonly<Record<"baseline" | "current", Cluster>>;
type Burst = Readonly<Record<"medianMs" | "longestMs" | "pagesPerSecond" | "pausedPercent", number>> & {
  readonly isProtected: boolean;
};

export function measureNativePages(bench: Bench): Promise<BenchResult[]> {
  return withBaseline(bench, bench.baseline, protectNativeGuest.bind(undefined, bench), async (clusters) => {
    const results = [await compareIdle(bench, clusters)];
    for (const cluster of Object.values(clusters)) {
      await startRelay(cluster.lab);
      await fillNativeMemory(cluster);
    }
    for (const { rate, seconds, bound } of BURSTS) {
      const current = await measureBurst(clusters.current, rate, bench.durationMs(seconds));
      const baseline = await measureBurst(clusters.baseline, rate, bench.durationMs(seconds));
      bench.log(`  ${rate} pages a second: ${JSON.stringify({ current, baseline })}`);
      const name = `longest wait of a protected VM's client, ${rate} pages offered a second`;
      const comparison = { name, unit: "ms", reference: bench.baseline, bound };
      const { row, samples } = compareNative(comparison, [current.longestMs], [baseline.longestMs]);
      results.push({ row: { ...row, met: row.met && current.isProtected, detail: { current, baseline } }, samples });
    }
    return results;
  });
}

/** Includes both QEMUs, because the shim does a part of the work. */
async function compareIdle(bench: Bench, { baseline, current }: Clusters): Promise<BenchResult> {
  const measure = async (cluster: Cluster): Promise<number> => {
    const { sides } = await cluster.readGuest(NATIVE_NAME);
    const readQemusMs = (): number =>
      pairHosts.reduce((sum, host) => sum + readThreadsMs(present(sides[host]?.qemu, "a QEMU").pid), 0);
    const [beforeMs, readEnginesMs] = [readQemusMs(), await startEngineMeter(cluster)];
    await sleep(IDLE.ms);
    return round((100 * (readQemusMs() - beforeMs + readEnginesMs())) / IDLE.ms);
  };
  await sleep(3 * SETTLE_MS);
  const turns = await takeTurns(bench.count(IDLE.turnsCount), {
    other: () => measure(baseline),
    own: () => measure(current),
  });
  const name = "CPU time of an idle VM's engines and QEMUs";
  return compareNative(
    { name, unit: "% of a core", reference: bench.baseline, bound: ["≤", 1] },
    turns.own,
    turns.other,
  );
}

/** The client does not wait for a reply before its next request, so it sees every stall. */
async function measureBurst(cluster: Cluster, rate: number, durationMs: number): Promise<Burst> {
  const { lab } = cluster;
  await sleep(SETTLE_MS);
  await cluster.waitUntilProtected(TIMEOUT_MS);
  const sinceMs = Date.now();
  const count = Math.round((1 + durationMs / 1000) * PINGS_PER_SECOND);
  const limits = ["-i", String(1 / PINGS_PER_SECOND), "-c", String(count), "-w", String(TIMEOUT_MS / 1000)];
  const pinged = lab.execute("c", ["ping", "-n", ...limits, NATIVE_ADDRESS]);
  await sleep(1000);
  const before = await commandNative(lab, `dirty ${rate} ${NATIVE_MIB * 256}`);
  await sleep(durationMs);
  const after = await commandNative(lab, "dirty 0 0");
  const waits = quantilesOf([...(await pinged).matchAll(/time=([\d.]+)/g)].map(([, ms]) => Number(ms)));
  assert(waits.count >= count, "the client has lost replies");
  const tookMs = after.atMs - before.atMs;
  return {
    medianMs: waits.p50,
    longestMs: waits.max,
    pagesPerSecond: Math.round((1000 * (after.pages - before.pages)) / tookMs),
    pausedPercent: round((100 * (after.pausedMs - before.pausedMs)) / tookMs),
    isProtected: cluster.listTransitions(NATIVE_NAME, sinceMs).length === 0,
  };
}
