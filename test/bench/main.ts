/**
 * `make bench JSON=FILE`: measures the main figures of docs/reference/performance.md in one run on the lab.
 *
 *   node test/bench/main.ts [--json FILE] [--only PART,...] [--baseline RELEASE] [--quick]
 *     [--variants NAME,...] [--loads NAME,...] [--turns COUNT] [--standby-directory DIRECTORY] [--aio native|threads]
 *
 * FILE gets an array of rows (test/bench/row.ts), the directory FILE.samples beside it the samples each was made from. A target
 * that is not met is shown as such and does not change the exit status; a client that saw a fault does.
 * --baseline names the release or commit that this checkout is compared with: in the part `baseline` (0.1.0), in `vault-cost` and
 * the native parts other than `native-copy` (0.3.0), and in `operator-turns` and the detection parts (0.4.0).
 * The targets remain those for these defaults.
 * The flags of the second line are for the parts `native-disk` and `native-commits` (native-disk.ts).
 * --quick shortens everything to test the benchmark itself; its results are meaningless.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { provideImage } from "../lab/images.ts";
import { measureAgentChanges } from "./agent-change.ts";
import { compareWithBaseline } from "./baseline.ts";
import { Bench } from "./bench.ts";
import { measureBooting } from "./booting.ts";
import { measureChanges } from "./changes.ts";
import { measureClock } from "./clock.ts";
import { compareClusterFailovers, measureCluster } from "./cluster.ts";
import { measureConsole } from "./console.ts";
import { measureCopiedMemory } from "./copied-memory.ts";
import { measureDatabase } from "./database.ts";
import { measureDetection, measureDetectionCost, measureNodeFailover } from "./detection.ts";
import { measureFalseAlarms, measureStalls } from "./false-alarms.ts";
import { measureFirstCopy } from "./first-copy.ts";
import { measureLiveProtection } from "./live-protection.ts";
import { measureMacTranslation } from "./mac-translation.ts";
import { measureMonitoring } from "./monitoring.ts";
import { measureMonitoringTurns } from "./monitoring-turns.ts";
import { measureNativeCopy } from "./native-copy.ts";
import { measureNativeDisk, parseDiskOptions } from "./native-disk.ts";
import { measureNativePages } from "./native-pages.ts";
import { measureNativeReplies, measureNativeUefi } from "./native-replies.ts";
import { measureNeighbour } from "./neighbour.ts";
import { compareOperators, measureOperator } from "./operator.ts";
import { measurePairStore } from "./pair-store.ts";
import { measureCpu } from "./cpu.ts";
import type { CpuShares } from "./cpu-time.ts";
import { measureRecoveryCost, measureRecoveryTakeover } from "./recovery-cost.ts";
import { measureRecoveryWan } from "./recovery-wan.ts";
import { measureRecoveryResume } from "./recovery-resume.ts";
import { measureRecoveryStart } from "./recovery-start.ts";
import { measureRequestReply } from "./request-reply.ts";
import { measureResync } from "./resync.ts";
import { formatTable, type BenchResult } from "./row.ts";
import { measureScans } from "./scan.ts";
import { measureSizes } from "./size.ts";
import { measureSlowdownCauses } from "./slowdown-causes.ts";
import { measureConcurrent, measureIdle } from "./steady-state.ts";
import { measureStorm } from "./storm.ts";
import { compareSwitchovers, measureSwitchovers } from "./switchover.ts";
import { measureTakeovers } from "./takeover.ts";
import { measureTpm } from "./tpm.ts";
import { measureVaultCost } from "./vault-cost.ts";
import { measureVaultStore } from "./vault-store.ts";
import { measureWatchdog } from "./watchdog.ts";
import { measureWriteIops } from "./write-iops.ts";

const parts: Readonly<Record<string, (bench: Bench) => Promise<BenchResult[]>>> = {
  "request-reply": measureRequestReply,
  database: measureDatabase,
  baseline: (bench) => compareWithBaseline(bench, flags.baseline ?? "0.1.0"),
  "native-replies": measureNativeReplies,
  "native-uefi": measureNativeUefi,
  "native-pages": measureNativePages,
  "native-disk": (bench) => measureNativeDisk(bench, "HighAvailability", diskOptions),
  "native-commits": (bench) => measureNativeDisk(bench, "FaultTolerant", diskOptions),
  "native-copy": measureNativeCopy,
  "mac-translation": measureMacTranslation,
  processor: measureCpu,
  neighbour: measureNeighbour,
  takeover: measureTakeovers,
  detection: (bench) => measureDetection(bench, flags.baseline ?? "0.4.0", 1),
  "detection-crowd": (bench) => measureDetection(bench, flags.baseline ?? "0.4.0", 8),
  "detection-cost": (bench) => measureDetectionCost(bench, flags.baseline ?? "0.4.0"),
  "detection-cluster": (bench) => compareClusterFailovers(bench, flags.baseline ?? "0.4.0"),
  "node-failover": measureNodeFailover,
  stalls: measureStalls,
  "alarms-saturated": (bench) => measureFalseAlarms(bench, "saturated"),
  "alarms-jitter": (bench) => measureFalseAlarms(bench, "jitter"),
  "alarms-flapping": (bench) => measureFalseAlarms(bench, "flapping"),
  "pair-store": measurePairStore,
  switchover: measureSwitchovers,
  "switchover-turns": compareSwitchovers,
  "agent-change": measureAgentChanges,
  resync: measureResync,
  changes: measureChanges,
  "write-iops": measureWriteIops,
  "first-copy": measureFirstCopy,
  booting: measureBooting,
  size: measureSizes,
  scan: measureScans,
  storm: measureStorm,
  "copied-memory": measureCopiedMemory,
  idle: measureIdle,
  crowd: measureConcurrent,
  clock: measureClock,
  tpm: measureTpm,
  "recovery-line": measureRecoveryWan,
  "recovery-cost": measureRecoveryCost,
  "recovery-takeover": measureRecoveryTakeover,
  "recovery-resume": measureRecoveryResume,
  "recovery-start": measureRecoveryStart,
  "vault-store": measureVaultStore,
  "vault-cost": (bench) => measureVaultCost(bench, bench.baseline),
  watchdog: measureWatchdog,
  monitoring: measureMonitoring,
  "monitoring-turns": measureMonitoringTurns,
  "slowdown-causes": measureSlowdownCauses,
  console: measureConsole,
  operator: measureOperator,
  "operator-turns": (bench) => compareOperators(bench, flags.baseline ?? "0.4.0"),
  cluster: measureCluster,
  "live-protection": measureLiveProtection,
};

/** The parts that users plan with. The others compare alternatives or examine one mechanism, and need --only. */
const publishedParts = [
  ...["native-replies", "native-pages", "native-disk", "native-commits", "native-copy", "request-reply", "scan"],
  ...["takeover", "detection", "node-failover", "switchover", "cluster", "live-protection", "changes", "idle"],
  ...["recovery-start", "vault-cost", "monitoring", "operator"],
];

