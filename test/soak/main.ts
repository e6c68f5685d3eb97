/**
 * `make soak KILLS=n [SEED=s] [STORE=pair]`: see soak.ts.
 *
 *   node test/soak/main.ts [--kills N] [--seed N] [--faults NAME,NAME] [--vault] [--json FILE] [--directory DIRECTORY]
 *   node test/soak/main.ts --each NAME,NAME [--seed N] [--vault] [--json FILE] [--directory DIRECTORY]
 *
 * --faults draws from the named faults at random. --each runs each of them once, in order, and no other; the seed still chooses the
 * guest and how long a fault lasts.
 * --modes MODE,MODE sets the modes of the two VMs. By default they differ, and each mode gets --kills faults. With --each, the
 * default is FaultTolerant for both.
 * --store pair puts the records on both hosts and the witness on Q, and adds their faults; see pair-store.ts.
 * --source-tree DIRECTORY runs the agents, engines and quorum of another checkout, in which `make build` has run.
 * Without it, the shim must take the checkpoints.
 * --without-durable-commits turns that setting off for both VMs and all rounds, as after an upgrade.
 * --newest-qemu runs the VMs with QEMU 10, if the host's is older.
 * With --vault the guests also send recovery points, see points/soak-vault.ts.
 * DIRECTORY (build/soak) gets the traces of the engines, and the logs of everything. Exit status 1 after a violation.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { assert, present } from "../../src/lib/assert.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import { provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";
import { checkTraces, createCluster, type Cluster } from "../lab/cluster.ts";
import { fillCodeCache } from "../lab/code-cache.ts";
import { waitForGuest } from "../lab/guest-health.ts";
import { addShell } from "../lab/guest-shell.ts";
import { qemuBinary } from "../lab/guests.ts";
import { withLab, type Lab } from "../lab/hosts.ts";
import { provideImage } from "../lab/images.ts";
import { pairHosts, placeGuest, type PlacedGuest } from "../lab/placement.ts";
import { readResyncs } from "../lab/resyncs.ts";
import { listRoundNames } from "./catalogue.ts";
import { SoakClients } from "./clients.ts";
import { FaultyDisks } from "./faulty-disks.ts";
import { quorumVolumeBytes, quorumVolumeOf } from "./faults.ts";
import { SoakVault } from "./points/soak-vault.ts";
import { listLines, summarizeSoak } from "./report.ts";
import { Soak, type SoakOutcome } from "./soak.ts";

const { values: flags } = parseArgs({
  options: {
    kills: { type: "string" },
    seed: { type: "string" },
    faults: { type: "string" },
    each: { type: "string" },
    store: { type: "string", default: "file" },
    modes: { type: "string" },
    "source-tree": { type: "string" },
    "newest-qemu": { type: "boolean", default: false },
    "without-durable-commits": { type: "boolean", default: false },
    vault: { type: "boolean", default: false },
    json: { type: "string" },
    directory: { type: "string", default: "build/soak" },
  },
});
const seed = Number(flags.seed ?? Math.floor(Math.random() * 1_000_000));
const killsMax = Number(flags.kills ?? 30);
const each = flags.each?.split(",");
const faults = flags.faults?.split(",");
const modes = flags.modes?.split(",") ?? (each === undefined ? ["FaultTolerant", "HighAvailability"] : []);
const isMode = (mode: string): mode is AvailabilityMode => mode === "FaultTolerant" || mode === "HighAvailability";
assert(modes.every(isMode) && [0, 2].includes(modes.length), "--modes takes two of FaultTolerant and HighAvailability");
const sourceTree = flags["source-tree"] === undefined ? undefined : resolve(flags["source-tree"]);
assert(
  sourceTree === undefined || existsSync(join(sourceTree, "build/twinrun-shim.so")),
  "--source-tree takes a checkout in which `make build` has run",
);
assert(each === undefined || (flags.kills ?? faults) === undefined, "use --each without --kills and --faults");
assert(flags.store === "file" || flags.store === "pair", "--store is file or pair");
const { store } = flags;
const roundNames = listRoundNames(store === "pair");
const unknown = (each ?? faults)?.find((name) => !roundNames.includes(name));
assert(unknown === undefined, `there is no fault ${unknown ?? ""}: ${roundNames.join(", ")}`);
assert(Number.isInteger(seed) && Number.isInteger(killsMax), "--kills and --seed are whole numbers");
const directory = resolve(flags.directory);
const startedAtMs = Date.now();

const log = (line: string): void => {
  process.stdout.write(`[${((Date.now() - startedAtMs) / 1000).toFixed(1).padStart(7)} s] ${line}\n`);
};

/** Lets the engines die at named steps. */
const environment = { TWINRUN_FAIL_POINTS: "1" };

/** A plain guest, which reads its disk all the time, and one with more of everything: vCPUs, disks, NICs and a display. */
async function placeGuests(lab: Lab): Promise<PlacedGuest[]> {
  const image = addShell(await provideImage("busybox", log), lab.diskDirectory("c"));
  // A QEMU that goes through the page cache never gets past a flush that failed (src/replication/engine/disks/io-error-retry.ts).
  const options = { directDisk: true, secondMonitor: true };
  // Disks that most resyncs compare are small. The image is not, because an activity log is used only if it marks a small part.
  const [small, large] = [24 * 2 ** 20, 128 * 2 ** 20];
  const rich = {
    disksCount: 2,
    diskBytes: [large, small],
    nicsCount: 2,
    options: { ...options, vcpuCount: 2, display: true },
  };
  return [
    placeGuest(
      lab,
      { name: "plain", kind: "busybox", image, index: 0, diskBytes: [small], options: { ...options, rereads: "vda" } },
      "a",
    ),
    placeGuest(lab, { name: "rich", kind: "busybox", image, index: 1, ...rich }, "a"),
  ];
}

