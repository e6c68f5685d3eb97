/**
 * One measurement of vault-cost.ts: `node test/bench/vault-cost-run.ts TREE SCENARIO GIB [encrypted]` prints its results as JSON.
 *
 * The vault of the source tree TREE runs in this process, and a scripted courier sends it one VM over TLS.
 * Only the store's clock is simulated. CPU time is that of this process, including the courier, and of the storage daemon.
 */
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { Readable } from "node:stream";
import { finished } from "node:stream/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import { encodeBlocks, encodeZeros, HASHES_PER_FRAME_MAX } from "../../src/recovery/core/wire/vault-wire.ts";
import type * as Streams from "../../src/recovery/vault/guests/point-stream.ts";
import type * as Stores from "../../src/recovery/vault/store/guest-store.ts";
import type * as Benches from "../fixtures/recovery/vault-bench.ts";
import { helloOf } from "../fixtures/recovery/vault-peer.ts";
import { readCpuSeconds } from "./cpu-time.ts";

const MIB = 2 ** 20;
const PAGE_BYTES = 4096;
const HOUR_MS = 3_600_000;
/** Interval between points at the default RPO of 60 s. */
const POINT_EVERY_MS = 47_000;
const HASHES_PER_REQUEST = HASHES_PER_FRAME_MAX / 4;

const [tree = ".", scenario = "", gibibytes = "", encrypted] = process.argv.slice(2);
const diskBytes = Number(gibibytes) * 1024 * MIB;

/** Directories differ between commits. */
const load = (pattern: string): Promise<unknown> =>
  import(resolve(tree, present(globSync(pattern, { cwd: tree })[0], `${pattern} in ${tree}`)));
const { GuestStore } = (await load("src/**/store/guest-store.ts")) as typeof Stores;
const { VaultBench } = (await load("test/fixtures/**/vault-bench.ts")) as typeof Benches;
const { streamPart } = (await load("src/**/vault/**/point-stream.ts")) as typeof Streams;

let uptimeMs = 0;
let mergesCount = 0;
const opened = Promise.withResolvers<Stores.GuestStore>();
const openStore = GuestStore.open.bind(GuestStore);
GuestStore.open = (directory, options) => {
  const time = { wallMs: () => Date.UTC(2026, 0, 5) + uptimeMs, uptimeMs: () => uptimeMs, bootId: "bench" };
  const onStep = async (step: string): Promise<void> => {
    mergesCount += Number(step === "layersRemoved");
  };
  opened.resolve(openStore(directory, { ...options, time, onStep }));
  return opened.promise;
};

const bench = await VaultBench.create([{ service: "site", name: "here" }]);
const encryptionKeyPath = join(bench.directory, "key");
writeFileSync(encryptionKeyPath, randomBytes(48).toString("base64"));
await bench.start({
  sites: { here: {} },
  ...(encrypted === undefined ? {} : { encryptionKeyPath }),
  retention: { idle: {}, deep: { daily: "97d" } }[scenario] ?? { recent: "2m" },
});
const peer = await bench.connect("site", "here");
await peer.ask(helloOf("web", diskBytes), "welcome");
const store = await opened.promise;
const daemon = Number.parseInt(readFileSync(`/proc/self/task/${process.pid}/children`, "utf8"));
const random = new Random(1);

const write = (offset: number, bytes: number): Promise<void> =>
  peer.send(encodeBlocks(0, [{ offset, bytes }], randomBytes(bytes)));
const readStoredBytes = async (): Promise<number> => (await store.usage()).usedBytes;
const readCpuMs = (): number => 1000 * (readCpuSeconds(process.pid) + readCpuSeconds(daemon));

async function commit(afterMs = POINT_EVERY_MS): Promise<void> {
  uptimeMs += afterMs;
  peer.endPoint(`point-${uptimeMs}`);
  await peer.expect("pointKept");
  await store.compact();
}

async function commitSmall(count: number, afterMs?: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    await write(PAGE_BYTES * random.below(1024), PAGE_BYTES);
    await commit(afterMs);
  }
}

/** Waits for background hashing as well. */
async function measureCpuMs(act: () => Promise<void>): Promise<number> {
  const beforeMs = readCpuMs();
  await act();
  for (let seconds = -1; seconds !== readCpuSeconds(daemon);) {
    seconds = readCpuSeconds(daemon);
    await sleep(500);
  }
  return readCpuMs() - beforeMs;
}

