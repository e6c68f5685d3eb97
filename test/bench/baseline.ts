/**
 * The cost of a checkpoint in this checkout and in a baseline commit. Each protects a Debian VM in a lab of its own, with its own
 * agents, engines and shim. The VMs get pgbench in short turns, so that a host whose speed changes affects both alike.
 */
import { join } from "node:path";
import { assert, present } from "../../src/lib/assert.ts";
import { buildSourceTree } from "../e2e/releases.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import { createLab, type Lab, removeLabsOnSignal } from "../lab/hosts.ts";
import { type Bench, type ProtectOptions, samplesOf } from "./bench.ts";
import { pgbench } from "./database.ts";
import { readThreadMs, readThreadsMs } from "./cpu-time.ts";
import { type BenchResult, median, quantilesOf } from "./row.ts";

const guestName = "shop";
const turnsCount = 6;
const turnSeconds = 10;
/** Fills the database's caches, and lets Node compile the engines' hot paths. */
const warmUpSeconds = 15;
/** Two VMs that boot at once can starve an engine, and a failover would invalidate the comparison. */
const failover = { detectionTimeoutMs: 5000 };

/** CPU times are per checkpoint. */
type Turn = {
  readonly qemuMs: number;
  readonly enginesMs: number;
  readonly primaryEngineMs: number;
  readonly pauseMs: number;
  readonly pauseP99Ms: number;
  readonly tps: number;
  readonly epochsPerSecond: number;
  /** The median of everything else that the engines sample, such as the phases of the pause. */
  readonly medians: Readonly<Record<string, number>>;
};
type Turns = Readonly<Record<"baseline" | "current", Turn[]>>;

const targets = [
  { key: "qemuMs", name: "CPU time of QEMU's main thread for one checkpoint", unit: "ms", bound: "≤", ratio: 0.4 },
  { key: "pauseMs", name: "pause, p50", unit: "ms", bound: "≤", ratio: 0.5 },
  { key: "enginesMs", name: "CPU time of both engines for one epoch", unit: "ms", bound: "≤", ratio: 0.6 },
  { key: "tps", name: "pgbench, 2 clients", unit: "tps", bound: "≥", ratio: 1.6 },
] as const;

export function compareWithBaseline(bench: Bench, commit: string): Promise<BenchResult[]> {
  const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> =>
    bench.protect(lab, [bench.place(lab, "debian", guestName)], options);
  return withBaseline(bench, commit, protect, async (clusters) => {
    const turns = await takeTurns(bench, clusters);
    return targets.map((target) => summarize(target, commit, turns));
  });
}

/** Runs `measure` with two labs, of which one has the agents, engines and shim of `commit`. */
export async function withBaseline<Result = BenchResult[]>(
  bench: Bench,
  commit: string,
  protect: (lab: Lab, options: ProtectOptions) => Promise<Cluster>,
  measure: (clusters: Readonly<Record<keyof Turns, Cluster>>) => Promise<Result>,
): Promise<Result> {
  // `withLab` would exit on a signal as soon as the first of the two labs is removed.
  const restoreSignals = removeLabsOnSignal();
  const labs: Lab[] = [];
  const addLab = async (): Promise<Lab> => {
    const lab = await createLab({ log: bench.log, idSuffix: `_${labs.length}` });
    labs.push(lab);
    return lab;
  };
  try {
    const [baselineLab, currentLab] = [await addLab(), await addLab()];
    const sourceTree = join(baselineLab.diskDirectory("q"), "baseline");
    buildSourceTree(commit, sourceTree);
    const [baseline, current] = await Promise.all([
      protect(baselineLab, { failover, sourceTree }),
      protect(currentLab, { failover }),
    ]);
    return await measure({ baseline, current });
  } finally {
    await Promise.all(labs.map((lab) => lab.destroy()));
    restoreSignals();
  }
}

async function takeTurns(bench: Bench, clusters: Readonly<Record<keyof Turns, Cluster>>): Promise<Turns> {
  const turns: Turns = { baseline: [], current: [] };
  const order: (keyof Turns)[] = ["baseline", "current"];
  for (const name of order) {
    await measureTurn(bench, clusters[name], warmUpSeconds);
  }
  for (let left = bench.count(turnsCount); left > 0; left -= 1) {
    for (const name of order) {
      const turn = await measureTurn(bench, clusters[name], turnSeconds);
      turns[name].push(turn);
      bench.log(`  ${name}: ${JSON.stringify(turn)}`);
    }
    order.reverse();
  }
  return turns;
}

async function measureTurn(bench: Bench, cluster: Cluster, seconds: number): Promise<Turn> {
  const { lab, guests } = cluster;
  const { sides } = await cluster.readGuest(guestName);
  const readCpu = (): Readonly<Record<"atMs" | "qemu" | "primary" | "standby", number>> => ({
    atMs: Date.now(),
    qemu: readThreadMs(present(sides.a?.qemu, "the primary's QEMU").pid),
    primary: readThreadsMs(present(sides.a?.enginePid, "the primary's engine")),
    standby: readThreadsMs(present(sides.b?.enginePid, "the standby's engine")),
  });
  // Reading at pgbench's progress reports leaves out the queries that validate the database before and after the load.
  const readings: ReturnType<typeof readCpu>[] = [];
  const host = present(guests[0], "the VM").address;
  const rate = await pgbench(bench, lab, { host, clientsCount: 2, seconds, onSecond: () => readings.push(readCpu()) });
  const [first, last] = [readings.shift(), readings.pop()];
  assert(
    first !== undefined && last !== undefined,
    "pgbench reported its progress less than twice: the host is too busy",
  );
  const { isProtected, primary } = await cluster.readGuest(guestName);
  assert(isProtected && primary === "a", "the VM failed over or lost its protection during a turn");
  const engine = await bench.readEngineSamples(lab, [guestName], { fromMs: first.atMs, toMs: last.atMs });
  const pause = quantilesOf(samplesOf(engine, "pause"));
  const perEpoch = (key: keyof typeof first): number => (last[key] - first[key]) / pause.count;
  return {
    qemuMs: round(perEpoch("qemu")),
    enginesMs: round(perEpoch("primary") + perEpoch("standby")),
    primaryEngineMs: round(perEpoch("primary")),
    pauseMs: pause.p50,
    pauseP99Ms: pause.p99,
    tps: rate.mean,
    epochsPerSecond: round(1000 / perEpoch("atMs")),
    medians: Object.fromEntries([...engine].map(([name, samples]) => [name, median(samples)])),
  };
}

function summarize(target: (typeof targets)[number], commit: string, turns: Turns): BenchResult {
  const { key, name, unit, bound } = target;
  const [before, after] = [turns.baseline.map((turn) => turn[key]), turns.current.map((turn) => turn[key])];
  const ratio = round(median(after) / median(before));
  return {
    row: {
      name: `against the baseline: ${name}`,
      unit,
      p50: median(after),
      ratio,
      target: `${bound} ${target.ratio} × the ${median(before)} of ${commit}`,
      met: bound === "≤" ? ratio <= target.ratio : ratio >= target.ratio,
      detail: {
        baseline: median(before),
        ratiosOfTurns: after.map((value, turn) => round(value / (before[turn] ?? NaN))),
      },
    },
    samples: turns,
  };
}
