/** Process lifecycle tests: the real agent with real QEMU processes and a fake engine. */
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, statSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, describe, expect, test } from "@jest/globals";
import { type Names, textWith, varying } from "../../test/fixtures/messages.ts";
import {
  AgentHost,
  type HttpResponse,
  issueShared,
  type NodeStatus,
  until,
} from "../../test/fixtures/replication/agent-host.ts";
import { buildReport } from "../../test/fixtures/replication/engine-report.ts";
import { buildAssignment } from "../../test/fixtures/replication/guest-assignment.ts";
import { parsePrometheusText } from "../../test/fixtures/monitoring/prometheus-text.ts";
import { parseNodeStats } from "../monitoring/api/node-stats.ts";
import type { FaultRecord } from "../cluster/core/faults/fault-log.ts";
import type { FoundGuest } from "../replication/core/assignment.ts";
import type { GuestStatus } from "./guest-status.ts";
import { readIdentity } from "../platform/linux/linux-process.ts";
import { listDescriptors } from "../platform/linux/pod-descriptors.ts";
import { SHIM_LINK, WORD } from "../platform/memory/shim-layout.ts";

const shimPath = new URL("../../build/twinrun-shim.so", import.meta.url).pathname;

const webQemu = {
  tag: "local",
  binary: "qemu-system-x86_64",
  args: ["-machine", "none", "-nodefaults", "-display", "none", "-name", "twinrun-agent-test"],
} as const;
const web = buildAssignment({ qemu: webQemu });

/** Others may run these tests on the same machine at the same time. */
const metricsPort = 20_000 + (process.pid % 5_000);
const heartbeatPort = metricsPort + 5_000;

const hosts: AgentHost[] = [];
async function openHost(node?: string): Promise<AgentHost> {
  const host = await AgentHost.open(node);
  hosts.push(host);
  return host;
}
afterEach(async () => {
  await Promise.all(hosts.splice(0).map((host) => host.close()));
});

type Running = { readonly enginePid: number; readonly qemu: FoundGuest; readonly status: GuestStatus };

/** The guest with an engine and a QEMU, both alive and neither of them the given one. */
function untilRunning(host: AgentHost, not: { enginePid?: number; qemuPid?: number } = {}): Promise<Running> {
  return until("engine and QEMU run", async () => {
    const status = await host.guest("web");
    const { enginePid, qemu } = status ?? {};
    if (status === undefined || enginePid === undefined || enginePid === null || qemu === undefined || qemu === null) {
      return undefined;
    }
    const isNew = enginePid !== not.enginePid && qemu.pid !== not.qemuPid;
    return isNew && readIdentity(qemu.pid) !== undefined ? { enginePid, qemu, status } : undefined;
  });
}

function untilReceived(host: AgentHost, tag: string, enginePid?: number): Promise<object> {
  return until(`the engine receives ${tag}`, () =>
    host
      .listReceived("web")
      .find((received) => received.message.tag === tag && (enginePid ?? received.enginePid) === received.enginePid),
  );
}

const gone = (pid: number): Promise<true> =>
  until(`process ${pid} is gone`, () => (readIdentity(pid) === undefined ? true : undefined));

