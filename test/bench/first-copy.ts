/**
 * Cost of the initial memory copy: CPU time of both engines per GiB, and throughput relative to one raw TCP stream
 * between the same hosts. The memory is filled from outside with incompressible data.
 */
import { randomFillSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { PageCopy } from "../../src/platform/memory/page-copy.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../src/platform/memory/ram-blocks.ts";
import type { Cluster } from "../lab/cluster.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { addressOf, type Lab, withLab } from "../lab/hosts.ts";
import type { PairHost } from "../lab/placement.ts";
import { readResyncs } from "../lab/resyncs.ts";
import type { Bench } from "./bench.ts";
import { readCpuSeconds } from "./cpu-time.ts";
import type { BenchResult } from "./row.ts";

const MIB = 2 ** 20;
const guestName = "filled";
const filledMiB = 1024;
/** Memory that the guest kernel uses, below the filled range. */
const usedMiB = 128;
const timeoutMs = 300_000;
const secondsForGiBMax = { a: 1.5, b: 2 } as const;
const shareOfTcpMin = 0.4;
const streamPort = 7900;
const streamMiB = 2048;

type Costs = {
  /** CPU seconds of each engine for the copy. */
  readonly seconds: Readonly<Record<PairHost, number>>;
  readonly residentPeakMiB: Readonly<Record<PairHost, number>>;
  readonly copiedMiB: number;
  readonly copySeconds: number;
  readonly tcpMiBPerSecond: number;
};

export function measureFirstCopy(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const options = { memoryMiB: usedMiB + filledMiB + 128, usedMiB };
    const guest = bench.place(lab, "busybox", guestName, { options });
    const cluster = await bench.prepare(lab, [guest], {});
    cluster.startQuorum();
    cluster.startAgent("a");
    await bench.waitForServices(lab, guest);
    const { qemu } = present((await cluster.readGuest(guestName)).sides.a, "the guest on A");
    fillMemory(present(qemu, "its QEMU").pid, usedMiB);
    const tcpMiBPerSecond = await measureStream(lab);
    cluster.startAgent("b");
    const before = await readWhenCopyBegins(cluster);
    await cluster.waitUntilProtected(timeoutMs);
    const after = await readEngines(cluster);
    const copy = present(readResyncs(lab, "a").at(-1), "a copy");
    assert(copy.mib >= filledMiB, `only ${copy.mib} MiB were copied`);
    const costs = {
      seconds: { a: after.a.seconds - before.a.seconds, b: after.b.seconds - before.b.seconds },
      residentPeakMiB: { a: after.a.residentPeakMiB, b: after.b.residentPeakMiB },
      copiedMiB: copy.mib,
      copySeconds: copy.seconds,
      tcpMiBPerSecond,
    };
    return [summarizeEngine("a", costs), summarizeEngine("b", costs), summarizeSpeed(costs)];
  });
}

/**
 * Fills one GiB above the memory that the guest uses. Writing through QEMU's address space maps the pages, as guest writes do.
 */
export function fillMemory(pid: number, behindMiB: number): void {
  const areas = readFileSync(`/proc/${pid}/maps`, "latin1").split("\n");
  const area = present(
    areas.find((line) => line.includes("memory-backend-memfd")),
    "the guest's memory",
  );
  const [from = 0, to = 0] = area.split(/[- ]/, 2).map((address) => Number.parseInt(address, 16));
  const pageCount = (to - from) / PAGE_BYTES;
  const copy = new PageCopy(pid, [{ name: "ram", address: from, bytes: to - from, firstPage: 0, pageCount }]);
  const pages = new PageRuns(1);
  const block = randomFillSync(Buffer.alloc(MIB));
  for (let mib = 0; mib < filledMiB; mib += 1) {
    for (let at = 0; at < block.length; at += PAGE_BYTES) {
      block.writeUInt32LE(mib, at); // No two pages are equal.
    }
    pages.clear();
    pages.add(((behindMiB + mib) * MIB) / PAGE_BYTES, MIB / PAGE_BYTES);
    copy.write(pages, block);
  }
}

/** One bare TCP stream over the network that the copy takes. */
async function measureStream(lab: Lab): Promise<number> {
  const program = join(import.meta.dirname, "tcp-stream.ts");
  const to = [addressOf("b", "replication1"), String(streamPort)];
  const received = lab.execute("b", [process.execPath, program, "receive", ...to]);
  await lab.execute("a", [process.execPath, program, "send", ...to, String(streamMiB)]);
  return Number(await received);
}

/** The start of the standby's engine is not part of the copy. */
async function readWhenCopyBegins(cluster: Cluster): Promise<Record<PairHost, EngineUse>> {
  const deadlineMs = Date.now() + timeoutMs;
  while (Date.now() < deadlineMs) {
    cluster.transitions.b.read();
    if (cluster.transitions.b.all.some(({ guest, to }) => guest === guestName && to === "receiving")) {
      return readEngines(cluster);
    }
    await sleep(10);
  }
  throw new Error("no copy has begun");
}

type EngineUse = { readonly seconds: number; readonly residentPeakMiB: number };

async function readEngines(cluster: Cluster): Promise<Record<PairHost, EngineUse>> {
  const { sides } = await cluster.readGuest(guestName);
  const read = (host: PairHost): EngineUse => {
    const pid = present(sides[host]?.enginePid, `the engine on host ${host}`);
    return { seconds: readCpuSeconds(pid), residentPeakMiB: readResidentPeakMiB(pid) };
  };
  return { a: read("a"), b: read("b") };
}

function readResidentPeakMiB(pid: number): number {
  const line = /^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
  return Math.round(Number(present(line?.[1], `the peak memory of ${pid}`)) / 1024);
}

function summarizeEngine(host: PairHost, costs: Costs): BenchResult {
  const secondsForGiB = round((costs.seconds[host] * 1024) / costs.copiedMiB);
  const max = secondsForGiBMax[host];
  return {
    row: {
      name: `first copy of memory: processor of the ${host === "a" ? "primary" : "standby"}'s engine for a GiB`,
      unit: "s",
      p50: secondsForGiB,
      target: `≤ ${max}`,
      met: secondsForGiB <= max,
      detail: { ...costs },
    },
    samples: { costs },
  };
}

function summarizeSpeed(costs: Costs): BenchResult {
  const share = round(costs.copiedMiB / costs.copySeconds / costs.tcpMiBPerSecond);
  return {
    row: {
      name: "first copy of memory: speed beside one bare TCP stream",
      unit: "times",
      p50: share,
      target: `≥ ${shareOfTcpMin}`,
      met: share >= shareOfTcpMin,
      detail: { ...costs },
    },
    samples: { costs },
  };
}
