/** Stats of a fake node, whose /proc, /sys and cgroups are plain files. */
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { parsePrometheusText } from "../../../test/fixtures/monitoring/prometheus-text.ts";
import { type NodeStats, parseNodeStats, type SideStats } from "../api/node-stats.ts";
import { present } from "../../lib/assert.ts";
import type { EngineReport } from "../../replication/core/assignment.ts";
import type { EngineTotals } from "../../replication/core/engine-totals.ts";
import { readIdentity, readLink } from "../../platform/linux/linux-process.ts";
import { LayerStats, type LayerStatsOptions, type MeasuredGuest } from "./layer-stats.ts";

const qemu = { pid: 100, startTime: "777", vcpuThreads: [101, 102] };
const links = ["direct", "spare"].map((name) => ({ name, localHost: `${name}-a`, peerHost: `${name}-b` }));

let root: string;
let layers: LayerStats | undefined;
const guests = new Map<string, MeasuredGuest>();

function write(files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), `${text}\n`);
  }
}

const mount = (visible: string, path: string, type: string): string =>
  `36 27 0:32 ${visible} ${join(root, path)} rw,relatime shared:9 - ${type}`;
const pressure = (totalUs: number): string =>
  `some avg10=1.00 avg60=12.50 avg300=3.00 total=${totalUs}\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=1`;

function assign(guest: string, totals: Partial<EngineTotals> = {}, report: Partial<EngineReport> = {}): void {
  guests.set(guest, {
    assignment: { peerNode: "host-b", links },
    engineView: {
      pid: 200,
      report: buildReport(report),
      totals: { instance: "first", freshForMs: 0, qemu, ...totals },
    },
    refreshTotals: () => Promise.resolve(),
  });
}

function open(paths: Partial<LayerStatsOptions> = { proc: join(root, "proc"), sys: join(root, "sys") }): LayerStats {
  const readRttMs: LayerStatsOptions["readRttMs"] = (_, { name }) => (name === "direct" ? 0.4 : undefined);
  layers ??= new LayerStats({ node: "host-a", guests, readRttMs, ...paths });
  return layers;
}

/** Reads the stats in the form that the operator receives. */
const read = async (...names: readonly string[]): Promise<NodeStats> =>
  parseNodeStats(JSON.parse(JSON.stringify(await open().read(names))), "the stats");
const readWeb = async (): Promise<SideStats> => present((await read("web")).guests[0], "the guest");

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), "twinrun-figures-"));
  write({
    "proc/100/stat": "100 (qemu) R (1) S 1 100 100 0 -1 0 5000 0 42 0 0 0 0 0 20 0 4 0 777 0 0",
    "proc/100/task/100/schedstat": "5000000 6000000 9",
    "proc/100/task/101/schedstat": "1000000000 250000000 9",
    "proc/100/task/102/schedstat": "2000000000 500000 9",
    "proc/200/task/200/schedstat": "7000000 8000000 9",
    "proc/pressure/cpu": pressure(3_000),
    "proc/pressure/io": pressure(2_000),
    "proc/pressure/memory": pressure(1_000),
    "sys/devices/system/cpu/online": "0-3,6,8-9",
  });
  assign("web");
});

afterEach(() => {
  layers?.close();
  layers = undefined;
  guests.clear();
  rmSync(root, { recursive: true });
});

test("a response combines kernel, engine and heartbeat stats for the requested guests", async () => {
  const reported = {
    disks: [{ id: "disk0", count: 4, ms: 8 }],
    hold: { count: 2, ms: 9 },
    packetsCount: 11,
    checkpoints: { count: 3, dirtyPagesCount: 30, sentBytes: 999, phases: { pause: { count: 3, ms: 12 } } },
  };
  const carrying = [{ name: "direct", alive: true, rttMs: 9, carriesData: true }];
  assign("web", { ...reported, balloon: { availableBytes: 4096 } }, { links: carrying });
  assign("db");
  assign("mail", {}, { role: "standby", state: "holding" });
  expect(await read("web", "absent", "web")).toEqual({
    node: "host-a",
    atMs: expect.any(Number),
    coresCount: 7,
    pressure: { cpuMs: 3, ioMs: 2, memoryMs: 1 },
    runningCount: 2,
    resyncs: { count: 0, sentBytes: 0 },
    guests: [
      {
        guest: "web",
        instance: "first",
        role: "primary",
        state: "protected",
        vcpus: { count: 2, runMs: 3_000, waitMs: 250.5 },
        mainLoop: { runMs: 5, waitMs: 6 },
        engine: { runMs: 7, waitMs: 8 },
        ...reported,
        links: [
          { name: "direct", carriesData: true, rttMs: 0.4 },
          { name: "spare", carriesData: false },
        ],
        memory: { majorFaultsCount: 42, availableBytes: 4096 },
      },
    ],
  });
});

