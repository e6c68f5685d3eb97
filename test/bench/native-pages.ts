/** The dirty pages a second that a pair replicates while it stays protected, beside an earlier release. */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import type { Lab } from "../lab/hosts.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench, ProtectOptions } from "./bench.ts";
import {
  BASELINE_COMMIT,
  commandNative,
  compareNative,
  fillNativeMemory,
  NATIVE_MIB,
  NATIVE_NAME,
  protectNativeGuest,
  startEngineMeter,
  takeTurns,
} from "./native-guest.ts";
import type { BenchResult } from "./row.ts";
import type { Interval } from "./samples.ts";

const TURNS_COUNT = 3;
const STEP_MS = 1_000;
/** Lets the backlog and the throttling of the previous burst end. */
const SETTLE_MS = 5_000;
/** The rates at which the guest writes while it is not paused. */
const RATE = { first: 20_000, factor: 1.25, last: 500_000 };
const TIMEOUT_MS = 120_000;

/** `cpuUs`: the CPU time of both engines for a page. */
type Step = { readonly pagesPerSecond: number; readonly cpuUs: number };

export function measureNativePages(bench: Bench): Promise<BenchResult[]> {
  // As often as clients would cause checkpoints.
  const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> =>
    protectNativeGuest(bench, lab, { ...options, checkpoint: { maxIntervalMs: 20 } });
  return withBaseline(bench, BASELINE_COMMIT, protect, async (clusters) => {
    await Promise.all(Object.values(clusters).map(fillNativeMemory));
    const { baseline, current } = await takeTurns(bench.count(TURNS_COUNT), {
      baseline: () => findCeiling(bench, clusters.baseline),
      current: () => findCeiling(bench, clusters.current),
    });
    const figures = [
      { key: "pagesPerSecond", name: "dirty pages that stay protected", unit: "per s", bound: ["≥", 1.8] },
      { key: "cpuUs", name: "CPU time of both engines for one of them", unit: "µs", bound: undefined },
    ] as const;
    return figures.map(({ key, ...figure }) =>
      compareNative(
        { ...figure, reference: BASELINE_COMMIT },
        current.map((step) => step[key]),
        baseline.map((step) => step[key]),
      ),
    );
  });
}

/** Raises the rate step by step, until the guest is paused for most of its time or has lost its protection. */
async function findCeiling(bench: Bench, cluster: Cluster): Promise<Step> {
  const { lab } = cluster;
  await sleep(SETTLE_MS);
  await cluster.waitUntilProtected(TIMEOUT_MS);
  const sinceMs = Date.now();
  const steps: (Interval & { readonly cpuMs: number })[] = [];
  for (let rate = RATE.first; rate <= RATE.last; rate = Math.round(rate * RATE.factor)) {
    const before = await commandNative(lab, `dirty ${rate} ${NATIVE_MIB * 256}`);
    const [fromMs, readCpuMs] = [Date.now(), await startEngineMeter(cluster)];
    await sleep(STEP_MS);
    const step = { fromMs, toMs: Date.now(), cpuMs: readCpuMs() };
    const { pausedMs } = await commandNative(lab, "counters");
    if (pausedMs - before.pausedMs > STEP_MS / 2 || cluster.listTransitions(NATIVE_NAME, sinceMs).length > 0) {
      break;
    }
    steps.push(step);
  }
  await commandNative(lab, "dirty 0 0");
  const measured = await Promise.all(
    steps.map(async ({ cpuMs, ...interval }): Promise<Step> => {
      const engine = await bench.readEngineSamples(lab, [NATIVE_NAME], interval).catch(() => undefined);
      const pages = (engine?.get("dirtyPages") ?? []).reduce((sum, count) => sum + count, 0);
      const pagesPerSecond = Math.round((1000 * pages) / (interval.toMs - interval.fromMs));
      return { pagesPerSecond, cpuUs: round((1000 * cpuMs) / pages) };
    }),
  );
  bench.log(`  ${lab.id}: ${JSON.stringify(measured)}`);
  await cluster.waitUntilProtected(TIMEOUT_MS);
  return present(measured.toSorted((one, other) => other.pagesPerSecond - one.pagesPerSecond)[0], "a protected step");
}
