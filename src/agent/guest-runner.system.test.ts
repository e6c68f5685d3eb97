import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { nodeRecordPathOf, volumeSetOf } from "../replication/engine/volumes/record-reader.ts";
import { fileURLToPath } from "node:url";
import { failureWith } from "../../test/fixtures/messages.ts";
import { type ReceivedMessage, until } from "../../test/fixtures/replication/agent-host.ts";
import { buildReport } from "../../test/fixtures/replication/engine-report.ts";
import { buildAssignment, buildRecoveryOrder } from "../../test/fixtures/replication/guest-assignment.ts";
import { silentListener } from "../../test/fixtures/silent-listener.ts";
import { present } from "../lib/assert.ts";
import type { AgentMessage, EngineMessage, FoundGuest, GuestAssignment } from "../replication/core/assignment.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import type { GuestLauncher } from "./launch/guest-launcher.ts";
import { GuestRunner } from "./guest-runner.ts";
import type { GuestRunnerOptions } from "./guest-runner-options.ts";
import { readIdentity } from "../platform/linux/linux-process.ts";

const ENGINE = fileURLToPath(new URL("../../test/fixtures/replication/fake-engine.ts", import.meta.url));
let directory = "";
const runners: GuestRunner[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-runner-"));
  mkdirSync(join(directory, "web"));
});

afterEach(async () => {
  jest.useRealTimers();
  await Promise.all(runners.splice(0).map((runner) => runner.stop(1_000)));
  rmSync(directory, { recursive: true });
});

const ignore = (): void => undefined;

const findOtherSite = jest.fn<GuestRunnerOptions["findOtherSite"]>(() => Promise.resolve(undefined));

function createRunner(launcher: Partial<GuestLauncher>, assignment = buildAssignment()): GuestRunner {
  const tls = { certPath: "", keyPath: "", caPath: "" };
  return new GuestRunner(assignment, {
    settings: { node: "host-a", runDirectory: directory, stateDirectory: directory, quorum: [], tls },
    program: { path: ENGINE, cacheDirectory: join(directory, "cache"), logLevel: "silent" },
    launcher: { ownsGuests: false, kill: () => Promise.resolve(), ...launcher } as GuestLauncher,
    migration: { migratorPath: "", findSource: () => undefined },
    listener: silentListener,
    log: silentLog,
    onChanged: ignore,
    findOtherSite,
  });
}

test("no engine starts while it is unknown whether the guest runs: it would have its QEMU killed", async () => {
  let isFull = true;
  const runner = createRunner({
    adopt: () => (isFull ? Promise.reject(new Error("ENOSPC: no space left on device")) : Promise.resolve(undefined)),
  });
  const started = runner.start();
  await until("the error is reported", () => runner.readStatus().trouble?.includes("ENOSPC"));
  expect(runner.readStatus()).toMatchObject({ supervision: "starting", enginePid: null });
  isFull = false;
  await started;
  expect(runner.readStatus().enginePid).not.toBeNull();
  await runner.stop(1_000);
});

test("without an engine, the status shows whether this node has a record of the replica", () => {
  const runner = createRunner({});
  expect(runner.readStatus().hasReplicaRecord).toBe(false);
  const path = nodeRecordPathOf(
    { guest: "web", node: "host-a", stateDirectory: directory },
    volumeSetOf(buildAssignment()),
  );
  mkdirSync(dirname(path));
  writeFileSync(path, "");
  expect(runner.readStatus().hasReplicaRecord).toBe(true);
});

const pathOf = (file: string): string => join(directory, "web", file);

/** A runner whose guest has no QEMU. */
async function startRunner(launcher: Partial<GuestLauncher> = {}, assignment?: GuestAssignment): Promise<GuestRunner> {
  const runner = createRunner({ adopt: () => Promise.resolve(undefined), ...launcher }, assignment);
  runners.push(runner);
  await runner.start();
  return runner;
}

async function sendFromEngine(message: EngineMessage): Promise<void> {
  writeFileSync(pathOf("said"), JSON.stringify(message));
  renameSync(pathOf("said"), pathOf("fake-say.json"));
  await until("the engine has sent the message", () => !existsSync(pathOf("fake-say.json")) || undefined);
}

function listReceived(tag: AgentMessage["tag"]): readonly AgentMessage[] {
  const path = pathOf("fake-engine.jsonl");
  const lines = existsSync(path) ? readFileSync(path, "utf8").split("\n").slice(0, -1) : [];
  return lines.map((line) => (JSON.parse(line) as ReceivedMessage).message).filter((message) => message.tag === tag);
}