test("virtual CPUs that share a thread count once", async () => {
  assign("web", { qemu: { ...qemu, vcpuThreads: [101, 101, 101] } });
  expect((await readWeb()).vcpus).toEqual({ count: 1, runMs: 1_000, waitMs: 250 });
});

test("what cannot be read is absent, and never zero", async () => {
  rmSync(join(root, "proc/pressure"), { recursive: true });
  rmSync(join(root, "proc/100/task/102"), { recursive: true });
  write({ "proc/200/task/200/schedstat": "0 0 0" });
  const stats = await read("web");
  const { vcpus, engine, limit, mainLoop } = present(stats.guests[0], "the guest");
  expect({ pressure: stats.pressure, vcpus, engine, limit, mainLoop }).toEqual({ mainLoop: { runMs: 5, waitMs: 6 } });
});

test("nothing is reported for a process that reuses the PID of the guest's QEMU", async () => {
  assign("web", { qemu: { ...qemu, startTime: "776" } });
  const { vcpus, mainLoop, memory, engine } = await readWeb();
  expect({ vcpus, mainLoop, memory, engine }).toEqual({ engine: { runMs: 7, waitMs: 8 } });
});

test("a response has fresh totals from a responsive engine, and the last ones from an unresponsive engine", async () => {
  const query = (guest: string, refreshTotals: () => Promise<void>): void => {
    guests.set(guest, { ...present(guests.get(guest), guest), refreshTotals });
  };
  query("web", async () => {
    await new Promise(setImmediate);
    assign("web", { packetsCount: 2 });
  });
  assign("db", { packetsCount: 1 });
  query("db", () => new Promise(() => undefined));
  expect((await read("web", "db")).guests).toMatchObject([{ packetsCount: 2 }, { packetsCount: 1 }]);
});

test("resyncs count only the bytes of full copies, across all engines and their exits", async () => {
  const report = (guest: string, state: string, sentBytes: number): void => {
    open().reported(guest, buildReport({ state, checkpoint: { ...buildReport().checkpoint, sentBytes } }));
  };
  report("web", "syncing", 1_000);
  report("web", "syncing", 1_300);
  report("db", "receiving", 0);
  expect((await read()).resyncs).toEqual({ count: 2, sentBytes: 300 });
  report("web", "declaring", 1_500);
  report("web", "protected", 9_000);
  open().engineEnded("db");
  expect((await read()).resyncs).toEqual({ count: 0, sentBytes: 500 });
});