describe("a guest that is assigned", () => {
  test("gets an engine, and the QEMU that the engine requests", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "standby" });
    await host.start();
    const { enginePid, qemu } = await untilRunning(host);
    const args = readFileSync(`/proc/${qemu.pid}/cmdline`, "utf8").split("\0");
    expect(args.slice(-8).join(" ").trim()).toBe(
      `-S -incoming defer -global migration.send-configuration=off -qmp unix:${host.runDirectory}/web/qmp.sock,server=on,wait=off`,
    );
    expect(await untilReceived(host, "guestFound")).toMatchObject({
      enginePid,
      message: { pid: qemu.pid, started: true, startedAs: "standby", qmpPath: join(host.runDirectory, "web/qmp.sock") },
    });
    expect(await untilReceived(host, "configure")).toMatchObject({
      message: { config: { node: "host-a" }, found: null },
    });
    // Its own session: no signal to the agent's group reaches it.
    expect(readFileSync(`/proc/${qemu.pid}/stat`, "utf8").split(") ")[1]?.split(" ")[3]).toBe(String(qemu.pid));
  });

  test("keeps its QEMU when the engine is killed, and gets a new engine that knows it", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const before = await untilRunning(host);
    process.kill(before.enginePid, "SIGKILL");
    const after = await untilRunning(host, { enginePid: before.enginePid });
    expect(after.qemu).toEqual(before.qemu);
    expect(after.status.engineRestartsCount).toBe(1);
    expect(await untilReceived(host, "configure", after.enginePid)).toMatchObject({ message: { found: before.qemu } });
    expect(await untilReceived(host, "guestFound", after.enginePid)).toMatchObject({
      message: { started: false, pid: before.qemu.pid },
    });
  });

  test("notifies its engine when QEMU dies", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const { qemu } = await untilRunning(host);
    process.kill(qemu.pid, "SIGKILL");
    expect(await untilReceived(host, "guestDied")).toMatchObject({ message: { pid: qemu.pid } });
    expect((await host.guest("web"))?.qemu).toBeNull();
  });

  test("has its QEMU killed and replaced on the engine's demand", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const first = await untilRunning(host);
    await host.sendFromEngine("web", { tag: "guestWanted", as: "standby", fresh: true });
    const second = await untilRunning(host, { qemuPid: first.qemu.pid });
    expect(readIdentity(first.qemu.pid)).toBeUndefined();
    expect(second.qemu.startedAs).toBe("standby");
    await host.sendFromEngine("web", { tag: "killGuest" });
    await gone(second.qemu.pid);
    expect(await untilReceived(host, "guestDied")).toMatchObject({ message: { pid: second.qemu.pid } });
    expect(host.listQemus()).toEqual([]);
  });

  test("loses its QEMU when the engine is fenced, and gets a new engine", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const before = await untilRunning(host);
    host.script("web", { wants: "standby" });
    await host.sendFromEngine("web", { tag: "exiting", reason: "fenced", message: "an older term" });
    const after = await untilRunning(host, { enginePid: before.enginePid, qemuPid: before.qemu.pid });
    expect(readIdentity(before.qemu.pid)).toBeUndefined();
    expect(after.qemu.startedAs).toBe("standby");
    expect(await untilReceived(host, "configure", after.enginePid)).toMatchObject({ message: { found: null } });
  });

  test("stays stopped after it shut itself down, even across an agent restart, until it is started", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const before = await untilRunning(host);
    expect((await host.request("POST", "/guests/web/start"))?.code).toBe(409);
    expect((await host.request("POST", "/guests/web/start-here"))?.code).toBe(409);
    expect((await host.request("POST", "/guests/web/release-volumes"))?.code).toBe(409);
    expect((await host.request("POST", "/guests/web/force-owner"))?.code).toBe(400);
    expect((await host.request("POST", "/guests/web/force-owner?reason=quorum+lost"))?.code).toBe(202);
    expect(await untilReceived(host, "force", before.enginePid)).toMatchObject({
      message: { override: { why: "quorum lost" } },
    });
    await host.sendFromEngine("web", { tag: "exiting", reason: "ended", message: "the guest powered itself off" });
    await gone(before.qemu.pid);
    await host.stop("SIGTERM");
    await host.start();
    const resting = await until("the guest is shut down", async () => {
      const status = await host.guest("web");
      return status?.supervision === "ended" ? status : undefined;
    });
    expect([resting.enginePid, resting.qemu]).toEqual([null, null]);
    expect((await host.request("POST", "/guests/web/force-owner?reason=late"))?.code).toBe(409);
    expect((await host.request("POST", "/guests/web/start"))?.code).toBe(202);
    await untilRunning(host);
  });

  test("reports why when QEMU cannot start, and leaves nothing behind", async () => {
    const host = await openHost();
    host.assign({
      ...web,
      qemu: {
        ...webQemu,
        args: [...webQemu.args, "-device", "no-such-device"],
      },
    });
    host.script("web", { wants: "primary" });
    await host.start();
    const failed = await untilReceived(host, "guestFailed");
    expect(failed).toMatchObject({
      message: { message: textWith("1", "qemu.args", "no-such-device", varying(/qemu-system.*/s)) },
    });
    expect((await host.guest("web"))?.trouble).toMatch(/no-such-device/);
    expect(host.listQemus()).toEqual([]);
  });

  test("reports why when the QEMU binary does not exist", async () => {
    const host = await openHost();
    host.assign({ ...web, qemu: { ...webQemu, binary: "/usr/bin/no-qemu" } });
    host.script("web", { wants: "primary" });
    await host.start();
    expect(await untilReceived(host, "guestFailed")).toMatchObject({
      message: { message: textWith("/usr/bin/no-qemu", "qemu.binary") },
    });
  });

  test("backs off when its engine fails again and again", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { leaves: { reason: "failed", afterMs: 1 } });
    await host.start();
    await until("four engines have run", () => (host.listReceived("web").length >= 4 ? true : undefined));
    const error = await until("the error is reported", async () => (await host.guest("web"))?.trouble ?? undefined);
    expect(error).toMatch(/fake engine leaves: failed/);
  });
});