/** A QEMU monitor that reports this run state. */
async function serveRunState(status: string): Promise<Server> {
  const monitor = createServer((socket) => {
    socket.on("error", ignore).write(`${JSON.stringify({ QMP: { version: {}, capabilities: [] } })}\n`);
    createInterface({ input: socket }).on("line", (line) => {
      const { id } = JSON.parse(line) as { id?: unknown };
      socket.write(`${JSON.stringify({ id, return: { status, running: status === "running" } })}\n`);
    });
  }).listen(pathOf("qmp"));
  await once(monitor, "listening");
  return monitor;
}

const disks = [{ id: "disk0", path: "/new" }];
const SHUT_DOWN = { tag: "exiting", reason: "ended", message: "the VM was shut down from inside" } as const;

test("an engine without a QEMU is replaced by one that knows the disks that are assigned now", async () => {
  const runner = await startRunner();
  await until("an engine runs", () => listReceived("configure")[0]);
  runner.awaitNextStart(buildAssignment({ disks }));
  expect(await until("another one runs", () => listReceived("configure")[1])).toMatchObject({ config: { disks } });
});

test("a killed engine is replaced after 50 ms, without waiting for the agent's periodic check", async () => {
  const runner = await startRunner();
  await until("an engine runs", () => listReceived("configure")[0]);
  jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate", "performance", "hrtime"] });
  process.kill(present(runner.readStatus().enginePid, "the engine's pid"), "SIGKILL");
  await until("the exit is noticed", () => runner.readStatus().supervision === "waiting" || undefined);
  await jest.advanceTimersByTimeAsync(50);
  await until("another engine runs", () => listReceived("configure")[1]);
  expect(runner.readStatus().engineRestartsCount).toBe(1);
});

test("an engine that takes over stays, and its QEMU gets the disks that this engine knows", async () => {
  const start = jest.fn<GuestLauncher["start"]>().mockRejectedValue(new Error("no QEMU in this test"));
  const runner = await startRunner({ start });
  await sendFromEngine({ tag: "report", report: buildReport({ role: "standby", state: "activating" }) });
  await until("it has reported", () => runner.readStatus().report);
  runner.awaitNextStart(buildAssignment({ disks }));
  await sendFromEngine({ tag: "guestWanted", as: "primary", fresh: true });
  expect((await until("a QEMU is started", () => start.mock.calls[0]))[0].disks).toEqual([]);
  expect(listReceived("configure")).toHaveLength(1);
});

test("a guest that switches itself off while the agent stops stays off under the next agent", async () => {
  writeFileSync(pathOf("fake-engine.json"), JSON.stringify({ ignoresStop: true }));
  const stopped = (await startRunner()).stop(50_000);
  await sendFromEngine(SHUT_DOWN);
  await stopped;
  expect((await startRunner()).readStatus()).toMatchObject({ supervision: "ended", enginePid: null });
});

test("a shut-down side rejoins a peer that owns the guest and runs it again, under the next agent too", async () => {
  const first = await startRunner();
  await sendFromEngine({ tag: "report", report: buildReport({ term: 3 }) });
  await sendFromEngine(SHUT_DOWN);
  await until("it is shut down", () => first.readStatus().supervision === "ended" || undefined);
  const runner = await startRunner();
  const reportedAt = new Date(Date.now() + 60_000).toISOString();
  const peer = { node: "host-b", role: "primary", state: "alone", primaryNode: "host-b", reportedAt } as const;
  runner.rejoin({ ...peer, term: 2 });
  expect(runner.readStatus().supervision).toBe("ended");
  runner.rejoin({ ...peer, term: 3 });
  expect(runner.readStatus().supervision).toBe("running");
});

test.each([
  { when: "is freed after a while", recovery: undefined, sent: [{ by: null }] },
  { when: "is not freed if its recovery comes a moment later", recovery: buildRecoveryOrder({}), sent: [] },
])("a guest that was paused for another site and has no recovery at the start $when", async ({ recovery, sent }) => {
  writeFileSync(pathOf("superseded.json"), JSON.stringify({ by: "ada", reason: "fire" }));
  jest.useFakeTimers({ doNotFake: ["nextTick", "setImmediate", "performance", "hrtime"] });
  const runner = await startRunner();
  jest.advanceTimersByTime(20_000);
  runner.reconfigure(buildAssignment({ recovery }));
  jest.advanceTimersByTime(20_000);
  jest.useRealTimers();
  runner.setHealth("down");
  await until("the engine has received all messages", () => listReceived("health")[0]);
  expect(listReceived("superseded")).toMatchObject(sent);
});

