/**
 * Recovery points of PostgreSQL over a slow WAN link: age of the latest point, and bytes transferred. The VM runs in
 * HighAvailability mode, and a transaction is one statement: under emulation it cannot reach the target rate otherwise.
 */
import { type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert, present } from "../../src/lib/assert.ts";
import { round } from "../lab/clients/figures.ts";
import { runPgbench } from "../lab/clients/pgbench.ts";
import { createCluster, quickFailover } from "../lab/cluster.ts";
import { type FarVault, orderPoints, startFarVault, vaultPort, waitForNewPoints } from "../lab/far-vault.ts";
import { addressOf, type Lab, withLab } from "../lab/hosts.ts";
import { type Bench } from "./bench.ts";
import { type Figure, quantilesOf } from "./row.ts";
import { type Interval } from "./samples.ts";
import type { SlowLineOptions } from "./slow-line.ts";

const objectiveSeconds = 15;
const loadSeconds = 60;
const warmUpSeconds = 5;
const rate = 100;
const linePort = vaultPort + 1;
const sampleMs = 100;
const ratioMax = 0.3;
const patienceMs = 600_000;
/** Two of the four writes of pgbench's own transaction. The others are to a few rows, for which all clients would queue. */
const transaction = `\\set aid random(1, 100000)
\\set delta random(-5000, 5000)
WITH account AS (UPDATE pgbench_accounts SET abalance = abalance + :delta WHERE aid = :aid RETURNING bid)
INSERT INTO pgbench_history (tid, bid, aid, delta, mtime) SELECT 1, bid, :aid, :delta, now() FROM account;
`;

/** A line of the vault's log: `time` is when the point was durable, `at` when it was cut. */
type LoggedPoint = { readonly time: string; readonly at: string; readonly changedBytes: number };

export function measureRecoveryLine(bench: Bench): Promise<Figure[]> {
  return withLab({ say: bench.say }, async (lab) => {
    const guest = bench.place(lab, "debian", "shop");
    const cluster = await createCluster(lab, {
      guests: [guest],
      firstPrimary: "a",
      mode: "HighAvailability",
      failover: quickFailover,
    });
    const waitForPoint = (): Promise<void> => waitForNewPoints(cluster, guest.name, 1, patienceMs);
    cluster.start();
    const vault = await startFarVault(lab);
    const line = startLine(lab);
    orderPoints(lab, guest.name, { vault, objectiveSeconds }); // The first copy does not use the slow link.
    await bench.waitForServices(lab, guest);
    await cluster.waitUntilProtected(patienceMs);
    const scriptPath = join(lab.logDirectory, "transaction.sql");
    writeFileSync(scriptPath, transaction);
    // The emulation translates the server's code, and the server fills its caches.
    await runPgbench(lab, { host: guest.address, clientsCount: 4, durationSeconds: warmUpSeconds, rate, scriptPath });
    await waitForPoint();
    orderPoints(lab, guest.name, { vault, objectiveSeconds, port: linePort });
    await waitForPoint();

    const [fromMs, bytesBefore] = [Date.now(), await readCarried(line)];
    const durationSeconds = Math.round(bench.durationMs(loadSeconds) / 1000);
    const load = { host: guest.address, clientsCount: 4, durationSeconds, rate, scriptPath };
    const { tps, lostCount } = await runPgbench(lab, load);
    assert(lostCount === 0, "pgbench lost transactions");
    bench.say(`  ${round(tps)} of ${rate} transactions a second`);
    await waitForPoint();
    const [toMs, lineBytes] = [Date.now(), (await readCarried(line)) - bytesBefore];
    await vault.process.stop(); // Its log is complete then.
    const points = readLoggedPoints(vault);
    const carried = points.filter(({ time }) => Date.parse(time) > fromMs && Date.parse(time) <= toMs);
    return [describeAges(points, { fromMs, toMs }, tps), describeTraffic(carried, lineBytes)];
  });
}

/** 10 Mbit/s with a round trip of 50 ms. */
function startLine(lab: Lab): ChildProcess {
  const host = addressOf("q", "management");
  const options: SlowLineOptions = {
    listen: { host, port: linePort },
    target: { host, port: vaultPort },
    bytesPerSecond: 1_250_000,
    delayMs: 25,
  };
  const command = [process.execPath, join(import.meta.dirname, "slow-line.ts"), JSON.stringify(options)];
  return lab.spawn("q", command, { stdio: ["ignore", "inherit", "inherit", "ipc"] });
}

async function readCarried(line: ChildProcess): Promise<number> {
  line.send("count");
  const [bytes] = (await once(line, "message")) as [number];
  return bytes;
}

const readLoggedPoints = ({ logPath }: FarVault): readonly LoggedPoint[] =>
  readFileSync(logPath, "utf8")
    .split("\n")
    .filter((line) => line.includes('"recovery point stored"'))
    .map((line) => JSON.parse(line) as LoggedPoint);

function describeAges(points: readonly LoggedPoint[], { fromMs, toMs }: Interval, tps: number): Figure {
  const ages: number[] = [];
  for (let nowMs = fromMs; nowMs < toMs; nowMs += sampleMs) {
    const newest = points.findLast(({ time }) => Date.parse(time) <= nowMs);
    ages.push((nowMs - Date.parse(present(newest, "a point before the load").at)) / 1000);
  }
  const { count, ...figures } = quantilesOf(ages);
  return {
    row: {
      name: "recovery points: age of the newest, over a line of 10 Mbit/s with 50 ms round trip",
      unit: "s",
      ...figures,
      target: `p99 ≤ ${objectiveSeconds} at ${rate} transactions/s`,
      met: figures.p99 <= objectiveSeconds && tps >= 0.95 * rate, // pgbench draws its pauses at random.
      detail: { transactionsPerSecond: tps, samplesCount: count },
    },
    samples: { ages, points },
  };
}

function describeTraffic(points: readonly LoggedPoint[], lineBytes: number): Figure {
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
