/**
 * The disk bytes that a replica reads until the VM is protected again, after each kind of interruption. The disk has 8 GiB of
 * data, of which the VM rewrites 64 MiB before each. Also the memory of the change record.
 */
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { assert, present } from "../../src/lib/assert.ts";
import { DiskChangeRecord } from "../../src/replication/engine/disks/change-record.ts";
import { GRANULE_BYTES } from "../../src/replication/engine/disks/dirty-map.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import { compareDisks } from "../lab/disk-comparison.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { withLab } from "../lab/hosts.ts";
import { otherHost, pairHosts, type PairHost, type PlacedGuest } from "../lab/placement.ts";
import { readResyncs, shutDownGuest, startGuest, waitForActivityLog } from "../lab/resyncs.ts";
import type { Bench } from "./bench.ts";
import { fillDisks } from "./resync.ts";
import type { BenchResult } from "./row.ts";

const [MIB, GIB, TIB] = [2 ** 20, 2 ** 30, 2 ** 40];
const changedBytes = 64 * MIB;
const timeoutMs = 600_000;
/** A failover that the benchmark does not cause would invalidate it. */
const failover = { detectionTimeoutMs: 5000 };
/** The verification after a reboot would count as the next resync's reads. */
const checkpoint = { verifyOnSchedule: false };

type Pair = { readonly cluster: Cluster; readonly guest: PlacedGuest; readonly primary: PairHost };

type Interruption = {
  readonly name: string;
  readonly percentMax: number;
  /** Changes the data and interrupts the protection. Returns the primary from then on. */
  readonly run: (pair: Pair) => Promise<PairHost>;
};

const interruptions: readonly Interruption[] = [
  {
    name: "a switchover",
    percentMax: 2,
    run: async (pair) => {
      await changeData(pair);
      const { accepted, message } = await pair.cluster.switchOver(pair.primary, pair.guest.name);
      assert(accepted, message);
      return otherHost(pair.primary);
    },
  },
  {
    name: "a stop and start",
    percentMax: 2,
    run: async (pair) => {
      await changeData(pair);
      await shutDownGuest(pair.cluster, pair.guest);
      await startGuest(pair.cluster, pair.guest);
      return pair.primary;
    },
  },
  {
    name: "a reboot of the standby's host",
    percentMax: 2,
    run: async (pair) => {
      const { cluster, primary } = pair;
      await cluster.agents[otherHost(primary)].stop();
      await cluster.powerOff(otherHost(primary));
      await changeData(pair);
      cluster.powerOn(otherHost(primary));
      return primary;
    },
  },
  {
    name: "the primary's power loss",
    percentMax: 10,
    run: async (pair) => {
      const { cluster, guest, primary } = pair;
      await waitForActivityLog(cluster, guest, primary);
      await changeData(pair);
      await cluster.powerOff(primary);
      await cluster.waitFor("a failover", ([view]) => view?.primary === otherHost(primary), timeoutMs);
      cluster.powerOn(primary);
      return otherHost(primary);
    },
  },
];

export function measureChanges(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const dataBytes = bench.count(8) * GIB;
    // Direct I/O leaves nothing in the page cache, where a read would not be counted.
    const guest = bench.place(lab, "busybox", "changes", { options: { directDisk: true } });
    fillDisks(guest, dataBytes);
    const cluster = await bench.protect(lab, [guest], { checkpoint, failover });
    const results = [measureRecordMemory()];
    for (const interruption of interruptions) {
      const result = await measureInterruption(cluster, guest, interruption, dataBytes);
      bench.log(`  ${interruption.name}: ${JSON.stringify(result.row.detail)}`);
      results.push(result);
    }
    return results;
  });
}

