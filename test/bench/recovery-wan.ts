/**
 * Recovery points of PostgreSQL over a slow WAN link: age of the latest point, and bytes transferred. The VM runs in
 * HighAvailability mode, and a transaction is one statement: under emulation it cannot reach the target rate otherwise.
 */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert, present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/latency-stats.ts";
import { runPgbench } from "../lab/clients/pgbench.ts";
import { createCluster, quickFailover } from "../lab/cluster.ts";
import {
  type RemoteVault,
  configureRecovery,
  startRemoteVault,
  vaultPort,
  waitForNewPoints,
} from "../lab/remote-vault.ts";
import { addressOf, type Lab, withLab } from "../lab/hosts.ts";
import type { Bench } from "./bench.ts";
import { type BenchResult, quantilesOf } from "./row.ts";
import type { Interval } from "./samples.ts";
import type { SlowLinkOptions } from "./slow-line.ts";

const objectiveSeconds = 15;
const loadSeconds = 60;
const warmUpSeconds = 5;
const rate = 100;
const wanPort = vaultPort + 1;
const sampleMs = 100;
const ratioMax = 0.3;
const timeoutMs = 600_000;
/** Two of the four writes of pgbench's own transaction. The others are to a few rows, for which all clients would queue. */
const transaction = `\\set aid random(1, 100000)
\\set delta random(-5000, 5000)
WITH account AS (UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid RETURNING bid)
INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) SELECT 1, bid, :aid, :delta, now() FROM account;
`;

/** A line of the vault's log: `time` is when the point was durable, `at` when it was cut. */
type LoggedPoint = { readonly time: string; readonly at: string; readonly changedBytes: number };

export function measureRecoveryWan(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "debian", "shop");
    const cluster = await createCluster(lab, {
      guests: [guest],
      firstPrimary: "a",
      mode: "HighAvailability",
      failover: quickFailover,
    });
    const waitForPoint = (): Promise<void> => waitForNewPoints(cluster, guest.name, 1, timeoutMs);
    cluster.start();
    const vault = await startRemoteVault(lab);
    const wan = startWan(lab);
    configureRecovery(lab, guest.name, { vault, objectiveSeconds }); // The first copy does not use the slow link.
    await bench.waitForServices(lab, guest);
    await cluster.waitUntilProtected(timeoutMs);
    const scriptPath = join(lab.logDirectory, "transaction.sql");
    writeFileSync(scriptPath, transaction);
    // The emulation translates the server's code, and the server fills its caches.
    await runPgbench(lab, { host: guest.address, clientsCount: 4, durationSeconds: warmUpSeconds, rate, scriptPath });
    await waitForPoint();
    configureRecovery(lab, guest.name, { vault, objectiveSeconds, port: wanPort });
    await waitForPoint();

    const [fromMs, bytesBefore] = [Date.now(), await readTransferredBytes(wan)];
    const durationSeconds = Math.round(bench.durationMs(loadSeconds) / 1000);
    const load = { host: guest.address, clientsCount: 4, durationSeconds, rate, scriptPath };
    const { tps, lostCount } = await runPgbench(lab, load);
    assert(lostCount === 0, "pgbench lost transactions");
    bench.log(`  ${round(tps)} of ${rate} transactions a second`);
    await waitForPoint();
    const [toMs, lineBytes] = [Date.now(), (await readTransferredBytes(wan)) - bytesBefore];
    await vault.process.stop(); // Its log is complete then.
    const points = readLoggedPoints(vault);
    const transferred = points.filter(({ time }) => Date.parse(time) > fromMs && Date.parse(time) <= toMs);
    return [summarizeAges(points, { fromMs, toMs }, tps), summarizeTraffic(transferred, lineBytes)];
  });
}

/** 10 Mbit/s with a round trip of 50 ms. */
function startWan(lab: Lab): ChildProcess {
  const host = addressOf("q", "management");
  const options: SlowLinkOptions = {
    listen: { host, port: wanPort },
    target: { host, port: vaultPort },
    bytesPerSecond: 1_250_000,
    delayMs: 25,
  };
  const command = [process.execPath, join(import.meta.dirname, "slow-line.ts"), JSON.stringify(options)];
  return lab.spawn("q", command, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
}

async function readTransferredBytes(wan: ChildProcess): Promise<number> {
  wan.send("count");
  const [bytes] = (await once(wan, "message")) as [number];
  return bytes;
}

const readLoggedPoints = ({ logPath }: RemoteVault): readonly LoggedPoint[] =>
  readFileSync(logPath, "utf8")
    .split("\n")
    .filter((line) => line.includes('"recovery point stored"'))
    .map((line) => JSON.parse(line) as LoggedPoint);

function summarizeAges(points: readonly LoggedPoint[], { fromMs, toMs }: Interval, tps: number): BenchResult {
  const ages: number[] = [];
  for (let nowMs = fromMs; nowMs < toMs; nowMs += sampleMs) {
    const newest = points.findLast(({ time }) => Date.parse(time) <= nowMs);
    ages.push((nowMs - Date.parse(present(newest, "a point before the load").at)) / 1000);
  }
  const { count, ...quantiles } = quantilesOf(ages);
  return {
    row: {
      name: "recovery points: age of the newest, over a line of 10 Mbit/s with 50 ms round trip",
      unit: "s",
      ...quantiles,
      target: `p99 ≤ ${objectiveSeconds} at ${rate} transactions/s`,
      met: quantiles.p99 <= objectiveSeconds && tps >= 0.95 * rate, // pgbench draws its pauses at random.
      detail: { transactionsPerSecond: tps, samplesCount: count },
    },
    samples: { ages, points },
  };
}

function summarizeTraffic(points: readonly LoggedPoint[], lineBytes: number): BenchResult {
  const changedBytes = points.reduce((sum, point) => sum + point.changedBytes, 0);
  const ratio = round(lineBytes / changedBytes);
  return {
    row: {
      name: "recovery points: bytes over the line for each distinct byte written",
      unit: "×",
      p50: ratio,
      target: `≤ ${ratioMax}`,
      met: ratio <= ratioMax,
      detail: { lineBytes, changedBytes, pointsCount: points.length },
    },
    samples: { points },
  };
}