describe("agent exit", () => {
  test("kill -9: the engine follows, QEMU stays and is adopted by the next agent", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const before = await untilRunning(host);
    await host.stop("SIGKILL");
    await gone(before.enginePid);
    expect(readIdentity(before.qemu.pid)).toBeDefined();
    await host.start();
    const after = await untilRunning(host, { enginePid: before.enginePid });
    expect(after.qemu).toEqual(before.qemu);
    // This QEMU is orphaned, but its exit is still detected.
    process.kill(after.qemu.pid, "SIGKILL");
    expect(await untilReceived(host, "guestDied", after.enginePid)).toMatchObject({ message: { pid: after.qemu.pid } });
  });

  test("kill -9: an engine that hangs is killed by the next agent", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary", staysWhenAlone: true });
    await host.start();
    const before = await untilRunning(host);
    await host.stop("SIGKILL");
    expect(readIdentity(before.enginePid)).toBeDefined();
    await host.start();
    await gone(before.enginePid);
    const after = await untilRunning(host);
    expect(host.listEngines()).toEqual([after.enginePid]);
  });

  test("kill -9 between the start of QEMU and its record: the stray is killed", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    mkdirSync(join(host.runDirectory, "web"), { recursive: true });
    const stray = spawn("sleep", ["1000"], {
      detached: true,
      stdio: "ignore",
      env: { TWINRUN_GUEST: "web", TWINRUN_NODE: "host-a", TWINRUN_RUN_DIRECTORY: host.runDirectory },
    });
    const foreign = spawn("sleep", ["1000"], {
      stdio: "ignore",
      env: { TWINRUN_GUEST: "web", TWINRUN_NODE: "host-a", TWINRUN_RUN_DIRECTORY: `${host.runDirectory}-other` },
    });
    try {
      await host.start();
      await gone(stray.pid ?? 0);
      await untilRunning(host);
      expect(readIdentity(foreign.pid ?? 0)).toBeDefined();
    } finally {
      foreign.kill("SIGKILL");
    }
  });

  test("a record whose PID was reused is ignored", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const { qemu } = await untilRunning(host);
    await host.stop("SIGKILL");
    process.kill(qemu.pid, "SIGKILL");
    await gone(qemu.pid);
    const path = join(host.runDirectory, "web/qemu.json");
    const innocent = spawn("sleep", ["1000"], { stdio: "ignore" });
    try {
      const record = { ...(JSON.parse(readFileSync(path, "utf8")) as object), pid: innocent.pid };
      writeFileSync(path, JSON.stringify(record));
      await host.start();
      const after = await untilRunning(host);
      expect(after.qemu.pid).not.toBe(innocent.pid);
      expect(readIdentity(innocent.pid ?? 0)).toBeDefined();
    } finally {
      innocent.kill("SIGKILL");
    }
  });

  test("SIGTERM: engines are asked to stop first, then to keep the guest, one that does neither is killed, QEMU runs on", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary", ignoresStop: true });
    await host.start();
    const { enginePid, qemu } = await untilRunning(host);
    expect(await host.stop("SIGTERM")).toBe(0);
    expect(host.listReceived("web").map(({ message }) => message.tag)).toEqual(
      expect.arrayContaining(["stop", "keepGuest"]), // Killed in a hand-over, it would leave the guest to the other side.
    );
    expect(readIdentity(enginePid)).toBeUndefined();
    expect(readIdentity(qemu.pid)).toBeDefined();
  });

  async function startProtected(...flags: readonly string[]): Promise<readonly [AgentHost, Running]> {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start(...flags);
    const running = await untilRunning(host);
    await host.sendFromEngine("web", { tag: "report", report: buildReport({ role: "primary", state: "protected" }) });
    await until("it is protected", async () => (await host.guest("web"))?.report);
    return [host, running];
  }

  const listStopMessages = (host: AgentHost): readonly string[] =>
    host.listReceived("web").flatMap(({ message: { tag } }) => (tag === "stop" || tag === "keepGuest" ? [tag] : []));

  test("a successor is not started until the agent before it has ended, which leaves the guest where it is", async () => {
    const [host, before] = await startProtected();
    const link = join(host.directory, "started");
    const successor = await host.startSuccessor("--started-link", link);
    const spare = await until("there is a spare", () => host.listEngines().find((pid) => pid !== before.enginePid));
    expect(existsSync(link)).toBe(false);
    expect(host.listReceived("web").filter(({ enginePid }) => enginePid === spare)).toEqual([]);

    expect(await host.stop("SIGTERM")).toBe(0);
    host.agent = successor;
    expect(await untilRunning(host)).toMatchObject({ enginePid: spare, qemu: before.qemu });
    expect(listStopMessages(host)).toEqual(["keepGuest"]);
    await until("it has started", () => existsSync(link) || undefined);
    await host.stop("SIGKILL");
    expect(existsSync(link)).toBe(false);
  });

  test("a successor that has died leaves no spare, and the guest is handed over", async () => {
    const [host, before] = await startProtected();
    const successor = await host.startSuccessor();
    const spare = await until("there is a spare", () => host.listEngines().find((pid) => pid !== before.enginePid));
    successor.kill("SIGKILL");
    await gone(spare);
    await host.stop("SIGTERM");
    expect(listStopMessages(host)).toEqual(["stop"]);
  });

  test("a successor takes over from a killed agent, and starts immediately if there is no agent", async () => {
    const [host, before] = await startProtected("--successor");
    const successor = await host.startSuccessor();
    await host.stop("SIGKILL");
    host.agent = successor;
    expect((await untilRunning(host, { enginePid: before.enginePid })).qemu).toEqual(before.qemu);
  });

  test("a second agent for the same directory is refused with status 2", async () => {
    const host = await openHost();
    host.assign();
    await host.start();
    expect(await host.startRefused()).toBe(2);
    expect(/^twinrun agent: .*/m.exec(host.output)?.[0]).toEqual(textWith(host.runDirectory));
  });

  test.each<{ when: string; flags: string[]; message: Names }>([
    { when: "a flag is unknown", flags: ["--nod", "x"], message: /Unknown option '--nod'/ },
    {
      when: "the configuration file is missing",
      flags: ["--config", "/no/such/file"],
      message: "/no/such/file",
    },
    {
      when: "fields are wrong",
      flags: ["--node", "Host_A", "--quorum", "there"],
      message: ["node:", "quorum[1]:", '"there"'],
    },
    { when: "a certificate is missing", flags: ["--cert", "/no/such.crt"], message: /\/no\/such\.crt/ },
  ])("status 2 when $when", async ({ flags, message }) => {
    const host = await openHost();
    expect(await host.startRefused(...flags)).toBe(2);
    expect(host.output).toEqual(textWith(message));
    expect(host.output).not.toMatch(/\n +at /);
  });
});