async function measureInterruption(
  cluster: Cluster,
  guest: PlacedGuest,
  { name, percentMax, run }: Interruption,
  dataBytes: number,
): Promise<BenchResult> {
  const [pathA = "", pathB = ""] = pairHosts.map((host) => guest.specs[host].disks[0]?.path);
  await waitForGuest(guest, timeoutMs);
  const [view] = await cluster.waitUntilProtected(timeoutMs);
  for (const path of [pathA, pathB]) {
    execFileSync("dd", [`of=${path}`, "oflag=nocache", "conv=notrunc,fdatasync", "count=0", "status=none"]);
  }
  const counts = { a: readResyncs(cluster.lab, "a").length, b: readResyncs(cluster.lab, "b").length };
  const before = await readStorageBytes(cluster, guest);
  const primary = await run({ cluster, guest, primary: present(view?.primary, "a primary") });
  await cluster.waitFor("a resync", () => readResyncs(cluster.lab, primary).length > counts[primary], timeoutMs);
  await cluster.waitUntilProtected(timeoutMs);
  const readMiB = (await readStorageBytes(cluster, guest)).map(({ agent, bytes }) =>
    round((bytes - (before.find((each) => each.agent === agent)?.bytes ?? 0)) / MIB),
  );
  const { differingOffsets } = await compareDisks(pathA, pathB, 10_000);
  assert(differingOffsets.length === 0, `the disks differ at ${differingOffsets.join(", ")}`);
  const resyncs = readResyncs(cluster.lab, primary).slice(counts[primary]);
  const percent = round((100 * Math.max(...readMiB) * MIB) / dataBytes);
  return {
    row: {
      name: `disk bytes read after ${name}, on the replica that reads more`,
      unit: "% of the data",
      p50: percent,
      target: `≤ ${percentMax}`,
      met: percent <= percentMax,
      detail: { dataGiB: dataBytes / GIB, readMiB, resyncs: resyncs.map(({ disks, seconds }) => ({ disks, seconds })) },
    },
    samples: { resyncs },
  };
}

const readIoCounter = (pid: number | null | undefined, name: string): number =>
  Number(new RegExp(`^${name}: (\\d+)`, "m").exec(readFileSync(`/proc/${present(pid, "a process")}/io`, "utf8"))?.[1]);

/** What each host's agent and engines have read from storage. An agent's count includes its engines that have exited. */
async function readStorageBytes(
  cluster: Cluster,
  guest: PlacedGuest,
): Promise<readonly { readonly agent: number | undefined; readonly bytes: number }[]> {
  const { sides } = await cluster.readGuest(guest.name);
  return pairHosts.map((host) => {
    const agent = cluster.agents[host].pid;
    return { agent, bytes: readIoCounter(agent, "read_bytes") + readIoCounter(sides[host]?.enginePid, "read_bytes") };
  });
}

/** The guest's journal goes round a region of 64 MiB. */
async function changeData({ cluster, guest, primary }: Pair): Promise<void> {
  const pid = (await cluster.readGuest(guest.name)).sides[primary]?.qemu?.pid;
  const targetBytes = readIoCounter(pid, "write_bytes") + changedBytes;
  await queryGuest(cluster.lab, guest, "journal", timeoutMs);
  await cluster.waitFor("the data has changed", () => readIoCounter(pid, "write_bytes") >= targetBytes, timeoutMs);
  await queryGuest(cluster.lab, guest, "rest", timeoutMs);
}

/** Writes that are spread over the whole disk, in both of the record's maps, make it allocate the most. */
function measureRecordMemory(): BenchResult {
  const diskBytes = 64 * TIB;
  const before = process.memoryUsage().arrayBuffers;
  const record = new DiskChangeRecord([diskBytes]);
  record.continueIn("session");
  for (const epoch of [2, 3]) {
    record.confirm("session", epoch - 2);
    record.setEpoch(epoch);
    for (let offset = 0; offset < diskBytes; offset += GIB) {
      record.mark(0, offset, GRANULE_BYTES);
    }
  }
  const mib = round((process.memoryUsage().arrayBuffers - before) / MIB);
  return {
    row: {
      name: "memory of the change record of a 64 TiB disk, at most",
      unit: "MiB",
      p50: mib,
      target: "≤ 64",
      met: mib <= 64,
    },
    samples: { positions: record.positions },
  };
}
