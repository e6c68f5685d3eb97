/**
 * Write IOPS of a protected VM in this checkout and in the last release without change records, in alternating turns.
 *
 * The requests enter QEMU above the mirror through an NBD export, because an emulated guest would be the bottleneck.
 */
import { execFile } from "node:child_process";
import { truncateSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { assert, present } from "../../src/lib/assert.ts";
import { QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import { secondMonitorOf } from "../lab/guests.ts";
import type { Lab } from "../lab/hosts.ts";
import { pairHosts } from "../lab/placement.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench, ProtectOptions } from "./bench.ts";
import { readThreadsMs } from "./cpu-time.ts";
import { type BenchResult, median } from "./row.ts";

const release = "0.2.0";
const diskBytes = 8 * 2 ** 30;
const turnsCount = 10;
const target = 0.9;

/** A step of a prime number of blocks visits all parts of the disk. */
const loads = [
  { name: "sequential", stepBytes: 4096, depth: 1, writesCount: 10_000 },
  { name: "scattered", stepBytes: 4096 * 200_003, depth: 1, writesCount: 10_000 },
  { name: "scattered", stepBytes: 4096 * 200_003, depth: 16, writesCount: 20_000 },
] as const;

type Load = (typeof loads)[number];
/** `cpuUs`: the CPU time of the primary's QEMU and both engines for one write. */
type Turn = { readonly iops: number; readonly cpuUs: number };

const socketOf = (lab: Lab): string => join(lab.runDirectory("a"), "load.sock");

export function measureWriteIops(bench: Bench): Promise<BenchResult[]> {
  return withBaseline(bench, release, protect.bind(undefined, bench), async (clusters) => {
    const results: BenchResult[] = [];
    for (const load of loads) {
      const turns = { baseline: [] as Turn[], current: [] as Turn[] };
      const order: (keyof typeof turns)[] = ["baseline", "current"];
      // The first turn allocates the blocks, and is not counted.
      for (let turn = 0; turn <= bench.count(turnsCount); turn += 1) {
        for (const name of order.reverse()) {
          turns[name].push(await measureTurn(clusters[name], load));
        }
      }
      const result = summarize(load, turns.baseline.slice(1), turns.current.slice(1));
      bench.log(`  ${result.row.name}: ${JSON.stringify(result.row.detail)}`);
      results.push(result);
    }
    return results;
  });
}

async function protect(bench: Bench, lab: Lab, options: ProtectOptions): Promise<Cluster> {
  const hardware = { options: { directDisk: true, secondMonitor: true, sharedDisk: true } };
  const guest = bench.place(lab, "busybox", "writer", hardware);
  pairHosts.forEach((host) => truncateSync(present(guest.specs[host].disks[0], "a disk").path, diskBytes));
  const cluster = await bench.protect(lab, [guest], options);
  const monitor = await QmpClient.connect(secondMonitorOf(guest.specs.a));
  await monitor.execute("nbd-server-start", {
    addr: { type: "unix", data: { path: socketOf(lab) } },
    "max-connections": 0,
  });
  const disk = { id: "load", type: "nbd", "node-name": "twinrun-filter-0", name: "load", writable: true } as const;
  await monitor.execute("block-export-add", disk);
  monitor.close();
  return cluster;
}

async function measureTurn(cluster: Cluster, { stepBytes, depth, writesCount }: Load): Promise<Turn> {
  const { sides } = await cluster.readGuest("writer");
  const pids = [sides.a?.qemu?.pid, sides.a?.enginePid, sides.b?.enginePid].map((pid) => present(pid, "a process"));
  const readCpuMs = (): number => pids.reduce((sum, pid) => sum + readThreadsMs(pid), 0);
  const [beforeMs, sinceMs] = [readCpuMs(), Date.now()];
  const { stdout } = await promisify(execFile)("qemu-img", [
    ...["bench", "-w", "-f", "raw", "--pattern", "1", "-s", "4096"],
    ...["-S", String(stepBytes), "-d", String(depth), "-c", String(writesCount)],
    `nbd+unix:///load?socket=${socketOf(cluster.lab)}`,
  ]);
  const cpuUs = round((1000 * (readCpuMs() - beforeMs)) / writesCount);
  assert(cluster.listTransitions("writer", sinceMs).length === 0, "the VM lost its protection during a turn");
  return { iops: round(writesCount / Number(/completed in ([\d.]+) seconds/.exec(stdout)?.[1])), cpuUs };
}

function summarize({ name, depth }: Load, baseline: readonly Turn[], current: readonly Turn[]): BenchResult {
  const ratiosOf = (key: keyof Turn): number[] =>
    current.map((turn, index) => round(turn[key] / (baseline[index]?.[key] ?? NaN)));
  const ratio = median(ratiosOf("iops"));
  return {
    row: {
      name: `${name} writes of 4 KiB at queue depth ${depth}`,
      unit: "IOPS",
      p50: median(current.map(({ iops }) => iops)),
      ratio,
      target: `≥ ${target} × the ${median(baseline.map(({ iops }) => iops))} of ${release}`,
      met: ratio >= target,
      detail: { ratiosOfTurns: ratiosOf("iops"), cpuRatio: median(ratiosOf("cpuUs")) },
    },
    samples: { baseline, current },
  };
}