const readFaults = async (host: AgentHost): Promise<readonly FaultRecord[]> =>
  ((await host.guest("web")) as (GuestStatus & { faults: readonly FaultRecord[] }) | undefined)?.faults ?? [];

describe("faults", () => {
  const fault = { component: "disk/system", code: "DiskFailed", message: "write failed: EIO" } as const;
  test("that an engine reports are recorded across agent restarts until it reports their repair", async () => {
    const host = await openHost();
    host.assign(web);
    await host.start();
    await untilReceived(host, "configure");
    await host.sendFromEngine("web", { tag: "fault", ...fault });
    await until("the record is there", async () => ((await readFaults(host)).length === 1 ? true : undefined));
    await host.stop("SIGKILL");
    await host.start();
    expect(await readFaults(host)).toMatchObject([{ node: "host-a", ...fault, state: "OutOfService", count: 1 }]);
    await host.sendFromEngine("web", { tag: "repaired", component: fault.component });
    await until("it is in service", async () =>
      (await readFaults(host))[0]?.state === "InService" ? true : undefined,
    );
  });

  test("a killed engine is recorded as a fault", async () => {
    const host = await openHost();
    host.assign(web);
    await host.start();
    await untilReceived(host, "configure");
    process.kill((await host.guest("web"))?.enginePid ?? 0, "SIGKILL");
    const [record] = await until("the record is there", async () => {
      const faults = await readFaults(host);
      return faults.length === 0 ? undefined : faults;
    });
    expect(record).toMatchObject({ component: "engine", code: "EngineFailed" });
    expect(record?.message).toEqual(textWith("SIGKILL"));
  });
});