async function runSoak(lab: Lab, signal: AbortSignal): Promise<boolean> {
  const traceDirectory = join(directory, "traces");
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(traceDirectory, { recursive: true });
  const guests = await placeGuests(lab);
  const disks = await FaultyDisks.insert(lab, guests, { plain: ["faulty"], rich: ["image", "device"] });
  lab.mountVolume(quorumVolumeOf({ lab }), quorumVolumeBytes);
  const qemu = flags["newest-qemu"] ? present((await provideQemuBuilds()).at(-1), "a QEMU").binary : qemuBinary;
  log(execFileSync(qemu, ["--version"], { encoding: "utf8" }).replace(/\n.*/s, ""));
  const options = { guests, qemu, firstPrimary: "a", store, traceDirectory, environment } as const;
  const cluster = await createCluster(lab, {
    ...options,
    checkpoint: { durableCommits: !flags["without-durable-commits"] },
    failover: { detectionTimeoutMs: undefined },
    ...(sourceTree === undefined ? {} : { sourceTree }),
  });
  guests.forEach(({ name }, index) => cluster.setMode(modes.filter(isMode)[index] ?? "FaultTolerant", name));
  const saveLogs = (): void => {
    cluster.saveLogs(join(directory, "logs"));
    log(`logs and traces are in ${directory}`);
  };
  // After a signal, the lab is removed before the soak ends.
  signal.addEventListener("abort", saveLogs);
  try {
    return await soakCluster(cluster, disks, signal);
  } finally {
    if (!signal.aborted) {
      saveLogs();
    }
  }
}

async function soakCluster(cluster: Cluster, disks: FaultyDisks, signal: AbortSignal): Promise<boolean> {
  log(`seed ${seed}, ${each?.length ?? killsMax} faults; starting ${cluster.guests.length} guests`);
  cluster.start();
  await Promise.all(cluster.guests.map((guest) => waitForGuest(guest, 300_000)));
  await cluster.waitUntilProtected(300_000);
  const vault = flags.vault ? await SoakVault.start(cluster, seed, log) : undefined;
  const clients = new SoakClients(cluster, disks);
  // The first comparison pauses the VMs. A client that connects meanwhile tries twice, and the guest resets its second connection.
  await clients.waitForProgress(300_000);
  const plan = { killsMax, seed, faults, each, expectsShimCheckpoints: sourceTree === undefined };
  const outcome = await new Soak({ cluster, disks, clients, log, signal, ...plan }).run();
  const resyncs = pairHosts.flatMap((host) => readResyncs(cluster.lab, host));
  const kinds = Object.entries(Object.groupBy(resyncs, ({ disks: kind }) => kind));
  log(`resyncs: ${kinds.map(([kind, all = []]) => `${all.length} ${kind}`).join(", ")}`);
  log("stopping the clients and verifying all acknowledged writes");
  const isComplete = outcome.violation === undefined && !signal.aborted;
  const missingOnDisk = await (isComplete ? clients.stop() : clients.abandon());
  const wrongPoints = vault !== undefined && isComplete ? await vault.finish() : [];
  await cluster.stop();
  return report(outcome, clients, [...missingOnDisk, ...wrongPoints]);
}

async function report(outcome: SoakOutcome, clients: SoakClients, missingOnDisk: readonly string[]): Promise<boolean> {
  const traces = await checkTraces(join(directory, "traces"), sourceTree);
  const seconds = Math.round((Date.now() - startedAtMs) / 1000);
  const summary = summarizeSoak(outcome, clients.results, { seed, seconds, missingOnDisk, traces });
  const path = flags.json ?? join(directory, "result.json");
  mkdirSync(dirname(resolve(path)), { recursive: true });
  writeFileSync(path, JSON.stringify(summary, null, 2));
  const { passed, clients: verdicts, clientFaults } = summary;
  listLines(summary, clients.results).forEach(log);
  traces.lines.forEach(log);
  clientFaults.slice(0, 10).forEach((fault) => {
    log(JSON.stringify(fault));
  });
  missingOnDisk.slice(0, 10).forEach(log);
  log(
    `${passed ? "passed" : "FAILED"}: ${summary.faultsInjected} faults (${summary.faultsByMode.FaultTolerant} FaultTolerant, ` +
      `${summary.faultsByMode.HighAvailability} HighAvailability), ${verdicts.replies} replies, lost ${verdicts.lost}, ` +
      `duplicated ${verdicts.duplicated}, reordered ${verdicts.reordered}, broken ${verdicts.broken}, ` +
      `${verdicts.survived} of ${verdicts.connections} connections survived, ${summary.disksCompared} disk and ` +
      `${summary.memoriesCompared} memory comparisons (median ${summary.memoryComparisonMs.p50Ms} ms); ` +
      `${clients.rebootsCount} expected reboots`,
  );
  if (!passed) {
    log(`again: node test/soak/main.ts ${process.argv.slice(2).join(" ")} --seed ${seed}`);
  }
  return passed;
}

// Most rounds start processes. The test runner provides the cache itself.
if (process.env["NODE_COMPILE_CACHE"] === undefined) {
  Object.assign(process.env, await fillCodeCache(resolve("build/soak-code-cache")));
}
const isGood = await withLab({ log, volatileCaches: true }, runSoak);
process.exitCode = isGood ? 0 : 1;
