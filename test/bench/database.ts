/** Database benchmark on a Debian VM with PostgreSQL and Redis: initial copy, checkpoint pauses and throughput. */
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { runPgbench } from "../lab/clients/pgbench.ts";
import { measureStream } from "../lab/clients/stream.ts";
import type { Cluster } from "../lab/cluster.ts";
import { withLab, type Lab } from "../lab/hosts.ts";
import type { PlacedGuest } from "../lab/placement.ts";
import { samplesOf, type Bench, type Load, type Measured } from "./bench.ts";
import { summarizePause } from "./pause.ts";
import { countPerSecond } from "./samples.ts";
import { quantilesOf, type BenchResult } from "./row.ts";

const turnsCount = 4;
const turnSeconds = 5;
const streamBytes = 1024 * 1024 * 1024;
const copyTimeoutMs = 300_000;
const mebibyte = 1024 * 1024;

/** One turn of a load: mean and per-second throughput, and the latency of each operation. */
type Rate = { readonly mean: number; readonly perSecond: readonly number[]; readonly latenciesMs: readonly number[] };

export function measureDatabase(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const stream = await measureStream(lab, ["a", "b"], "replication1", streamBytes);
    bench.log(`raw TCP stream between the hosts: ${stream.mebibytesPerSecond.toFixed(0)} MiB/s`);
    const guest = bench.place(lab, "debian", "shop", { index: 1 });
    const cluster = await bench.prepare(lab, [guest], {});
    const copy = await measureFirstCopy(bench, cluster, guest);
    const bare = bench.place(lab, "debian", "bare");
    const loaded = await bench.withUnprotected(lab, [bare], () => measureLoads(bench, { lab, bare, guest }));
    return [...loaded, compareCopy(copy, stream.mebibytesPerSecond)];
  });
}

/** Two equal guests, of which `guest` is protected. */
type Twins = { readonly lab: Lab; readonly bare: PlacedGuest; readonly guest: PlacedGuest };

/** Results of a load on both VMs by turn, with the engine samples and CPU usage of the protected turns. */
type Turns<T> = {
  readonly alone: readonly T[];
  readonly withProtection: readonly T[];
  readonly profile: Measured<unknown>;
};

async function measureLoads(bench: Bench, twins: Twins): Promise<BenchResult[]> {
  const { lab } = twins;
  const redis = (connectionsCount: number): Promise<Turns<Load>> =>
    takeTurns(bench, twins, (host) =>
      bench.run(lab, "redis", { host, mode: "set", session: `bench-${Date.now()}`, connectionsCount }, turnSeconds),
    );
  const transact = (clientsCount: number): Promise<Turns<Rate>> =>
    takeTurns(bench, twins, (host) => pgbench(bench, lab, { host, clientsCount, seconds: turnSeconds }));
  for (const { address } of [twins.bare, twins.guest]) {
    await pgbench(bench, lab, { host: address, clientsCount: 2, seconds: turnSeconds }); // Fills the database's caches.
  }
  const [redisOne, redisFifty] = [await redis(1), await redis(50)];
  const [pgbenchTwo, pgbenchEight] = [await transact(2), await transact(8)];
  const pauseTarget = { p50Ms: 6, p99Ms: 15, epochsPerSecond: 0 };
  return [
    summarizePause("pause per epoch, Debian q35 guest under pgbench", pgbenchTwo.profile, pauseTarget),
    compareRedisLatency(redisOne),
    compareRedisRate(redisFifty),
    comparePgbench(2, pgbenchTwo),
    comparePgbench(8, pgbenchEight),
  ];
}

/** A shared host can double its speed within a minute. Short alternating turns expose both VMs to that equally. */
async function takeTurns<T>(
  bench: Bench,
  { lab, bare, guest }: Twins,
  load: (host: string) => Promise<T>,
): Promise<Turns<T>> {
  const alone: T[] = [];
  const measured: Measured<T>[] = [];
  for (let turn = 0; turn < bench.count(turnsCount); turn += 1) {
    alone.push(await load(bare.address));
    measured.push(await bench.withEngineSamples(lab, [guest], () => load(guest.address)));
  }
  return { alone, withProtection: measured.map(({ value }) => value), profile: joinProfiles(measured) };
}

/** Combines the engine samples of all turns with the CPU usage of the last one. */
function joinProfiles(turns: readonly Measured<unknown>[]): Measured<unknown> {
  const names = new Set(turns.flatMap(({ engine }) => [...engine.keys()]));
  return {
    ...present(turns.at(-1), "a turn"),
    engine: new Map([...names].map((name) => [name, turns.flatMap(({ engine }) => engine.get(name) ?? [])])),
    seconds: turns.reduce((sum, { seconds }) => sum + seconds, 0),
  };
}

/** Supporting detail for a result of a protected VM. */
function explain({ engine, seconds, processor }: Measured<unknown>): Readonly<Record<string, unknown>> {
  const pause = quantilesOf(samplesOf(engine, "pause"));
  return { pause, epochsPerSecond: round(pause.count / seconds), processor };
}

type PgbenchLoad = {
  readonly host: string;
  readonly clientsCount: number;
  readonly seconds: number;
  readonly onSecond?: () => void;
};