describe("a change of assignments", () => {
  test("unassigned: engine and QEMU are stopped", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const { enginePid, qemu } = await untilRunning(host);
    host.assign();
    await gone(enginePid);
    await gone(qemu.pid);
    expect(host.listReceived("web").map(({ message }) => message.tag)).toContain("stop");
    expect((await host.status())?.guests).toEqual([]);
  });

  test("unassigned, assigned and unassigned again: the engine keeps its QEMU while it hands over", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary", ignoresStop: true });
    await host.start("--stop-timeout-ms", "50000");
    const { qemu } = await untilRunning(host);
    for (const guests of [[], [web], []]) {
      host.assign(...guests);
      await until("it is taken over", async () => (await host.status())?.guests.length === guests.length || undefined);
    }
    await sleep(500);
    expect(readIdentity(qemu.pid)).toBeDefined();
    await host.sendFromEngine("web", { tag: "exiting", reason: "stopped", message: "handed over" });
    await gone(qemu.pid);
  });

  test("unassigned while no agent ran: QEMU is stopped", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const { qemu } = await untilRunning(host);
    await host.stop("SIGKILL");
    host.assign();
    await host.start();
    await gone(qemu.pid);
  });

  test("an invalid or missing file changes nothing, even across a restart, and is reported", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const before = await untilRunning(host);
    host.writeAssignments("guests: [{ guest: web ");
    const problem = await until("the problem shows", async () => (await host.status())?.assignmentProblem ?? undefined);
    expect(problem).toEqual(textWith("YAML"));
    await until("the problem is logged", () => host.output.includes("YAML") || undefined); // Its pipe may be read later.
    expect((await host.request("GET", "/metrics"))?.body).toMatch(/^twinrun_assignments_good 0$/m);
    await host.stop("SIGKILL");
    await host.start();
    const after = await untilRunning(host, { enginePid: before.enginePid });
    expect(after.qemu).toEqual(before.qemu);
    host.assign({ ...web, peerNode: "host-a" });
    await until("the next problem shows", async () =>
      (await host.status())?.assignmentProblem?.includes("peerNode") === true ? true : undefined,
    );
    host.assign(web);
    await until("all is well", async () => ((await host.status())?.assignmentProblem === null ? true : undefined));
    expect((await host.guest("web"))?.enginePid).toBe(after.enginePid);
  });

  test("a changed contract is sent to the engine; changed disks wait for the next QEMU", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const before = await untilRunning(host);
    host.assign({ ...web, checkpoint: { ...web.checkpoint, maxAddedLatencyMs: 20 } });
    expect(await untilReceived(host, "retuned")).toMatchObject({
      enginePid: before.enginePid,
      message: { checkpoint: { maxAddedLatencyMs: 20 } },
    });
    const disks = [{ id: "disk0", path: "/tmp/disk0.raw" }];
    host.assign({ ...web, disks });
    await until("the change waits", async () => ((await host.guest("web"))?.changePending === true ? true : undefined));
    process.kill(before.enginePid, "SIGKILL");
    const second = await untilRunning(host, { enginePid: before.enginePid });
    expect(await untilReceived(host, "configure", second.enginePid)).toMatchObject({
      message: { config: { disks: [] } },
    });
    await host.sendFromEngine("web", { tag: "exiting", reason: "fenced", message: "" });
    const third = await untilRunning(host, { enginePid: second.enginePid, qemuPid: second.qemu.pid });
    expect(await untilReceived(host, "configure", third.enginePid)).toMatchObject({ message: { config: { disks } } });
  });
});

test("a waiting QEMU is passed to the next engine, or replaced first if the disks have changed", async () => {
  const host = await openHost();
  host.assign(web);
  host.script("web", { wants: "standby" });
  await host.start();
  const first = await untilRunning(host);
  process.kill(first.enginePid, "SIGKILL");
  const second = await untilRunning(host, { enginePid: first.enginePid });
  expect(second.qemu).toEqual(first.qemu);
  const disks = [{ id: "disk0", path: "/tmp/disk0.raw" }];
  host.assign({ ...web, disks });
  await until("the change waits", async () => ((await host.guest("web"))?.changePending === true ? true : undefined));
  process.kill(second.enginePid, "SIGKILL");
  const third = await untilRunning(host, { enginePid: second.enginePid, qemuPid: second.qemu.pid });
  expect(await untilReceived(host, "configure", third.enginePid)).toMatchObject({
    message: { config: { disks }, found: null },
  });
});

describe("guests that share links", () => {
  const linkCapacity = { ownMiBPerSecond: 100 };
  const shares = (host: AgentHost, guest: string): readonly (number | null)[] =>
    host.listReceived(guest).flatMap(({ message }) => {
      return message.tag === "linkShared"
        ? [message.bytesPerSecond === null ? null : Math.round(message.bytesPerSecond / 2 ** 20)]
        : [];
    });
  const untilShare = (host: AgentHost, guest: string, mib: number | null): Promise<true> =>
    until(`the engine of ${guest} has a share of ${mib} MiB/s`, () => shares(host, guest).at(-1) === mib || undefined);

  test("may use spare bandwidth, and get equal shares under contention until the capacity is unset", async () => {
    const host = await openHost();
    const db = buildAssignment({ guest: "db", port: 7200, linkCapacity });
    host.assign({ ...web, linkCapacity }, db);
    await host.start();
    await untilShare(host, "web", 90);
    await untilShare(host, "db", 90);
    const wantsMore = buildReport({ linkShare: { bytesPerSecond: 1, isHeldTo: true } });
    await host.sendFromEngine("db", { tag: "report", report: wantsMore });
    await untilShare(host, "web", 45);
    expect(shares(host, "db")).toEqual([90]);
    await host.sendFromEngine("web", { tag: "report", report: wantsMore });
    await untilShare(host, "db", 45);
    const families = parsePrometheusText((await host.request("GET", "/metrics"))?.body ?? "");
    expect(families.get("twinrun_link_share_used_up")?.samples).toMatchObject([{ value: 1 }, { value: 1 }]);

    process.kill((await host.guest("web"))?.enginePid ?? 0, "SIGKILL");
    await until("a new engine is notified", () => shares(host, "web").length >= 3 || undefined);
    host.assign(web, { ...db, linkCapacity: undefined });
    await untilShare(host, "web", null);
  });
});