async function commitFirst(): Promise<void> {
  for (const offset of [0, diskBytes / 4, diskBytes / 2, diskBytes - 4 * MIB]) {
    await write(offset, 4 * MIB);
  }
  await commit();
}

/** The cost of a point of 4 KiB with its merge. */
async function measurePoints(count: number): Promise<Record<string, number>> {
  const [pointsBefore, daemonBefore] = [store.points.length, readCpuSeconds(daemon)];
  mergesCount = 0;
  const pointMs = (await measureCpuMs(() => commitSmall(count))) / count;
  assert(mergesCount > 0 && store.points.length <= pointsBefore + 1, "points are merged as fast as they arrive");
  const daemonMs = (1000 * (readCpuSeconds(daemon) - daemonBefore)) / count;
  return { pointMs, daemonMs, cores: pointMs / POINT_EVERY_MS, mergesCount, pointsCount: store.points.length };
}

async function measureIdle(days: number): Promise<Record<string, number>> {
  await measureCpuMs(async () => {
    await commitFirst();
    await commitSmall(days, 24 * HOUR_MS);
    await commitSmall(24, HOUR_MS);
    await commitSmall(40);
  });
  return measurePoints(20);
}

async function countFlushes(act: () => Promise<void>): Promise<number> {
  const trace = join(bench.directory, "flushes");
  const pids = [process.pid, daemon].flatMap((pid) => ["-p", String(pid)]);
  const strace = spawn("strace", ["-f", "-e", "trace=fdatasync,fsync", "-o", trace, ...pids]);
  const closed = once(strace, "close");
  let output = "";
  strace.stderr.setEncoding("utf8").on("data", (text: string) => (output += text));
  while (!output.includes(`${daemon} attached`)) {
    assert(strace.exitCode === null, `strace failed: ${output}`);
    await sleep(50);
  }
  await act().finally(() => strace.kill("SIGINT"));
  await closed;
  return readFileSync(trace, "utf8").split("sync(").length - 1;
}

const scenarios: Readonly<Record<string, () => Promise<Record<string, number>>>> = {
  merge: async () => {
    await measureCpuMs(() => commitFirst().then(() => commitSmall(4)));
    return measurePoints(5);
  },
  idle: () => measureIdle(8),
  // 150 points, as with a year of retention.
  deep: () => measureIdle(95),
  scattered: async () => {
    await measureCpuMs(commitFirst);
    const beforeBytes = await readStoredBytes();
    const pages = Array.from({ length: 1000 }, () => random.below(diskBytes / PAGE_BYTES));
    const runs = pages.toSorted((a, b) => a - b).map((page) => ({ offset: page * PAGE_BYTES, bytes: PAGE_BYTES }));
    const flushes = await countFlushes(async () => {
      await peer.send(encodeBlocks(0, runs, randomBytes(runs.length * PAGE_BYTES)));
      await commit();
    });
    return { mebibytes: ((await readStoredBytes()) - beforeBytes) / MIB, flushes };
  },
  // The first point is locked, so the trim frees nothing. The figure is the peak until the trim is merged.
  trim: async () => {
    await measureCpuMs(() => commitFirst().then(() => commitSmall(4)));
    const beforeBytes = await readStoredBytes();
    await peer.send(encodeZeros(0, [{ offset: 0, bytes: diskBytes }]));
    let peakBytes = 0;
    for (let count = 0; count < 5; count++) {
      await commit();
      peakBytes = Math.max(peakBytes, await readStoredBytes());
    }
    return { percent: (100 * (peakBytes - beforeBytes)) / beforeBytes, beforeBytes, peakBytes };
  },
  sparse: async () => {
    let hashBytes = 0;
    const firstMs = await measureCpuMs(async () => {
      for (let firstGranule = 0; firstGranule < diskBytes / 65_536; firstGranule += HASHES_PER_REQUEST) {
        peer.say({ tag: "hashesWanted", disk: 0, firstGranule, count: HASHES_PER_REQUEST });
        const frame = await peer.hear();
        hashBytes += frame?.tag === "hashes" ? frame.hashes.length : 0;
      }
      await commitFirst();
    });
    const exportMs = await measureCpuMs(async () => {
      const reader = await store.openPoint(1);
      await finished(Readable.from(streamPart(reader, 0, { offset: 0, bytes: diskBytes })).resume());
      await reader.close();
    });
    return { firstMs, hashBytes, exportMs };
  },
};

try {
  process.stdout.write(`${JSON.stringify(await present(scenarios[scenario], `the scenario ${scenario}`)())}\n`);
} finally {
  peer.close();
  await bench.remove();
}