export async function pgbench(bench: Bench, lab: Lab, load: PgbenchLoad): Promise<Rate> {
  const perSecond: number[] = [];
  const result = await runPgbench(lab, {
    host: load.host,
    clientsCount: load.clientsCount,
    durationSeconds: Math.round(bench.durationMs(load.seconds) / 1000),
    onProgress: ({ tps }) => {
      perSecond.push(tps);
      load.onSecond?.();
    },
  });
  const { samplesMs, ...summary } = result;
  assert(result.transactionsCount > 0, "pgbench got no transaction through: too short a run, or too busy a machine");
  assert(summary.lostCount === 0 && summary.sumsAgree && summary.failedCount === 0, JSON.stringify(summary));
  return { mean: result.tps, perSecond, latenciesMs: samplesMs };
}

type FirstCopy = { readonly ms: number; readonly sentBytes: number; readonly mebibytesPerSecond: number };

/** Starts the VM without a standby, then adds the standby's host and times the live copy. */
async function measureFirstCopy(bench: Bench, cluster: Cluster, guest: PlacedGuest): Promise<FirstCopy> {
  cluster.startQuorum();
  cluster.startAgent("a");
  await bench.waitForServices(cluster.lab, guest);
  cluster.startAgent("b");
  await cluster.waitUntilProtected(copyTimeoutMs);
  await sleep(1200); // The next report has the bytes of all of the copy.
  const { report } = await cluster.readGuest(guest.name);
  const { sentBytes, diskBytes } = present(report, "a report").checkpoint;
  cluster.readTransitions();
  const steps = cluster.transitions.a.all;
  const began = present(
    steps.find(({ to }) => to === "syncing"),
    "the beginning of the copy",
  );
  const ended = present(
    steps.find(({ to }) => to === "protected"),
    "the end of the copy",
  );
  const ms = ended.atMs - began.atMs;
  const bytes = sentBytes + diskBytes;
  return { ms, sentBytes: bytes, mebibytesPerSecond: round(bytes / mebibyte / (ms / 1000)) };
}

function compareCopy(copy: FirstCopy, streamMebibytesPerSecond: number): BenchResult {
  const ratio = round(copy.mebibytesPerSecond / streamMebibytesPerSecond);
  return {
    row: {
      name: "first copy, guest of 768 MiB with a 3 GiB disk",
      unit: "MiB/s",
      p50: copy.mebibytesPerSecond,
      unprotected: round(streamMebibytesPerSecond),
      ratio,
      target: "≥ 0.5 × one raw TCP stream",
      met: ratio >= 0.5,
      detail: { copyMs: copy.ms, sentMebibytes: round(copy.sentBytes / mebibyte) },
    },
    samples: { copy, streamMebibytesPerSecond },
  };
}

const listLatencies = (loads: readonly Load[]): number[] =>
  loads.flatMap(({ samples }) => samples.map(({ value }) => value));

function compareRedisLatency({ alone, withProtection, profile }: Turns<Load>): BenchResult {
  const samples = { unprotectedMs: listLatencies(alone), protectedMs: listLatencies(withProtection) };
  const { count, ...latency } = quantilesOf(samples.protectedMs);
  const before = quantilesOf(samples.unprotectedMs);
  return {
    row: {
      name: "redis SET, one client",
      unit: "ms",
      ...latency,
      unprotected: before.p50,
      ratio: round(latency.p50 / before.p50),
      target: "p50 ≤ 8, p99 ≤ 15",
      met: latency.p50 <= 8 && latency.p99 <= 15,
      detail: { repliesCount: count, unprotectedQuantiles: before, ...explain(profile) },
    },
    samples,
  };
}

function compareRedisRate({ alone, withProtection, profile }: Turns<Load>): BenchResult {
  const rateOf = (load: Load): Rate => ({
    mean: load.result.perSecond,
    perSecond: countPerSecond(load.samples),
    latenciesMs: listLatencies([load]),
  });
  const rates = { alone: alone.map(rateOf), withProtection: withProtection.map(rateOf), profile };
  return compareRates({ name: "redis SET, 50 clients", unit: "per s", ratioMin: 0.55 }, rates);
}

function comparePgbench(clientsCount: number, turns: Turns<Rate>): BenchResult {
  const ratioMin = clientsCount === 2 ? 0.4 : 0.35;
  return compareRates({ name: `pgbench, ${clientsCount} clients`, unit: "tps", ratioMin }, turns);
}

type RateTarget = { readonly name: string; readonly unit: string; readonly ratioMin: number };

function compareRates(
  { name, unit, ratioMin }: RateTarget,
  { alone, withProtection, profile }: Turns<Rate>,
): BenchResult {
  const average = (rates: readonly Rate[]): number => rates.reduce((sum, { mean }) => sum + mean, 0) / rates.length;
  const { p50, max } = quantilesOf(withProtection.flatMap(({ perSecond }) => perSecond));
  const ratio = round(average(withProtection) / average(alone));
  return {
    row: {
      name,
      unit,
      p50,
      max,
      unprotected: round(average(alone)),
      ratio,
      target: `≥ ${ratioMin} × unprotected`,
      met: ratio >= ratioMin,
      detail: {
        mean: round(average(withProtection)),
        ratiosOfTurns: withProtection.map(({ mean }, turn) => round(mean / (alone[turn]?.mean ?? NaN))),
        latencyMs: quantilesOf(withProtection.flatMap(({ latenciesMs }) => latenciesMs)),
        unprotectedLatencyMs: quantilesOf(alone.flatMap(({ latenciesMs }) => latenciesMs)),
        ...explain(profile),
      },
    },
    samples: { unprotected: alone, protected: withProtection },
  };
}