describe("the endpoint", () => {
  test("is private, and serves status, metrics and commands", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    await untilRunning(host);
    expect(statSync(join(host.runDirectory, "agent.sock")).mode & 0o777).toBe(0o600);
    await host.sendFromEngine("web", { tag: "report", report: buildReport({ term: 9 }) });
    await until("the report shows", async () => ((await host.guest("web"))?.report?.term === 9 ? true : undefined));
    const families = parsePrometheusText((await host.request("GET", "/metrics"))?.body ?? "");
    expect(families.get("twinrun_guest_term")?.samples).toMatchObject([{ labels: { guest: "web" }, value: 9 }]);
    expect(await host.request("POST", "/guests/web/switchover")).toMatchObject({
      code: 202,
      body: textWith(),
    });
    expect(await host.request("POST", "/guests/mail/switchover")).toMatchObject({ code: 404 });
    expect(await host.request("GET", "/guests/web/switchover")).toMatchObject({ code: 405 });
    expect(await host.request("POST", "/metrics")).toMatchObject({ code: 405 });
    expect(await host.request("GET", "/x")).toMatchObject({ code: 404 });
  });

  test("does not query an engine for stats while its last report is fresh", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    await untilRunning(host);
    const totals = { instance: "first", freshForMs: 3_600_000, packetsCount: 7 };
    await host.sendFromEngine("web", { tag: "report", report: buildReport(), totals });
    await until("the report shows", async () => (await host.guest("web"))?.report);
    const response = await host.request("GET", "/figures?guests=web");
    expect(JSON.parse(response?.body ?? "")).toMatchObject({ guests: [{ packetsCount: 7 }] });
    expect(host.listReceived("web").map(({ message }) => message.tag)).not.toContain("totalsWanted");
  });

  test("returns a guest's stats although its engine does not respond, and refuses an invalid guest list", async () => {
    const host = await openHost();
    host.assign(web);
    host.script("web", { wants: "primary" });
    await host.start();
    const { pid, startTime } = (await untilRunning(host)).qemu;
    const totals = { instance: "first", freshForMs: 0, qemu: { pid, startTime, vcpuThreads: [pid] }, packetsCount: 7 };
    await host.sendFromEngine("web", { tag: "report", report: buildReport(), totals });
    await until("the report shows", async () => (await host.guest("web"))?.report);
    const request = (guests: readonly string[]): Promise<HttpResponse | undefined> =>
      host.request("GET", `/figures?${new URLSearchParams({ guests: guests.join(",") }).toString()}`);
    const others = Array.from({ length: 1_023 }, (_, index) => String(index).padStart(63, "x"));
    const stats = parseNodeStats(JSON.parse((await request([...others, "web"]))?.body ?? ""), "the agent");
    expect(stats).toMatchObject({ node: "host-a", runningCount: 1 });
    expect(stats.guests).toMatchObject([{ guest: "web", instance: "first", vcpus: { count: 1 }, packetsCount: 7 }]);
    await untilReceived(host, "totalsWanted");
    expect(await request([...others, "web", "db"])).toMatchObject({
      code: 400,
      body: textWith("1024"),
    });
    expect(await request(["web", "../db"])).toMatchObject({
      code: 400,
      body: textWith("guests", "2"),
    });
    expect(JSON.parse((await request([]))?.body ?? "")).toMatchObject({ runningCount: 1, guests: [] });
    expect(await host.request("POST", "/figures")).toMatchObject({ code: 405 });
  });

  test("over TCP requires a certificate from our CA, and is read-only", async () => {
    const host = await openHost();
    host.assign(web);
    await host.start("--metrics", `127.0.0.1:${metricsPort}`);
    const scraped = await host.requestOverTls("GET", "/metrics", metricsPort, host.tls);
    expect(parsePrometheusText(scraped?.body ?? "").get("twinrun_agent_info")?.samples).toHaveLength(1);
    expect((await host.requestOverTls("POST", "/guests/web/switchover", metricsPort, host.tls))?.code).toBe(403);
    const monitor = await issueShared("prometheus", "monitor");
    expect((await host.requestOverTls("GET", "/metrics", metricsPort, monitor))?.code).toBe(200);
    for (const others of [{}, await issueShared("host-b"), await issueShared("q", "quorum")]) {
      expect(await host.requestOverTls("GET", "/metrics", metricsPort, others)).toBeUndefined();
      expect(await host.requestOverTls("GET", "/figures", metricsPort, others)).toBeUndefined();
    }
    const operator = await issueShared("twinrun", "operator");
    const longest = `/figures?guests=${Array.from({ length: 1_024 }, () => "x".repeat(63)).join("%2C")}`;
    for (const reader of [operator, monitor, host.tls]) {
      expect((await host.requestOverTls("GET", longest, metricsPort, reader))?.code).toBe(200);
    }
    for (const path of ["/metrics", "/status", "/healthz"]) {
      expect((await host.requestOverTls("GET", path, metricsPort, operator))?.code).toBe(403);
    }
    expect((await host.requestOverTls("POST", "/guests/web/start", metricsPort, operator))?.code).toBe(403);
  });
});