const { values: flags } = parseArgs({
  options: {
    json: { type: "string", default: "build/bench.json" },
    only: { type: "string", default: "" },
    baseline: { type: "string" },
    variants: { type: "string" },
    loads: { type: "string" },
    turns: { type: "string" },
    "standby-directory": { type: "string" },
    aio: { type: "string" },
    quick: { type: "boolean", default: false },
  },
});

/** CPU usage outside the lab, in percent of a core, above which a result is unreliable. */
const noisePercentMax = 10;

const startedAtMs = Date.now();
const log = (line: string): void => {
  process.stdout.write(`[${((Date.now() - startedAtMs) / 1000).toFixed(0).padStart(5)} s] ${line}\n`);
};

function chooseParts(): readonly string[] {
  const chosen = flags.only === "" ? publishedParts : flags.only.split(",");
  const unknown = chosen.find((name) => !Object.hasOwn(parts, name));
  if (unknown !== undefined) {
    process.stderr.write(`there is no part ${unknown}: ${Object.keys(parts).join(", ")}\n`);
    process.exit(2);
  }
  return chosen;
}

/** Called after each part, so that a later failure loses no results. */
function writeResults(results: readonly BenchResult[]): void {
  const samples = `${flags.json.replace(/[.]json$/, "")}.samples`;
  mkdirSync(dirname(flags.json), { recursive: true });
  rmSync(samples, { recursive: true, force: true });
  mkdirSync(samples);
  for (const result of results) {
    const name = result.row.name.toLowerCase().replaceAll(/[^a-z0-9]+/g, "-");
    writeFileSync(join(samples, `${name}.json`), JSON.stringify({ row: result.row, ...result.samples }));
  }
  writeFileSync(
    flags.json,
    `${JSON.stringify(
      results.map(({ row }) => row),
      null,
      2,
    )}\n`,
  );
}

const chosen = chooseParts();
const diskOptions = parseDiskOptions(flags);
const images = { busybox: await provideImage("busybox", log), debian: await provideImage("debian", log) };
const bench = new Bench(images, flags.quick ? 0.2 : 1, log);
bench.baseline = flags.baseline ?? bench.baseline;
const results: BenchResult[] = [];
const broken: string[] = [];
for (const name of chosen) {
  log(`== ${name}`);
  try {
    const measured = await parts[name]?.(bench);
    results.push(...(measured ?? []));
  } catch (cause) {
    broken.push(name);
    log(`${name} could not be measured: ${cause instanceof Error ? (cause.stack ?? cause.message) : String(cause)}`);
  }
  writeResults(results);
}
const missed = results.filter(({ row }) => !row.met).length;
process.stdout.write(`\n${formatTable(results.map(({ row }) => row))}\n\n`);
log(`${results.length} results in ${flags.json}, ${missed} of them off their target`);
for (const { row } of results) {
  const others = (row.detail?.["processor"] as CpuShares | undefined)?.["others"] ?? 0;
  if (others > noisePercentMax) {
    log(`disturbed: other programs took ${others.toFixed(0)} % of a core while this was measured: ${row.name}`);
  }
}
if (broken.length > 0) {
  log(`NOT measured: ${broken.join(", ")}`);
  process.exitCode = 1;
}
