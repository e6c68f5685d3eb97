/**
 * Client wait during QEMU's own live migration, without Twinrun, between two idle hosts with a shared disk, as in KubeVirt.
 */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import { listGuestArguments, qemuBinary } from "../lab/guests.ts";
import { RELAX_CONNTRACK } from "../lab/host-firewall.ts";
import { withLab, type Lab } from "../lab/hosts.ts";
import { otherHost, type PairHost, pairHosts, type PlacedGuest } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import { listLoads, type LoadName, measureMoves, restSeconds } from "./moves.ts";
import type { Interval } from "./samples.ts";
import { encodeWaitingMonitor } from "../fixtures/qemu-monitor.ts";

const migrationTimeoutMs = 60_000;
const startMs = 10_000;
const pollMs = 20;
/** Delays the old QEMU's exit, so that it does not compete with the VM that has just resumed. */
const settleMs = 1_000;

type Running = { readonly host: PairHost; readonly qemu: ChildProcess; readonly monitor: QmpClient };

/** The longest client wait in each of `times` migrations, in milliseconds, by load. */
export function measureMigrations(bench: Bench, times: number): Promise<ReadonlyMap<LoadName, readonly number[]>> {
  return withLab({ log: bench.log }, async (lab) => {
    // No agent runs here. Without its setting, the clients would wait for the next move whenever the VM returns to a host.
    pairHosts.forEach((host) => lab.run(host, RELAX_CONNTRACK.split(" ")));
    const guest = bench.place(lab, "busybox", "migrant");
    let running = await startOn(lab, guest, "a");
    await bench.waitForServices(lab, guest);
    const migrateOnce = async (): Promise<Interval> => {
      await sleep(bench.durationMs(restSeconds));
      const next = await startOn(lab, guest, otherHost(running.host), incomingOf(lab));
      const span = await migrate(running.monitor, incomingOf(lab));
      await sleep(settleMs);
      await stop(running);
      running = next;
      return span;
    };
    const gapsOf = new Map<LoadName, readonly number[]>();
    for (const load of listLoads()) {
      const { gaps } = await measureMoves({ lab, guest, times, load }, migrateOnce);
      bench.log(`  moved by QEMU alone under ${load}: ${gaps.join(", ")} ms`);
      gapsOf.set(load, gaps);
    }
    return gapsOf;
  });
}

const incomingOf = (lab: Lab): string => `unix:${join(lab.runDirectory("a"), "incoming")}`;

async function startOn(lab: Lab, guest: PlacedGuest, host: PairHost, incoming?: string): Promise<Running> {
  const monitorPath = join(lab.runDirectory(host), `${guest.name}.qmp`);
  // The disk is that of the first host wherever the guest runs.
  const spec = { ...guest.specs[host], disks: guest.specs.a.disks };
  const command = [qemuBinary, ...listGuestArguments(spec), "-qmp", encodeWaitingMonitor(monitorPath)];
  const qemu = lab.spawn(host, incoming === undefined ? command : [...command, "-incoming", incoming], {
    stdio: ["ignore", "ignore", "inherit"],
  });
  return { host, qemu, monitor: await connectWithRetry(monitorPath, { withinMs: startMs }) };
}

async function stop({ qemu, monitor }: Running): Promise<void> {
  const ended = once(qemu, "exit");
  monitor.close();
  qemu.kill("SIGKILL");
  await ended;
}

async function migrate(monitor: QmpClient, uri: string): Promise<Interval> {
  const fromMs = clientClockMs();
  await monitor.execute("human-monitor-command", { "command-line": `migrate -d ${uri}` });
  await awaitMigration(monitor);
  return { fromMs, toMs: clientClockMs() };
}

async function awaitMigration(monitor: QmpClient): Promise<void> {
  const deadlineMs = performance.now() + migrationTimeoutMs;
  for (let status = ""; status !== "completed";) {
    await sleep(pollMs);
    status = present((await monitor.execute("query-migrate", {})).status, "a migration");
    assert(status !== "failed" && performance.now() < deadlineMs, `the migration is ${status}`);
  }
}
