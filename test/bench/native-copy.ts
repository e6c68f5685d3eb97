/**
 * The first copy of memory and the comparison of disks: CPU time of the busiest thread beside an earlier release, and the rate of
 * the copy beside QEMU's live migration. Two cores cannot show what more threads gain, but that thread sets the limit on any host.
 */
import { randomBytes } from "node:crypto";
import { appendFileSync, globSync, readdirSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import type { Lab } from "../lab/hosts.ts";
import { pairHosts, type PlacedGuest } from "../lab/placement.ts";
import { readResyncs } from "../lab/resyncs.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench, ProtectOptions } from "./bench.ts";
import { readThreadMs } from "./cpu-time.ts";
import { fillMemory } from "./first-copy.ts";
import { BASELINE_RELEASE, compareNative, takeTurns } from "./native-guest.ts";
import { measureMigrationRate, PEER_NAME, startStockQemu, stopStockQemu } from "./qemu-peers.ts";
import type { BenchResult } from "./row.ts";

const NAME = "filled";
const USED_MIB = 128;
const hardware = { memoryMiB: USED_MIB + 1024 + 128, usedMiB: USED_MIB };
const TURNS_COUNT = 3;
const TIMEOUT_MS = 300_000;

/** `threadSeconds`: of the busiest thread of both engines, for a GiB. */
type Turn = { readonly threadSeconds: number; readonly mibPerSecond: number };

export async function measureNativeCopy(bench: Bench): Promise<BenchResult[]> {
  return [...(await measureMemory(bench)), ...(await measureComparison(bench))];
}

function measureMemory(bench: Bench): Promise<BenchResult[]> {
  const protect = async (lab: Lab, options: ProtectOptions): Promise<Cluster> => {
    const cluster = await bench.protect(lab, [bench.place(lab, "busybox", NAME, { options: hardware })], options);
    // Nothing tracks these writes, but each turn copies all memory to a new standby.
    fillMemory(present((await cluster.readGuest(NAME)).sides.a?.qemu, "a QEMU").pid, USED_MIB);
    return cluster;
  };
  return withBaseline(bench, BASELINE_RELEASE, protect, async ({ baseline, current }) => {
    const peer = bench.place(current.lab, "busybox", PEER_NAME, { index: 1, options: hardware });
    const replaceStandby = (cluster: Cluster): Promise<Turn> =>
      measureResync(cluster, () => cluster.killQemu("b", NAME));
    const turns = await takeTurns(bench.count(TURNS_COUNT), {
      baseline: () => replaceStandby(baseline),
      current: () => replaceStandby(current),
      peer: async () => ({ threadSeconds: NaN, mibPerSecond: round(await migrate(bench, current.lab, peer)) }),
    });
    bench.log(`  first copy: ${JSON.stringify(turns)}`);
    const rates = (name: keyof typeof turns): number[] => turns[name].map(({ mibPerSecond }) => mibPerSecond);
    const rate = { name: "first copy of memory", unit: "MiB/s", reference: "QEMU's migration" };
    return [
      compareThreads("first copy of memory", turns),
      compareNative({ ...rate, bound: ["≥", 0.8] }, rates("current"), rates("peer")),
    ];
  });
}

async function migrate(bench: Bench, lab: Lab, guest: PlacedGuest): Promise<number> {
  const both = [await startStockQemu(lab, guest, "a"), await startStockQemu(lab, guest, "b")] as const;
  await bench.waitForServices(lab, guest);
  fillMemory(present(both[0].qemu.pid, "a process"), USED_MIB);
  return measureMigrationRate(...both).finally(() => Promise.all(both.map(stopStockQemu)));
}

function measureComparison(bench: Bench): Promise<BenchResult[]> {
  const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> => {
    const guest = bench.place(lab, "busybox", NAME, { disksCount: 2 });
    const block = randomBytes(64 * 2 ** 20);
    for (const host of pairHosts) {
      const { path } = present(guest.specs[host].disks[1], "a disk");
      truncateSync(path, 0);
      Array.from({ length: 16 }).forEach(() => appendFileSync(path, block));
    }
    return bench.protect(lab, [guest], { ...options, mode: "HighAvailability" });
  };
  return withBaseline(bench, BASELINE_RELEASE, protect, async ({ baseline, current }) => {
    const compare = (cluster: Cluster): Promise<Turn> => measureResync(cluster, () => loseChangeRecord(cluster), 1024);
    const turns = await takeTurns(bench.count(TURNS_COUNT), {
      baseline: () => compare(baseline),
      current: () => compare(current),
    });
    bench.log(`  comparison: ${JSON.stringify(turns)}`);
    return [compareThreads("comparison of disks", turns)];
  });
}

async function loseChangeRecord(cluster: Cluster): Promise<void> {
  await cluster.powerOff("b");
  globSync(join(cluster.lab.diskDirectory("b"), NAME, "*.changes")).forEach((path) => rmSync(path));
  cluster.powerOn("b");
}

const compareThreads = (name: string, turns: Readonly<Record<"baseline" | "current", Turn[]>>): BenchResult =>
  compareNative(
    { name: `${name}: CPU time of the busiest thread`, unit: "s/GiB", reference: BASELINE_RELEASE, bound: ["≤", 0.4] },
    turns.current.map(({ threadSeconds }) => threadSeconds),
    turns.baseline.map(({ threadSeconds }) => threadSeconds),
  );

/** Measures from the start of the session that `begin` causes. `readMiB` is the work of a resync that sends nothing. */
async function measureResync(cluster: Cluster, begin: () => unknown, readMiB?: number): Promise<Turn> {
  const [sinceMs, count] = [Date.now(), readResyncs(cluster.lab, "a").length];
  await begin();
  while (!cluster.listTransitions(NAME, sinceMs).some(({ to }) => to === "receiving")) {
    assert(Date.now() - sinceMs < TIMEOUT_MS, "no resync has begun");
    await sleep(10);
  }
  const before = await readThreads(cluster);
  await cluster.waitFor("a resync", () => readResyncs(cluster.lab, "a").length > count, TIMEOUT_MS);
  await cluster.waitUntilProtected(TIMEOUT_MS);
  const busiestMs = Math.max(...[...(await readThreads(cluster))].map(([id, ms]) => ms - (before.get(id) ?? 0)));
  const resync = present(readResyncs(cluster.lab, "a").at(-1), "a resync");
  assert(readMiB === undefined ? resync.mib >= 1024 : resync.disks === "hashes", JSON.stringify(resync));
  const mib = readMiB ?? resync.mib;
  return { threadSeconds: round((busiestMs / mib) * 1.024), mibPerSecond: round(mib / resync.seconds) };
}

/** CPU times by thread. */
async function readThreads(cluster: Cluster): Promise<ReadonlyMap<string, number>> {
  const { sides } = await cluster.readGuest(NAME);
  return new Map(
    pairHosts.flatMap((host) => {
      const pid = present(sides[host]?.enginePid, "an engine");
      return readdirSync(`/proc/${pid}/task`).map((id) => [id, readThreadMs(pid, Number(id))] as const);
    }),
  );
}