describe("an upgrade", () => {
  const shim = ["--shim", shimPath];

  async function startPrimary(assignment = web): Promise<{ host: AgentHost; running: Running }> {
    const host = await openHost();
    host.assign(assignment);
    host.script("web", { wants: "primary" });
    await host.start(...shim);
    return { host, running: await untilRunning(host) };
  }

  async function expectRefusal(host: AgentHost, before: Running, flags: string[], ...names: string[]): Promise<void> {
    for (const mode of ["--check", "--successor"]) {
      host.output = "";
      expect(await host.startRefused(mode, ...flags)).toBe(2);
      names.forEach((name) => expect(host.output).toContain(name));
      expect(host.output).not.toContain("another agent is running");
    }
    expect(await host.guest("web")).toMatchObject({ enginePid: before.enginePid, qemu: before.qemu });
    expect(host.listEngines()).toEqual([before.enginePid]);
  }

  test("is checked beside the running agent, with the assignments", async () => {
    const { host, running } = await startPrimary();
    expect(await host.startRefused("--check")).toBe(0);
    host.writeAssignments(readFileSync(host.assignmentPath, "utf8").replace('"auto"', '"softDirty"'));
    host.output = "";
    expect(await host.startRefused("--check")).toBe(2);
    expect(host.output).toMatch(/twinrun agent: .*tracker: must be auto/s);
    expect(await host.guest("web")).toMatchObject({ enginePid: running.enginePid, qemu: running.qemu });
  });

  test("is refused for a field that the configuration no longer has", async () => {
    const { host, running } = await startPrimary();
    const config = join(host.directory, "agent.json");
    writeFileSync(config, JSON.stringify({ probeHosts: true }));
    await expectRefusal(host, running, ["--config", config], "probeHosts");
  });

  test("is refused while a QEMU has an outdated shim, but not if that would leave the host without an agent", async () => {
    const { host, running } = await startPrimary();
    const [header = ""] = listDescriptors(running.qemu.pid, SHIM_LINK);
    const fd = openSync(header, "r+");
    writeSync(fd, Buffer.alloc(4), 0, 4, 4 * WORD.readsLeaseEnd);
    closeSync(fd);
    await expectRefusal(host, running, [], "VM web", "shim", "Under 0.5.0");
    await host.stop("SIGKILL");
    expect(await host.startRefused("--check")).toBe(2);
    host.assign(web, buildAssignment({ guest: "db", port: web.port + 1, disks: [], qemu: webQemu }));
    await host.start("--successor", ...shim);
    await until("the other VM has an engine", async () => (await host.guest("db"))?.enginePid);
    expect(host.listQemus()).toContain(running.qemu.pid);
  });

  test("is refused while a VM uses the soft-dirty tracker, or would lose its protection", async () => {
    const { host, running } = await startPrimary({
      ...web,
      qemu: { ...webQemu, args: [...webQemu.args, "-netdev", "user,id=extra,restrict=on"] },
    });
    const report = { ...buildReport({ role: "primary", state: "protected" }), tracker: "softDirty" as "none" };
    await host.sendFromEngine("web", { tag: "report", report });
    await until("the agent has the report", async () => (await host.guest("web"))?.report);
    await expectRefusal(host, running, [], "softDirty", "Under 0.5.0", "allowUserNetworking");
  });
});