describe("the limit", () => {
  const version2 = "cgroup2 cgroup2 rw";
  const throttled = (us: number): string => `usage_usec 9\nnr_throttled 3\nthrottled_usec ${us}`;

  test("is the tightest of all groups above QEMU, and follows changes and moves", async () => {
    write({
      "proc/self/mountinfo": mount("/", "cg", version2),
      "proc/100/cgroup": "0::/pods/web/compute",
      "cg/pods/web/compute/cgroup.threads": "100\n101",
      "cg/pods/web/compute/cpu.max": "max 100000",
      "cg/pods/web/cpu.max": "max 100000",
      "cg/pods/web/cpu.stat": throttled(5_000),
      "cg/pods/cpu.max": "max 100000",
    });
    expect((await readWeb()).limit).toEqual({ throttledMs: 0 });
    write({ "cg/pods/web/cpu.max": "25000 50000", "cg/pods/cpu.max": "400000 100000" });
    write({ "cg/pods/web/cpu.stat": throttled(12_000) });
    expect((await readWeb()).limit).toEqual({ throttledMs: 7, cores: 0.5 });
    write({ "cg/pods/web/cpu.max": "max 50000", "cg/pods/web/cpu.stat": throttled(13_000) });
    expect((await readWeb()).limit).toEqual({ throttledMs: 8, cores: 4 });
    write({ "proc/100/cgroup": "0::/other", "cg/other/cgroup.threads": "100", "cg/other/cpu.max": "200000 100000" });
    write({ "cg/other/cpu.stat": throttled(900_000) });
    expect((await readWeb()).limit).toEqual({ throttledMs: 8, cores: 2 });
  });

  test("is found in version 1, past a mount that shows only the agent's own group", async () => {
    write({
      "proc/self/mountinfo": [
        mount("/pods/agent", "own", "cgroup cgroup rw,cpu,cpuacct"),
        mount("/", "cpuset", "cgroup cgroup rw,cpuset"),
        mount("/", "cpu", "cgroup cgroup rw,cpu,cpuacct"),
      ].join("\n"),
      "proc/100/cgroup": "4:cpuset:/\n3:cpu,cpuacct:/pods/web\n0::/",
      "cpu/cpu.cfs_quota_us": "-1",
      "cpu/pods/web/tasks": "100",
      "cpu/pods/web/cpu.cfs_quota_us": "150000",
      "cpu/pods/web/cpu.cfs_period_us": "100000",
      "cpu/pods/web/cpu.stat": "nr_throttled 0\nthrottled_time 0",
    });
    await readWeb();
    write({ "cpu/pods/web/cpu.stat": "nr_throttled 1\nthrottled_time 3000000" });
    expect((await readWeb()).limit).toEqual({ throttledMs: 3, cores: 1.5 });
  });

  test("is found from within a cgroup namespace, where the kernel does not name the groups above", async () => {
    write({
      "proc/self/mountinfo": [mount("/", "own", version2), mount("/../../..", "host", version2)].join("\n"),
      "proc/100/cgroup": "0::/../../web/compute",
      "host/others/web/compute/cgroup.threads": "1000",
      "host/others/web/cpu.max": "300000 100000",
      "host/pods/web/compute/cgroup.threads": "100",
      "host/pods/web/cpu.max": "200000 100000",
    });
    expect((await readWeb()).limit).toEqual({ throttledMs: 0, cores: 2 });
  });
});

test("Prometheus counters continue across engine restarts, count nothing twice, and are removed with their guest", () => {
  const scrape = (name: string): readonly unknown[] =>
    (parsePrometheusText(open().formatMetrics()).get(name)?.samples ?? []).map(({ labels, value }) => [labels, value]);
  const requests = (instance: string, count: number): readonly unknown[] => {
    assign("web", { instance, disks: [{ id: "disk0", count, ms: 500 * count }] });
    return scrape("twinrun_guest_disk_requests_total");
  };
  const disk = { guest: "web", disk: "disk0" };
  const counted = [requests("first", 10), requests("first", 14), requests("next", 15), requests("next", 17)];
  expect(counted).toEqual([0, 4, 4, 6].map((count) => [[disk, count]]));
  expect(scrape("twinrun_guest_disk_seconds_total")).toEqual([[disk, 3]]);
  write({ "proc/100/task/101/schedstat": "3000000000 1250000000 9" });
  expect(scrape("twinrun_guest_vcpu_seconds_total")).toEqual([
    [{ guest: "web", state: "running" }, 2],
    [{ guest: "web", state: "waiting" }, expect.closeTo(1)],
  ]);
  expect(scrape("twinrun_node_pressure_ratio")).toEqual(
    ["cpu", "io", "memory"].map((resource) => [{ resource }, 0.125]),
  );
  guests.clear();
  open().guestRemoved("web");
  expect(open().formatMetrics()).not.toContain('guest="web"');
});

test("the files of the real kernel are parsed, and closed when the engine exits", async () => {
  const self = present(readIdentity(process.pid), "this process");
  const engineView = {
    pid: self.pid,
    report: buildReport(),
    totals: { instance: "real", freshForMs: 0, qemu: { ...self, vcpuThreads: [self.pid] } },
  };
  guests.set("web", { ...present(guests.get("web"), "the guest"), engineView });
  const countOpen = (): number =>
    readdirSync("/proc/self/fd").filter((fd) => readLink(`/proc/self/fd/${fd}`)?.endsWith("/schedstat") === true)
      .length;
  open({});
  const before = await readWeb();
  expect(before).toMatchObject({ limit: { throttledMs: 0 }, memory: { majorFaultsCount: expect.any(Number) } });
  await new Promise((resolve) => setTimeout(resolve, 1)); // The kernel adds up a thread's time when the thread sleeps.
  expect((await readWeb()).vcpus?.runMs).toBeGreaterThan(before.vcpus?.runMs ?? Infinity);
  expect(countOpen()).toBe(3);
  open().engineEnded("web");
  expect(countOpen()).toBe(0);
});
