/**
 * Upgrade benchmark on two hosts: each agent in turn hands over to a successor. Measures how long the VM is
 * unprotected, excluding the resync, from the state transitions that the primary's engines log.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import type { Cluster } from "../lab/cluster.ts";
import { withLab } from "../lab/hosts.ts";
import type { PairHost } from "../lab/placement.ts";
import type { LoggedTransition } from "../lab/transition-log.ts";
import type { Bench } from "./bench.ts";
import { measureMoves } from "./moves.ts";
import { type BenchResult, median, quantilesOf } from "./row.ts";
import type { Interval } from "./samples.ts";

const changesCount = 10;
/** How long a successor gets to load its code and to start its engine. */
const successorStartMs = 8_000;
const protectTimeoutMs = 120_000;
const targetMs = 1_000;
const guestName = "upgraded";

type AgentChange = Interval & { readonly unprotectedMs: number; readonly copyMs: number };

export function measureAgentChanges(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", guestName);
    const cluster = await bench.protect(lab, [guest]);
    const results: BenchResult[] = [];
    for (const host of ["b", "a"] as const) {
      const options = { lab, guest, times: bench.count(changesCount), load: "synced writes" } as const;
      const { moves, gaps } = await measureMoves(options, () => changeAgent(cluster, host));
      results.push(summarizeChanges(host, moves, gaps));
    }
    return results;
  });
}

async function changeAgent(cluster: Cluster, host: PairHost): Promise<AgentChange> {
  const log = cluster.transitions.a;
  log.read();
  const knownCount = log.all.length;
  const fromMs = clientClockMs();
  await cluster.replaceAgent(host, () => sleep(successorStartMs));
  await cluster.waitUntilProtected(protectTimeoutMs);
  log.read();
  return { fromMs, toMs: clientClockMs(), ...timeChange(log.all.slice(knownCount)) };
}

/** Only the last resync counts: an aborted one protected nothing. */
function timeChange(transitions: readonly LoggedTransition[]): Omit<AgentChange, keyof Interval> {
  const lost = present(
    transitions.find(({ from }) => from === "protected"),
    "the end of the protection",
  );
  const findLastMs = (state: string): number =>
    present(
      transitions.findLast(({ to }) => to === state),
      `a change to ${state}`,
    ).atMs;
  const protectedAtMs = findLastMs("protected");
  return { unprotectedMs: protectedAtMs - lost.atMs, copyMs: protectedAtMs - findLastMs("syncing") };
}

function summarizeChanges(host: PairHost, changes: readonly AgentChange[], gaps: readonly number[]): BenchResult {
  const { p50, p99, max } = quantilesOf(changes.map(({ unprotectedMs, copyMs }) => unprotectedMs - copyMs));
  const detail = { copyMs: median(changes.map(({ copyMs }) => copyMs)), longestWaitMs: Math.max(...gaps) };
  const name = `a successor replaces the ${host === "a" ? "primary" : "standby"}'s agent: unprotected beyond the copy`;
  return {
    row: { name, unit: "ms", p50, p99, max, target: `max ≤ ${targetMs}`, met: max <= targetMs, detail },
    samples: { changes, gaps },
  };
}