describe("heartbeats", () => {
  test("show every link with its round trip, and its loss", async () => {
    const a = await openHost("host-a");
    const b = await openHost("host-b");
    const links = ["one", "two"].map((name, index) => ({
      name,
      localHost: `127.0.0.${index + 1}`,
      peerHost: `127.0.1.${index + 1}`,
    }));
    const mirrored = links.map(({ name, localHost, peerHost }) => ({ name, localHost: peerHost, peerHost: localHost }));
    a.assign({ ...web, links });
    b.assign({ ...web, links: mirrored, peerNode: "host-a" });
    await Promise.all([
      a.start("--heartbeat-port", String(heartbeatPort)),
      b.start("--heartbeat-port", String(heartbeatPort)),
    ]);
    const untilLinks = (host: AgentHost, alive: boolean): Promise<NodeStatus["links"]> =>
      until(`the links are ${alive ? "alive" : "lost"}`, async () => {
        const status = await host.status();
        return status?.links.length === 2 && status.links.every((link) => link.alive === alive)
          ? status.links
          : undefined;
      });
    expect((await untilLinks(a, true)).map(({ peer, link }) => `${peer} ${link}`).sort()).toEqual([
      "host-b one",
      "host-b two",
    ]);
    await untilLinks(b, true);
    const scraped = await until("round trips were measured", async () => {
      const families = parsePrometheusText((await a.request("GET", "/metrics"))?.body ?? "");
      const rtt = families.get("twinrun_node_link_rtt_seconds")?.samples ?? [];
      return rtt.filter(({ name, value }) => name.endsWith("_count") && value > 0).length === 2 ? rtt : undefined;
    });
    expect(scraped.every(({ name, value }) => name.endsWith("_count") || value < 5)).toBe(true);
    await b.stop("SIGKILL");
    expect((await untilLinks(a, false))[0]?.problem).toMatch(/host-b|127\.0\.1\.|connection/);
    await b.start("--heartbeat-port", String(heartbeatPort));
    await untilLinks(a, true);
  });

  test("that stop unannounced record a fault of the peer's host, until they have resumed for a while", async () => {
    const a = await openHost("host-a");
    const b = await openHost("host-b");
    const [one, other] = [
      { name: "one", localHost: "127.0.0.1", peerHost: "127.0.1.1" },
      { name: "one", localHost: "127.0.1.1", peerHost: "127.0.0.1" },
    ];
    a.assign({ ...web, links: [one] });
    b.assign({ ...web, links: [other], peerNode: "host-a" });
    await Promise.all([a, b].map((host) => host.start("--heartbeat-port", String(heartbeatPort))));
    await until("the link is alive", async () => ((await a.status())?.links[0]?.alive === true ? true : undefined));
    const untilHost = (state: string): Promise<FaultRecord> =>
      until(`the host is ${state}`, async () =>
        (await readFaults(a)).find((record) => record.component === "host" && record.state === state),
      );
    b.agent?.kill("SIGSTOP");
    expect(await untilHost("OutOfService")).toMatchObject({
      node: "host-b",
      code: "HostSilent",
      message: textWith("host-b"),
      count: 1,
    });
    b.agent?.kill("SIGCONT");
    expect((await untilHost("InService")).repairedAt).toBeDefined();
  });

  test("hand a guest over when this node's uplink fails and the peer's works", async () => {
    const a = await openHost("host-a");
    const b = await openHost("host-b");
    const links = [{ name: "one", localHost: "127.0.0.1", peerHost: "127.0.1.1" }];
    const uplink = (host: AgentHost): string => join(host.directory, "uplink");
    a.assign({ ...web, links });
    a.script("web", { wants: "primary" });
    b.assign({ ...web, links: [{ name: "one", localHost: "127.0.1.1", peerHost: "127.0.0.1" }], peerNode: "host-a" });
    writeFileSync(uplink(a), "1");
    writeFileSync(uplink(b), "0");
    const flags = (host: AgentHost): string[] => ["--heartbeat-port", String(heartbeatPort), "--uplink", uplink(host)];
    await Promise.all([a.start(...flags(a)), b.start(...flags(b))]);
    await until("the link is alive", async () => ((await a.status())?.links[0]?.alive === true ? true : undefined));
    await untilRunning(a);
    await a.sendFromEngine("web", { tag: "report", report: buildReport() });
    writeFileSync(uplink(a), "0");
    await until("the loss shows", async () =>
      (await a.request("GET", "/metrics"))?.body.includes(`twinrun_node_uplink_up{uplink="${uplink(a)}"} 0`) === true
        ? true
        : undefined,
    );
    await sleep(1_500);
    expect(a.listReceived("web").map(({ message }) => message.tag)).not.toContain("switchover");
    writeFileSync(uplink(b), "1");
    await untilReceived(a, "switchover");
  });

  test("hand a guest over when this node's hardware predicts a failure and the peer's does not", async () => {
    const a = await openHost("host-a");
    const b = await openHost("host-b");
    a.assign({ ...web, links: [{ name: "one", localHost: "127.0.0.1", peerHost: "127.0.1.1" }] });
    a.script("web", { wants: "primary" });
    b.assign({ ...web, links: [{ name: "one", localHost: "127.0.1.1", peerHost: "127.0.0.1" }], peerNode: "host-a" });
    // A fault recorded by a previous agent persists for five minutes, even if the component is absent.
    const fault = { code: "DiskFailing", message: "it fails", since: "2026-01-31T08:00:00Z" };
    const disk = { id: "Z1", part: "disk/sdz", source: "disks", bootId: "", tallies: {}, wasSound: true, fault };
    writeFileSync(join(a.directory, ".hardware.json"), JSON.stringify([disk]));
    const config = join(a.directory, "agent.json");
    writeFileSync(config, JSON.stringify({ hardware: { policy: "Move" } }));
    const flags = ["--heartbeat-port", String(heartbeatPort)];
    await Promise.all([a.start(...flags, "--config", config), b.start(...flags)]);
    await untilRunning(a);
    await a.sendFromEngine("web", { tag: "report", report: buildReport() });
    await untilReceived(a, "switchover");
    expect((await a.request("GET", "/metrics"))?.body).toContain('twinrun_hardware_fault{part="disk/sdz"');
  });
});
