/**
 * Benchmark workloads, identical for protected and unprotected guests.
 *
 * Each runs for a given time against a running guest, and throws if the client saw a fault.
 */
import { assert } from "../../src/lib/assert.ts";
import { runClient } from "./clients/client-process.ts";
import type { ClientSessionOptions, ClientResult } from "./clients/client-session.ts";
import type { LatencyStats } from "./clients/latency-stats.ts";
import { runPgbench } from "./clients/pgbench.ts";
import type { Lab } from "./hosts.ts";

export type WorkloadStats = { readonly perSecond: number; readonly latency: LatencyStats };

type WorkloadOptions = Partial<ClientSessionOptions> & {
  /** First of the guest's numbered services that this workload uses. */
  readonly firstConnection?: number;
  /** With two disks, odd connections of the synced service use the second. */
  readonly disksCount?: number;
};

/** Request-reply with a synced write. */
export async function measureSynced(
  lab: Lab,
  host: string,
  durationMs: number,
  options: WorkloadOptions = {},
): Promise<WorkloadStats> {
  return assertNoFaults(await runClient(lab, "counted", { host, ...options }, durationMs));
}

/** Request-reply from memory. */
export async function measureEcho(
  lab: Lab,
  host: string,
  durationMs: number,
  options: WorkloadOptions = {},
): Promise<WorkloadStats> {
  return assertNoFaults(await runClient(lab, "counted", { host, memoryOnly: true, ...options }, durationMs));
}

/** Redis SET with `connectionsCount` clients, one request in flight on each. */
export async function measureRedis(
  lab: Lab,
  host: string,
  durationMs: number,
  options: WorkloadOptions = {},
): Promise<WorkloadStats> {
  const session = `measure-${Date.now()}`;
  return assertNoFaults(await runClient(lab, "redis", { host, mode: "set", session, ...options }, durationMs));
}

export async function measurePgbench(
  lab: Lab,
  host: string,
  durationMs: number,
  clientsCount: number,
): Promise<WorkloadStats & { readonly samplesMs: readonly number[] }> {
  const durationSeconds = Math.max(1, Math.round(durationMs / 1000));
  const result = await runPgbench(lab, { host, clientsCount, durationSeconds });
  assert(result.lostCount === 0 && result.sumsAgree && result.failedCount === 0, `pgbench: ${JSON.stringify(result)}`);
  return { perSecond: result.tps, latency: result.latency, samplesMs: result.samplesMs };
}

/** Measures CPU-bound loop iterations per second. */
export async function measureBurn(lab: Lab, host: string, durationMs: number, turns = 50_000): Promise<WorkloadStats> {
  const result = assertNoFaults(await runClient(lab, "burn", { host, turns }, durationMs));
  return { perSecond: (1000 * turns) / result.latency.meanMs, latency: result.latency };
}

function assertNoFaults(result: ClientResult): WorkloadStats {
  assert(result.faults.length === 0 && result.repliesCount > 0, `a measurement with faults: ${JSON.stringify(result)}`);
  return { perSecond: result.perSecond, latency: result.latency };
}
