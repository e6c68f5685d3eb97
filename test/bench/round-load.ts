/**
 * `node round-load.ts COUNT`: prints as JSON the CPU time of COUNT rounds of monitoring, without their transport.
 *
 * The agents' code reads real files of /proc and of control groups, those of this process for every guest. Engines and prober are
 * fakes. Ten minutes of rounds come first, without pauses; the measured ones have their real pauses, so caches are cold.
 */
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { LayerStats, type MeasuredGuest } from "../../src/monitoring/agent/layer-stats.ts";
import { splitStat } from "../../src/platform/linux/linux-process.ts";
import { monitoring } from "../../src/api/monitoring.ts";
import { parseNodeStats } from "../../src/monitoring/api/node-stats.ts";
import { parseProbeAssignment, parseProbeResults } from "../../src/monitoring/api/prober-protocol.ts";
import { ROUND_MS } from "../../src/monitoring/core/slowdown/monitoring-round.ts";
import { filterAssigned } from "../../src/monitoring/core/probing/guest-round.ts";
import type { ProbedGuest, ProbedVm } from "../../src/monitoring/core/probing/probed-guest.ts";
import { formatProbeTargetId, type ReadyProber } from "../../src/monitoring/core/probing/round-plan.ts";
import { assert } from "../../src/lib/assert.ts";
import { GuestFindings } from "../../src/monitoring/operator/guest-findings.ts";
import { ProbeMetrics } from "../../src/monitoring/operator/probe-metrics.ts";
import type { EngineTotals } from "../../src/replication/core/engine-totals.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { buildAssignment } from "../fixtures/replication/guest-assignment.ts";
import { MONITORED_COUNT, type RoundCost } from "./monitoring-cost.ts";

const warmCount = 120;
const path = "10.99.0.101";
const spec = monitoring.parse({ probes: [{ name: "shop", port: 80, http: {}, objective: { latencyMs: 150 } }] });
const guests = Array.from({ length: MONITORED_COUNT }, (_, at): ProbedGuest => {
  const name = `guest-${at}`;
  const [primary, standby] = ["a", "b"].map((node) => ({ node, claims: { root: `${name}-${node}` } }));
  const unused = { nodes: [], network: undefined, tolerations: [], target: undefined, problem: undefined };
  return {
    ...unused,
    namespace: "shop",
    name,
    uid: name,
    guest: name,
    mode: "FaultTolerant",
    spec,
    primary,
    standby,
    isInSync: true,
    hasDurableCommits: true,
    lostPorts: [],
  };
});
const names = guests.map(({ name }) => name);
const order = parseProbeAssignment({
  targets: guests.map((guest) => ({
    id: formatProbeTargetId(guest, "shop"),
    address: "10.99.0.1",
    probe: spec.probes?.[0],
  })),
  paths: [path],
});
const source = { prober: { node: "b", name: "prober-b" } as ReadyProber, path };
const findings = new GuestFindings(new ProbeMetrics());
findings.track(guests.map(({ namespace, name, uid }) => ({ metadata: { namespace, name, uid } }) as ProbedVm));

const { pid } = process;
const qemu = { pid, startTime: splitStat(readFileSync("/proc/self/stat", "utf8"))[19] ?? "", vcpuThreads: [pid] };
const phaseNames = ["hold", "pause", "stop", "mark", "deviceState", "scan", "copy", "resume", "ship", "acknowledge"];

function formatTotals(role: string, index: number): string {
  const count = 100 * (index + 1);
  const total = { count, ms: count * Math.PI };
  const phases = Object.fromEntries(phaseNames.map((name) => [name, total]));
  const checkpoints = { count, dirtyPagesCount: 90 * count, sentBytes: 40_000 * count, phases };
  const running = role === "primary" ? { hold: total, packetsCount: count, checkpoints } : {};
  return JSON.stringify({
    instance: "first",
    freshForMs: 0,
    qemu,
    disks: [{ id: "root", ...total }],
    ...running,
  } satisfies EngineTotals);
}

/** Returns a function that builds the node's response for a round from the totals that each engine sends. */
function createFakeAgent(node: string, role: "primary" | "standby"): (totals: string, atMs: number) => Promise<string> {
  let sent = formatTotals(role, 0);
  const createFakeGuest = (): MeasuredGuest => {
    const engineView = { pid, report: buildReport({ role }), totals: JSON.parse(sent) as EngineTotals };
    const refreshTotals = (): Promise<void> => {
      engineView.totals = JSON.parse(sent) as EngineTotals;
      return Promise.resolve();
    };
    return { assignment: buildAssignment(), engineView, refreshTotals };
  };
  const layers = new LayerStats({
    node,
    guests: new Map(names.map((name) => [name, createFakeGuest()])),
    readRttMs: () => 0.2,
  });
  return async (totals, atMs) => {
    sent = totals;
    return JSON.stringify({ ...(await layers.read(names)), atMs });
  };
}

function formatSamples(): string {
  const samples = [4_500, 3_500, 2_500, 1_500, 500].map((ageMs) => {
    const ms = Math.round(20_000 + 5_000 * Math.random()) / 1_000;
    return { ageMs, ms, phases: { processing: ms, transfer: 0 }, roundTripsCount: 1 };
  });
  const paths = [{ address: path, roundTripsMs: [0.3, 0.3, 0.3, 0.3, 0.3] }];
  const own = { waitMs: 1, runMs: 30, sinceMs: ROUND_MS };
  return JSON.stringify({ targets: order.targets.map(({ id }) => ({ id, samples })), paths, own });
}

function evaluate(samples: string, stats: readonly string[], atMs: number): void {
  const respond = { atMs, results: parseProbeResults(filterAssigned(JSON.parse(samples), order), "the samples") };
  const [primary, standby] = stats.map((text) => parseNodeStats(JSON.parse(text), "the figures"));
  assert(primary?.guests[0]?.vcpus !== undefined, "the agent has not read the kernel's files");
  const findService = (): { problem: string } => ({ problem: "there is none" });
  for (const guest of guests) {
    findings.step({ guest, source, response: respond, primary, standby, dependencies: {}, findService }, spec);
  }
}

/** CPU time of all threads, including the garbage collector's. */
function readUsedMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

const [queryPrimary, queryStandby] = [createFakeAgent("a", "primary"), createFakeAgent("b", "standby")];
const startedAtMs = Date.now();
const costs: RoundCost[] = [];
for (let index = 0; index < warmCount + Number(process.argv[2]); index += 1) {
  const pauseMs = index < warmCount ? 0 : ROUND_MS / 2;
  const [samples, ofPrimary, ofStandby] = [
    formatSamples(),
    formatTotals("primary", index),
    formatTotals("standby", index),
  ];
  const fromMs = readUsedMs();
  const stats = [await queryPrimary(ofPrimary, index * ROUND_MS), await queryStandby(ofStandby, index * ROUND_MS)];
  await sleep(pauseMs);
  const respondedMs = readUsedMs();
  evaluate(samples, stats, startedAtMs + index * ROUND_MS);
  await sleep(pauseMs);
  costs.push({ agentsMs: respondedMs - fromMs, operatorMs: readUsedMs() - respondedMs });
}
const state = findings.readNewest("shop", "guest-0")?.probes[0]?.state;
assert(state === "Met", `the fake VM is ${state}`);
process.stdout.write(JSON.stringify(costs.slice(warmCount + 1)));
