/**
 * Writes and commits of a native guest on a real disk, in alternating turns of the VMs of disk-variants.ts. A commit is a request of
 * a client, a write of 8 KiB, a flush, and a reply through the output gate.
 */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import type { AvailabilityMode } from "../../src/replication/core/messages.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Lab } from "../lab/hosts.ts";
import { pairHosts } from "../lab/placement.ts";
import type { Bench } from "./bench.ts";
import { readCpuSeconds, readThreadsMs } from "./cpu-time.ts";
import { describeDevices, type DiskSetup, type DiskVm, type Variant, VARIANTS, withDiskVms } from "./disk-variants.ts";
import {
  commandNative,
  compareNative,
  type Comparison,
  NATIVE_DISK_BYTES,
  NATIVE_NAME,
  takeTurns,
} from "./native-guest.ts";
import { type BenchResult, median, quantilesOf } from "./row.ts";

const TURNS_COUNT = 5;
const TURN_MS = 1500;
/** Lets a writer fill the buffers on its way to the standby. */
const LEAD_MS = 300;
const WARM_UP_SECONDS = 15;
const BULK = `${2 ** 20} 8`;

/** A figure of the variant `on`, relative to that of another one. */
type Target = { readonly key: "rate" | "enginesUs"; readonly of: Variant; readonly bound: Comparison["bound"] };

type Load = {
  readonly name: string;
  readonly unit: string;
  /** A command of native-guest.c. */
  readonly writer?: string;
  readonly client?: readonly [kind: "commit" | "read", connectionsCount: number];
  /** In HighAvailability. */
  readonly targets: readonly Target[];
};

const atLeast = (ratio: number, of: Variant = "baseline"): Target => ({ key: "rate", of, bound: ["≥", ratio] });

const LOADS = {
  commit1: { name: "commits of 1 writer", unit: "per s", client: ["commit", 1], targets: [atLeast(1)] },
  commit16: { name: "commits of 16 writers", unit: "per s", client: ["commit", 16], targets: [atLeast(2)] },
  depth1: {
    name: "writes of 4 KiB at depth 1",
    unit: "IOPS",
    writer: "disk 4096 1",
    targets: [atLeast(5), atLeast(1, "mirror"), { key: "enginesUs", of: "baseline", bound: undefined }],
  },
  depth64: {
    name: "writes of 4 KiB at depth 64",
    unit: "IOPS",
    writer: "disk 4096 64",
    targets: [atLeast(2.5), { key: "enginesUs", of: "baseline", bound: ["≤", 0.3] }],
  },
  large: { name: "writes of 1 MiB at depth 8", unit: "MiB/s", writer: `disk ${BULK}`, targets: [atLeast(1)] },
  reader: {
    name: "latency of a reader beside a bulk writer",
    unit: "ms",
    writer: `disk ${BULK}`,
    client: ["read", 1],
    targets: [],
  },
  "reader-flushes": {
    name: "latency of a reader beside a bulk writer that flushes",
    unit: "ms",
    writer: `flush ${BULK}`,
    client: ["read", 1],
    targets: [],
  },
} satisfies Record<string, Load>;

type LoadName = keyof typeof LOADS;
const LOAD_NAMES = Object.keys(LOADS) as LoadName[];

const DEFAULTS: Readonly<Record<AvailabilityMode, { variants: readonly Variant[]; loads: readonly LoadName[] }>> = {
  HighAvailability: { variants: VARIANTS, loads: LOAD_NAMES },
  FaultTolerant: { variants: ["baseline", "off", "on"], loads: ["commit1", "commit16"] },
};

const TITLES: Readonly<Record<Exclude<Variant, "baseline">, string>> = {
  unprotected: "an unprotected QEMU",
  mirror: "QEMU's mirror",
  off: "durableCommits off",
  on: "durableCommits on",
};

export type DiskOptions = Pick<DiskSetup, "nativeAio" | "standbyDirectory"> & {
  readonly variants: readonly Variant[] | undefined;
  readonly loads: readonly LoadName[] | undefined;
  readonly turnsCount: number | undefined;
};

type Flags = Readonly<Partial<Record<"variants" | "loads" | "turns" | "standby-directory" | "aio", string>>>;

