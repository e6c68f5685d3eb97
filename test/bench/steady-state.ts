/** Cost of an idle protected VM, and latency of eight concurrent VMs against their bound. */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster, GuestView } from "../lab/cluster.ts";
import { withLab, type Lab } from "../lab/hosts.ts";
import { pairHosts, type PlacedGuest } from "../lab/placement.ts";
import { samplesOf, type Bench, type Load } from "./bench.ts";
import { readCpuSeconds, type CpuShares } from "./cpu-time.ts";
import type { EngineSamples } from "./samples.ts";
import { quantilesOf, type BenchResult, type Quantiles } from "./row.ts";

const idleSeconds = 30;
const concurrentSeconds = 30;
const concurrentCount = 8;
const latencyBoundMs = 50;
const cpuPercentMax = 3;
const residentMebibytesMax = 120;

type Consumer = { readonly name: string; readonly pid: number };

export function measureIdle(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", "idler");
    const cluster = await bench.protect(lab, [guest]);
    await sleep(bench.durationMs(10));
    const consumers = await listConsumers(cluster, guest.name);
    const before = consumers.map(({ pid }) => readCpuSeconds(pid));
    const fromMs = performance.now();
    await sleep(bench.durationMs(idleSeconds));
    const seconds = (performance.now() - fromMs) / 1000;
    const used = consumers.map(({ name, pid }, index) => ({
      name,
      percent: round((100 * (readCpuSeconds(pid) - (before[index] ?? NaN))) / seconds),
      residentMebibytes: round(readResidentMebibytes(pid)),
    }));
    return [summarizeCpu(used), summarizeMemory(used)];
  });
}

type Used = { readonly name: string; readonly percent: number; readonly residentMebibytes: number };

function summarizeCpu(used: readonly Used[]): BenchResult {
  const percent = round(used.reduce((sum, one) => sum + one.percent, 0));
  return {
    row: {
      name: "idle protected guest: both engines and both agents, processor",
      unit: "% of a core",
      p50: percent,
      target: `≤ ${cpuPercentMax}`,
      met: percent <= cpuPercentMax,
      detail: { processes: used },
    },
    samples: { used },
  };
}

function summarizeMemory(used: readonly Used[]): BenchResult {
  const engines = used.filter(({ name }) => name.startsWith("engine"));
  const { p50, max } = quantilesOf(engines.map(({ residentMebibytes }) => residentMebibytes));
  return {
    row: {
      name: "idle protected guest: resident memory of an engine",
      unit: "MiB",
      p50,
      max,
      target: `≤ ${residentMebibytesMax}`,
      met: max <= residentMebibytesMax,
    },
    samples: { used },
  };
}

async function listConsumers(cluster: Cluster, guest: string): Promise<readonly Consumer[]> {
  const { sides } = await cluster.readGuest(guest);
  return pairHosts.flatMap((host) => [
    { name: `engine ${host}`, pid: present(sides[host]?.enginePid, `the engine on host ${host}`) },
    { name: `agent ${host}`, pid: present(cluster.agents[host].pid, `the agent on host ${host}`) },
  ]);
}

function readResidentMebibytes(pid: number): number {
  const line = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return Number(present(line?.[1], `resident memory of ${pid}`)) / 1024;
}

export async function measureConcurrent(bench: Bench): Promise<BenchResult[]> {
  const place = (lab: Lab): readonly PlacedGuest[] =>
    Array.from({ length: concurrentCount }, (_, index) => bench.place(lab, "busybox", `crowd${index}`, { index }));
  const load = (lab: Lab, guests: readonly PlacedGuest[]): Promise<Load[]> =>
    Promise.all(
      guests.map(({ address }) => bench.run(lab, "counted", { host: address, thinkMs: 200 }, concurrentSeconds)),
    );
  const alone = await withLab({ log: bench.log }, (lab) => {
    const guests = place(lab);
    return bench.withUnprotected(lab, guests, () => load(lab, guests));
  });
  return withLab({ log: bench.log }, async (lab) => {
    const guests = place(lab);
    const cluster = await bench.protect(lab, guests, { checkpoint: { maxAddedLatencyMs: latencyBoundMs } });
    const outside = new Set<string>();
    const watch = setInterval(() => {
      void cluster.readGuests().then((views) => {
        views.filter(isOutsideBound).forEach(({ name }) => outside.add(name));
      });
    }, 500);
    const fromMs = Date.now();
    const { value: withProtection, processor } = await bench.withEngineSamples(lab, guests, () => load(lab, guests));
    clearInterval(watch);
    const interval = { fromMs, toMs: Date.now() };
    const each = await Promise.all(guests.map(({ name }) => bench.readEngineSamples(lab, [name], interval)));
    return [summarizeConcurrent(each, { outside: [...outside], processor, alone, withProtection })];
  });
}

/** Latency quantiles over all requests of all clients. */
const repliesOf = (loads: readonly Load[]): Quantiles =>
  quantilesOf(loads.flatMap(({ samples }) => samples.map(({ value }) => value)));

/** True if the engine reports that it exceeds its latency bound. */
const isOutsideBound = ({ report }: GuestView): boolean =>
  report?.conditions.some(({ type, status }) => type === "LatencyWithinBound" && status === "False") === true;

type ConcurrentContext = {
  readonly outside: readonly string[];
  readonly processor: CpuShares;
  readonly alone: readonly Load[];
  readonly withProtection: readonly Load[];
};

function summarizeConcurrent(each: readonly EngineSamples[], context: ConcurrentContext): BenchResult {
  const { outside, processor, alone, withProtection } = context;
  const phases = ["pause", "stop", "acknowledge"].map(
    (phase) => [phase, quantilesOf(each.flatMap((samples) => [...samplesOf(samples, phase)]))] as const,
  );
  const latencies = each.map((samples) => samplesOf(samples, "addedLatency"));
  const worstP99 = Math.max(...latencies.map((samples) => quantilesOf(samples).p99));
  const { count, ...all } = quantilesOf(latencies.flat());
  return {
    row: {
      name: `added latency of ${concurrentCount} protected busybox guests`,
      unit: "ms",
      ...all,
      target: `p99 of each ≤ its bound of ${latencyBoundMs}`,
      met: worstP99 <= latencyBoundMs && outside.length === 0,
      detail: {
        samplesCount: count,
        worstP99,
        saidToBeOutside: outside,
        phases: Object.fromEntries(phases),
        // The same eight clients wait for the two CPUs without protection too.
        unprotectedReplies: repliesOf(alone),
        protectedReplies: repliesOf(withProtection),
        processor,
      },
    },
    samples: { addedLatencyMs: latencies },
  };
}