test.each([
  { role: "standby", state: "holding", signal: "SIGKILL" },
  { role: "standby", state: "activating", signal: "SIGTERM" },
  { role: "primary", state: "alone", signal: "SIGTERM" },
] as const)(
  "only an idle standby's QEMU is killed when its pod is withdrawn: $state",
  async ({ signal, ...report }) => {
    const qemu = spawn("sleep", ["60"]);
    const exited = once(qemu, "exit");
    const found = { ...readIdentity(qemu.pid ?? 0), startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
    const runner = await startRunner({ adopt: (assignment) => Promise.resolve({ ...assignment, found }) });
    await sendFromEngine({ tag: "report", report: buildReport(report) });
    await until("it has reported", () => runner.readStatus().report?.state === report.state || undefined);
    runner.reconfigure(buildAssignment({ launcherPods: [] }));
    await until("the engine has the assignment", () => listReceived("retuned")[0]);
    qemu.kill("SIGTERM");
    expect(await exited).toEqual([null, signal]);
  },
);

const inPod = (name: string): GuestAssignment =>
  buildAssignment({ qemu: { tag: "pod", namespace: "shop", instance: name }, launcherPods: [name] });

test.each([
  { isRetired: true, instance: "successor", signal: "SIGKILL" },
  { isRetired: true, instance: "first", signal: "SIGTERM" },
  { isRetired: undefined, instance: "successor", signal: "SIGTERM" },
] as const)(
  "a standby's QEMU gives way to another instance only if it is retired: $isRetired, $instance",
  async ({ isRetired, instance, signal }) => {
    const qemu = spawn("sleep", ["60"]);
    const exited = once(qemu, "exit");
    const found = { ...readIdentity(qemu.pid ?? 0), startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
    const adopt: GuestLauncher["adopt"] = (assignment) => Promise.resolve({ ...assignment, found });
    const runner = await startRunner({ adopt }, inPod("first"));
    const report = buildReport({ role: "standby", state: "waiting", ...(isRetired && { isRetired }) });
    await sendFromEngine({ tag: "report", report });
    await until("it has reported", () => runner.readStatus().report?.state === "waiting" || undefined);
    runner.awaitNextStart(inPod(instance));
    await until("the engine has the assignment", () => listReceived("retuned")[0]);
    qemu.kill("SIGTERM");
    expect(await exited).toEqual([null, signal]);
  },
);

test.each([
  { instance: "successor", enginesCount: 2, startsCount: 0 },
  { instance: "first", enginesCount: 1, startsCount: 1 },
])("an engine gets a new QEMU only in the instance whose volumes it knows: $instance", async (row) => {
  const found = { startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
  const launch = (assignment: GuestAssignment) => Promise.resolve({ ...assignment, found });
  const start = jest.fn(launch);
  const runner = await startRunner({ adopt: launch, start }, inPod("first"));
  runner.awaitNextStart(inPod(row.instance));
  await sendFromEngine({ tag: "guestWanted", as: "standby", fresh: true });
  await until("the agent has responded", () => listReceived("guestFound")[0] ?? listReceived("configure")[1]);
  expect(start).toHaveBeenCalledTimes(row.startsCount);
  expect(listReceived("configure")).toHaveLength(row.enginesCount);
  expect(listReceived("configure").at(-1)).toMatchObject({ config: { qemu: { instance: row.instance } } });
});

test("an engine gets no pod of an instance that was assigned during the check of other sites", async () => {
  const found = { startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
  const searched: unknown[] = [];
  const start: GuestLauncher["start"] = async (assignment, _, wait) => {
    searched.push(wait.readLauncherPods?.());
    return Promise.resolve({ ...assignment, found });
  };
  const check = Promise.withResolvers<undefined>();
  findOtherSite.mockClear().mockReturnValueOnce(check.promise);
  const adopt: GuestLauncher["adopt"] = (assignment) => Promise.resolve({ ...assignment, found });
  const runner = await startRunner({ adopt, start }, inPod("first"));
  await sendFromEngine({ tag: "guestWanted", as: "primary", fresh: true });
  await until("the check has begun", () => findOtherSite.mock.calls[0]);
  runner.awaitNextStart(inPod("successor"));
  check.resolve(undefined);
  await until("the agent has responded", () => listReceived("guestFound")[0] ?? listReceived("configure")[1]);
  expect(searched).toEqual([]);
  expect(listReceived("configure")[1]).toMatchObject({ config: { qemu: { instance: "successor" } } });
});

test("an engine that waits for a pod gets none of the next instance, whatever it has reported last", async () => {
  const start = jest.fn<GuestLauncher["start"]>(async (_, __, { signal }) => {
    await once(signal, "abort");
    throw new Error("cancelled");
  });
  const runner = await startRunner({ start }, inPod("first"));
  await sendFromEngine({ tag: "report", report: buildReport({ role: "standby", state: "activating" }) });
  await sendFromEngine({ tag: "guestWanted", as: "primary", fresh: true });
  const [, , wait] = await until("it waits for a pod", () => start.mock.calls[0]);
  expect(wait.readLauncherPods?.()).toEqual(["first"]);
  runner.awaitNextStart(inPod("successor"));
  expect(() => wait.readLauncherPods?.()).toThrow(failureWith("WrongOrigin", "web"));
  expect(await until("another engine runs", () => listReceived("configure")[1])).toMatchObject({
    config: { qemu: { instance: "successor" } },
  });
});

test.each([
  { startedAs: "primary", launcherPods: ["successor"] },
  { startedAs: "standby", launcherPods: ["successor"] },
  { startedAs: "standby", launcherPods: [] },
] as const)(
  "a new agent leaves the running VM in an earlier instance: started as $startedAs, pods $launcherPods",
  async ({ startedAs, launcherPods }) => {
    const monitor = await serveRunState("running");
    const qemu = spawn("sleep", ["60"]);
    const exited = once(qemu, "exit");
    const found = { ...readIdentity(qemu.pid ?? 0), startedAs, qmpPath: pathOf("qmp") } as FoundGuest;
    const kill = jest.fn<GuestLauncher["kill"]>().mockResolvedValue();
    const adopt: GuestLauncher["adopt"] = () => Promise.resolve({ ...inPod("first"), found });
    const runner = await startRunner({ adopt, kill }, { ...inPod("successor"), launcherPods });
    await sendFromEngine({ tag: "report", report: buildReport({ role: "primary", state: "alone", isRetired: true }) });
    await until("it has reported", () => runner.readStatus().report);
    runner.awaitNextStart({ ...inPod("third"), launcherPods });
    runner.restartEngine({ ...inPod("third"), launcherPods, peerNode: "host-c" });
    expect(await until("another engine runs", () => listReceived("configure")[1])).toMatchObject({
      config: { qemu: { instance: "first" } },
      found: { pid: qemu.pid },
    });
    monitor.close();
    qemu.kill("SIGTERM");
    expect([await exited, kill.mock.calls]).toEqual([[null, "SIGTERM"], []]);
  },
);

test("a standby's QEMU is killed if its pod was withdrawn before its engine has reported", async () => {
  const qemu = spawn("sleep", ["60"]);
  const exited = once(qemu, "exit");
  const found = { ...readIdentity(qemu.pid ?? 0), startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
  const adopt: GuestLauncher["adopt"] = (assignment) => Promise.resolve({ ...assignment, found });
  const runner = await startRunner({ adopt }, buildAssignment({ launcherPods: [] }));
  await sendFromEngine({ tag: "report", report: buildReport({ role: "standby", state: "waiting" }) });
  await until("it has reported", () => runner.readStatus().report?.state === "waiting" || undefined);
  qemu.kill("SIGTERM");
  expect(await exited).toEqual([null, "SIGKILL"]);
});

test("a retired standby's QEMU on a plain host outlives a change of its disks", async () => {
  const qemu = spawn("sleep", ["60"]);
  const exited = once(qemu, "exit");
  const found = { ...readIdentity(qemu.pid ?? 0), startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
  const runner = await startRunner({ adopt: (assignment) => Promise.resolve({ ...assignment, found }) });
  await sendFromEngine({ tag: "report", report: buildReport({ role: "standby", state: "waiting", isRetired: true }) });
  await until("it has reported", () => runner.readStatus().report?.isRetired);
  runner.awaitNextStart(buildAssignment({ disks }));
  await until("the engine has the assignment", () => listReceived("retuned")[0]);
  qemu.kill("SIGTERM");
  expect(await exited).toEqual([null, "SIGTERM"]);
});

test.each([
  { launcherPods: [], killsCount: 1 },
  { launcherPods: ["pod"], killsCount: 0 },
])("a new agent gives its engine a waiting QEMU only if it has a pod: $launcherPods", async (row) => {
  const monitor = await serveRunState("inmigrate");
  const found = { startedAs: "standby", qmpPath: pathOf("qmp") } as FoundGuest;
  const kill = jest.fn<GuestLauncher["kill"]>().mockResolvedValue();
  const adopt: GuestLauncher["adopt"] = (assignment) => Promise.resolve({ ...assignment, found });
  await startRunner({ adopt, kill }, buildAssignment({ launcherPods: row.launcherPods }));
  monitor.close();
  expect(kill).toHaveBeenCalledTimes(row.killsCount);
});

const powered = (state: "Running" | "Off", cycle: number): GuestAssignment =>
  buildAssignment({ power: { state, cycle } });

test("a stopped VM gets no engine on a node that has rebooted, until its next cycle", async () => {
  const runner = await startRunner({}, powered("Off", 4));
  runner.startEnded();
  expect(runner.readStatus()).toMatchObject({ supervision: "ended", enginePid: null });
  runner.reconfigure(powered("Running", 5));
  expect(runner.readStatus().supervision).toBe("running");
});

test("an engine that dies during a power-off is not replaced, and its last term is reported", async () => {
  const kill = jest.fn<GuestLauncher["kill"]>().mockResolvedValue();
  const runner = await startRunner({ kill });
  const endedIn = { term: 3, primaryNode: "host-a" };
  await sendFromEngine({ tag: "report", report: buildReport(endedIn) });
  await until("it has reported", () => runner.readStatus().report?.term === 3 || undefined);
  runner.reconfigure(powered("Off", 0));
  await until("the engine has the request", () => listReceived("power")[0]);
  process.kill(present(runner.readStatus().enginePid, "the engine's pid"), "SIGKILL");
  await until("its QEMU is killed", () => kill.mock.calls[0]);
  expect(runner.readStatus()).toMatchObject({ supervision: "ended", endedIn });
});

test.each([
  { cycle: 4, supervision: "ended" },
  { cycle: 5, supervision: "running" },
])(
  "a VM that ended in cycle 4 is $supervision under an agent that starts in cycle $cycle",
  async ({ cycle, supervision }) => {
    await startRunner({}, powered("Off", 4));
    expect((await startRunner({}, powered("Running", cycle))).readStatus().supervision).toBe(supervision);
  },
);

// After an upgrade of the package in place, a running agent starts engines of another release.
test("the uplinks' health is sent in a form that an engine of 0.5.0 reads too", async () => {
  const runner = await startRunner();
  (["degraded", "down", "up"] as const).forEach((uplinks) => runner.setHealth(uplinks));
  await until("the engine has received all messages", () => listReceived("health")[2]);
  expect(listReceived("health")).toMatchObject([
    { isImpaired: true, isCutOff: false },
    { isImpaired: true, isCutOff: true },
    { isImpaired: false, isCutOff: false },
  ]);
});

test("each engine learns where to read the uplinks, also while they work", async () => {
  const runner = await startRunner();
  const sources = { configured: [], derived: [[["br0", "eno1"]]] };
  runner.setHealth("up", sources);
  await sendFromEngine({ tag: "report", report: buildReport({ role: "primary", state: "protected" }) });
  await until("it has reported", () => runner.readStatus().report);
  runner.restartEngine(buildAssignment({ peerNode: "host-c" }));
  await until("another engine runs", () => listReceived("health")[1]);
  expect(listReceived("health")).toMatchObject([{ sources }, { sources }]);
});

test("a primary's engine is replaced in order, and the next one knows that the node is cut off", async () => {
  const runner = await startRunner();
  runner.setHealth("down");
  await sendFromEngine({ tag: "report", report: buildReport({ role: "primary", state: "protected" }) });
  await until("it has reported", () => runner.readStatus().report);
  runner.restartEngine(buildAssignment({ peerNode: "host-c" }));
  expect(await until("another engine runs", () => listReceived("health")[1])).toMatchObject({ isCutOff: true });
  expect(listReceived("keepGuest")).toHaveLength(1);
  expect(existsSync(pathOf("released.json"))).toBe(false);
});