/** `rate` counts writes a second, and CPU times are per write. */
type Turn = Readonly<Record<"rate" | "qemuUs" | "primaryUs" | "standbyUs" | "enginesUs", number>> & {
  readonly latenciesMs: readonly number[];
};
type Turns = Readonly<Partial<Record<Variant, readonly Turn[]>>>;

export function parseDiskOptions(flags: Flags): DiskOptions {
  const choose = <Name extends string>(flag: keyof Flags, names: readonly Name[]): Name[] | undefined =>
    flags[flag]?.split(",").map((word) =>
      present(
        names.find((name) => name === word),
        `${word} among the --${flag} ${names.join(", ")}`,
      ),
    );
  assert(/^[1-9]\d*$/.test(flags.turns ?? "1"), "--turns must be a positive whole number");
  return {
    variants: choose("variants", VARIANTS),
    loads: choose("loads", LOAD_NAMES),
    turnsCount: flags.turns === undefined ? undefined : Number(flags.turns),
    nativeAio: choose("aio", ["native", "threads"])?.[0] !== "threads",
    standbyDirectory: flags["standby-directory"],
  };
}

export function measureNativeDisk(bench: Bench, mode: AvailabilityMode, options: DiskOptions): Promise<BenchResult[]> {
  const { variants = DEFAULTS[mode].variants, loads = DEFAULTS[mode].loads } = options;
  const devices = describeDevices(options);
  return withDiskVms(bench, { ...options, variants, mode }, async (vms) => {
    bench.log(`  ${devices}`);
    await Promise.all(vms.map((vm) => prepare(bench, vm)));
    const results: BenchResult[] = [];
    for (const load of loads.map((name): Load => LOADS[name])) {
      const candidates = Object.fromEntries(vms.map((vm) => [vm.variant, () => measureTurn(vm, load, TURN_MS)]));
      await takeTurns(1, candidates); // Lets Node compile the paths of this load.
      const turns: Turns = await takeTurns(options.turnsCount ?? bench.count(TURNS_COUNT), candidates);
      bench.log(`  ${load.name}:`);
      variants.forEach((variant) => bench.log(`    ${variant.padEnd(11)} ${formatTurns(turns[variant] ?? [])}`));
      results.push(...summarize(load, mode, turns, bench.baseline));
    }
    return results.map(({ row, samples }) => ({ row: { ...row, detail: { ...row.detail, devices } }, samples }));
  });
}

const clientOf = (lab: Lab): string => join(lab.diskDirectory("c"), "native-client");

/** Allocates the disk's blocks. Node optimizes the engines' functions after some thousands of calls. */
async function prepare(bench: Bench, vm: DiskVm): Promise<void> {
  const { lab } = vm;
  const source = join(import.meta.dirname, "native-client.c");
  execFileSync("gcc", ["-std=gnu23", "-O2", "-Wall", "-Wextra", "-Werror", "-o", clientOf(lab), source]);
  lab.createTap("a", "served");
  await commandNative(lab, "serve served");
  do {
    await sleep(1100); // The bridge may also take a second to notice the tap's carrier.
  } while ((await commandNative(lab, `disk ${BULK}`)).writes < NATIVE_DISK_BYTES / 2 ** 20);
  await commandNative(lab, "disk 0 0");
  if (vm.cluster !== undefined) {
    await measureTurn(vm, LOADS.commit1, bench.durationMs(WARM_UP_SECONDS));
  }
}

async function measureTurn(vm: DiskVm, { writer, client }: Load, durationMs: number): Promise<Turn> {
  const { lab, guest, cluster } = vm;
  const sinceMs = Date.now();
  if (writer !== undefined) {
    await commandNative(lab, writer);
    await sleep(LEAD_MS);
  }
  const readCpuMs = (): number[] => [1000 * readCpuSeconds(vm.qemuPid), ...vm.enginePids.map(readThreadsMs)];
  const [before, cpuBeforeMs] = [await commandNative(lab, "count"), readCpuMs()];
  const output = await (client === undefined
    ? sleep(durationMs, "")
    : lab.execute("c", [clientOf(lab), "guest", ...client.map(String), String(durationMs)]));
  const after = await commandNative(lab, "disk 0 0");
  const writesCount = after.writes - before.writes;
  const [qemuUs = 0, primaryUs = 0, standbyUs = 0] = readCpuMs().map((ms, index) =>
    round((1000 * (ms - (cpuBeforeMs[index] ?? NaN))) / writesCount),
  );
  const [clientMs = NaN, ...latenciesMs] = output.trim().split("\n").map(Number);
  const rate = round((1000 * writesCount) / (writer === undefined ? clientMs : after.atMs - before.atMs));
  // What a VM has left in the page cache would otherwise be written during the turn of the next one.
  await sleep(50);
  await lab.execute("c", ["sync", "--data", ...pairHosts.map((host) => guest.specs[host].disks[1]?.path ?? "")]);
  const transitions = cluster?.listTransitions(NATIVE_NAME, sinceMs) ?? [];
  assert(transitions.length === 0, `${vm.variant} lost its protection during a turn: ${JSON.stringify(transitions)}`);
  return { rate, qemuUs, primaryUs, standbyUs, enginesUs: round(primaryUs + standbyUs), latenciesMs };
}

function formatTurns(turns: readonly Turn[]): string {
  const [rate, qemu, primary, standby] = (["rate", "qemuUs", "primaryUs", "standbyUs"] as const).map((key) =>
    median(turns.map((turn) => turn[key])).toFixed(0),
  );
  const { p50, p99, max, count } = quantilesOf(turns.flatMap(({ latenciesMs }) => latenciesMs));
  return [
    `${rate} writes/s (${turns.map((turn) => turn.rate.toFixed(0)).join(" ")})`,
    `µs of CPU per write: QEMU ${qemu}, primary ${primary}, standby ${standby}`,
    ...(count === 0 ? [] : [`latency ${p50} / ${p99} / ${max} ms`]),
  ].join("; ");
}

function summarize(load: Load, mode: AvailabilityMode, turns: Turns, baseline: string): BenchResult[] {
  if (load.client?.[0] === "read") {
    return VARIANTS.flatMap((variant) => summarizeLatency(`${mode}, ${load.name}`, variant, turns));
  }
  const targets = mode === "HighAvailability" ? load.targets : [atLeast(0.8, "off")];
  const compare = (variant: Variant, key: Target["key"], of: Variant): BenchResult[] => {
    const [own, other, unprotected] = [turns[variant], turns[of], turns.unprotected].map((all) =>
      all?.map((turn) => turn[key]),
    );
    if (own === undefined || other === undefined) {
      return [];
    }
    const name = `${mode}, ${load.name}${key === "rate" ? "" : ", CPU time of the engines"}: ${variant} against ${of}`;
    const bound = targets.find((target) => variant === "on" && target.key === key && target.of === of)?.bound;
    const unit = key === "rate" ? load.unit : "µs";
    const { row, samples } = compareNative(
      { name, unit, reference: of === "baseline" ? baseline : TITLES[of], bound },
      own,
      other,
    );
    return [{ row: key === "rate" && unprotected ? { ...row, unprotected: median(unprotected) } : row, samples }];
  };
  const keys = new Set(["rate" as const, ...targets.map(({ key }) => key)]);
  return [
    ...[...keys].flatMap((key) => [...compare("off", key, "baseline"), ...compare("on", key, "baseline")]),
    ...compare("on", "rate", "mirror"),
    ...compare("on", "rate", "off"),
  ];
}

function summarizeLatency(name: string, variant: Variant, turns: Turns): BenchResult[] {
  const [latenciesMs, unprotectedMs] = [turns[variant], turns.unprotected].map((all) =>
    all?.flatMap((turn) => turn.latenciesMs),
  );
  if (latenciesMs === undefined || variant === "unprotected") {
    return [];
  }
  const { p50, p99, max } = quantilesOf(latenciesMs);
  const row = { name: `${name}: ${variant}`, unit: "ms", p50, p99, max, target: "none", met: true };
  if (unprotectedMs === undefined) {
    return [{ row, samples: { latenciesMs } }];
  }
  const unprotected = quantilesOf(unprotectedMs);
  const target = `none; adds ${round(p50 - unprotected.p50)} at p50 and ${round(p99 - unprotected.p99)} at p99`;
  return [{ row: { ...row, unprotected: unprotected.p50, target }, samples: { latenciesMs, unprotectedMs } }];
}
