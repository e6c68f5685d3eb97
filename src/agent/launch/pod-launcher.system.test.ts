/** Tests of the pod launcher against real QEMUs in separate pods: which one is returned or killed, and when. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { until } from "../../../test/fixtures/replication/agent-host.ts";
import { buildAssignment } from "../../../test/fixtures/replication/guest-assignment.ts";
import { LauncherPod, type PodOptions, QEMU_USER } from "../../../test/fixtures/cluster/launcher-pod.ts";
import type { GuestShape } from "../../replication/core/assignment.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import type { LaunchedGuest } from "./guest-launcher.ts";
import { PodLauncher } from "./pod-launcher.ts";
import { findInstanceQemu, type NodePod } from "./node-pods.ts";

const disks = [{ id: "root", device: "ua-root" }];
/** Unique to this run: other tests look for their QEMUs in the same /proc. */
const guest = `web-${process.pid}`;
const web = buildAssignment({ guest, qemu: { tag: "pod", namespace: "shop" }, disks });
const QEMU_ARGS = ["-name", "guest=shop_web,debug-threads=on", "-machine", "none", "-nodefaults", "-display", "none"];

let directory = "";
let launcher: PodLauncher;
const pods: LauncherPod[] = [];
const deaths: [string, number][] = [];
/** Processes in pods of another namespace. */
const foreignPids = new Set<number>();

const findPod = (pid: number): NodePod => ({
  namespace: foreignPids.has(pid) ? "elsewhere" : "shop",
  name: "v",
  uid: `uid-${pid}`,
});

function openLauncher(): PodLauncher {
  const opened = new PodLauncher({
    node: "node-a",
    runDirectory: directory,
    findPod,
    log: silentLog,
  });
  opened.onDied = (...death): void => {
    deaths.push(death);
  };
  return opened;
}

function startPod(shape: GuestShape, difference: Partial<PodOptions> = {}): LauncherPod {
  const root = join(directory, `pod-${pods.length}`);
  const pod = new LauncherPod({
    guest,
    node: "node-a",
    shape,
    root,
    qemuArgs: QEMU_ARGS,
    ...difference,
  });
  pods.push(pod);
  return pod;
}

type Wait = {
  readonly signal: AbortSignal;
  waitsCount: number;
  readonly onWaiting: () => void;
  cancel(): void;
};

function newWait(): Wait {
  const controller = new AbortController();
  const wait = {
    signal: controller.signal,
    waitsCount: 0,
    onWaiting: (): void => {
      wait.waitsCount += 1;
    },
    cancel: (): void => {
      controller.abort();
    },
  };
  return wait;
}

const start = (as: GuestShape, wait = newWait()): Promise<LaunchedGuest> => launcher.start(web, as, wait);

const waitForMonitor = (pod: LauncherPod, name: "cont" | "stop"): Promise<boolean> =>
  until("its monitor answers", () =>
    command(pod, name).then(
      () => true,
      () => undefined,
    ),
  );

function command(pod: LauncherPod, name: "cont" | "stop"): Promise<void> {
  return new Promise((resolve, reject) => {
    const socket = connect(pod.pathOf("run/kubevirt-private/twinrun.qmp"));
    socket.once("error", reject);
    socket.once("connect", () => {
      socket.write(`{"execute":"qmp_capabilities"}\n{"execute":"${name}","id":1}\n`);
    });
    socket.on("data", (chunk) => {
      if (chunk.toString().includes('"id": 1')) {
        socket.end();
        resolve();
      }
    });
  });
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-pods-"));
  mkdirSync(join(directory, guest));
  launcher = openLauncher();
  deaths.length = 0;
  foreignPids.clear();
});
afterEach(async () => {
  jest.restoreAllMocks();
  launcher.close();
  await Promise.all(pods.splice(0).map((pod) => pod.end()));
  rmSync(directory, { recursive: true, force: true });
});

test("a trial's QEMU is found only in the named pod, and no engine gets it as the VM's", async () => {
  const trial = startPod("standby", { guest: `${guest}-trial` });
  const standby = startPod("standby");
  const find = ({ pid }: LauncherPod) => launcher.findTrial(guest, { namespace: "shop", uids: [`uid-${pid}`] });
  expect(await until("it is found", () => find(trial))).toMatchObject({
    pod: `uid-${trial.pid}`,
    qemu: { pid: trial.pid, qemuRoot: `/proc/${trial.pid}/root`, startedAs: "standby" },
  });
  expect((await start("standby")).found.pid).toBe(standby.pid);
  expect(await find(standby)).toBeUndefined();
  expect(trial.hasExited).toBe(false);
});

describe("an engine that requests a QEMU", () => {
  test("gets the one that waits in a pod, with a directory that both may use", async () => {
    const pod = startPod("standby");
    const { found, qemu, disks: given } = await start("standby");
    expect(found).toMatchObject({
      pid: pod.pid,
      qmpPath: `/proc/${pod.pid}/root/run/kubevirt-private/twinrun.qmp`,
      qemuRoot: `/proc/${pod.pid}/root`,
      sharedDirectory: "/var/run/kubevirt-private/twinrun",
      startedAs: "standby",
    });
    expect([qemu, given]).toEqual([web.qemu, disks]);
    const { uid, gid, mode } = statSync(pod.pathOf("run/kubevirt-private/twinrun"));
    expect([uid, gid, mode & 0o777]).toEqual([QEMU_USER, QEMU_USER, 0o700]);
    expect(launcher.listGuests()).toEqual([]);
  });

  test("waits until there is a pod, for as long as it takes", async () => {
    const wait = newWait();
    const starting = start("primary", wait);
    await until("it waits", () => wait.waitsCount > 2 || undefined);
    const pod = startPod("primary");
    expect((await starting).found.pid).toBe(pod.pid);
  });

  test("waits for one in a pod of the guest's namespace: another one that claims the guest's name is left alone", async () => {
    const posing = startPod("primary");
    foreignPids.add(posing.pid);
    const wait = newWait();
    const starting = start("primary", wait);
    await until("it has polled repeatedly", () => wait.waitsCount > 5 || undefined);
    const pod = startPod("primary");
    expect((await starting).found.pid).toBe(pod.pid);
    expect(posing.hasExited).toBe(false);
  });

  test("leaves another pod of the same namespace alone, and gets the launcher pod as soon as it is assigned", async () => {
    const [other, own] = [startPod("standby"), startPod("standby")];
    await Promise.all([other, own].map((pod) => waitForMonitor(pod, "stop")));
    let launcherPods: readonly string[] = [];
    const wait = Object.assign(newWait(), { readLauncherPods: () => launcherPods });
    const starting = start("standby", wait);
    await Promise.race([starting, until("it waits", () => wait.waitsCount > 0 || undefined)]);
    launcherPods = [`uid-${own.pid}`];
    expect((await starting).found.pid).toBe(own.pid);
    expect(other.hasExited).toBe(false);
    // The source of a live protection is found by the same rule.
    expect(findInstanceQemu({ namespace: "shop", name: "web", uids: launcherPods }, findPod)?.pid).toBe(own.pid);
  });

  test("reads only the start of the domain's own status file, whatever else is in libvirt's directory", async () => {
    const status = "<domstatus state='paused' reason='starting up'>";
    const prepare = `cd /run/libvirt/qemu/run; echo "${status}" >other.xml; truncate -s 1M shop_web.xml; cat other.xml >>shop_web.xml`;
    const pod = startPod("standby", { prepare });
    await waitForMonitor(pod, "stop");
    const wait = newWait();
    expect((await start("standby", { ...wait, onWaiting: wait.cancel })).found.pid).toBe(pod.pid);
  });

  test.each(["standby", "primary"] as const)(
    "gets a %s if a standby hangs before any engine has had it",
    async (as) => {
      const hung = startPod("standby");
      await waitForMonitor(hung, "stop");
      hung.process.kill("SIGSTOP");
      const wait = newWait();
      const starting = start(as, wait);
      await until("it waits", () => wait.waitsCount > 0 || undefined);
      expect(hung.hasExited).toBe(false);
      const now = performance.now.bind(performance);
      jest.spyOn(performance, "now").mockImplementation(() => now() + 30_000);
      await until("the QEMU is killed", () => hung.hasExited || undefined);
      const pod = startPod(as);
      expect((await starting).found.pid).toBe(pod.pid);
    },
  );

  test("stops waiting when the request is cancelled", async () => {
    const wait = newWait();
    const starting = start("primary", wait);
    await until("it waits", () => wait.waitsCount > 0 || undefined);
    wait.cancel();
    await expect(starting).rejects.toMatchObject({
      detail: { code: "StartCancelled" },
    });
  });

  test("never gets the wrong shape: that pod ends, and the next one may be right", async () => {
    const wrong = startPod("standby");
    const starting = start("primary");
    await until("the wrong one is gone", () => wrong.hasExited || undefined);
    const right = startPod("primary");
    expect((await starting).found.pid).toBe(right.pid);
  });

  test.each([
    ["standby", "primary"],
    ["primary", "standby"],
  ] as const)("kills a %s of the wrong shape only once libvirt has started it", async (shape, as) => {
    const status = "<domstatus state='paused' reason='starting up' pid='7'>";
    const wrong = startPod(shape, { prepare: `echo "${status}" >/run/libvirt/qemu/run/shop_web.xml` });
    await waitForMonitor(wrong, "stop");
    const wait = newWait();
    const starting = start(as, wait);
    await until("it has polled repeatedly", () => wait.waitsCount > 5 || undefined);
    const wasKilledEarly = wrong.hasExited;
    if (!wasKilledEarly) {
      writeFileSync(wrong.pathOf("run/libvirt/qemu/run/shop_web.xml"), "<domstatus state='paused' reason='user'>");
    }
    await until("the wrong one is gone", () => wrong.hasExited || undefined);
    const right = startPod(as);
    expect([(await starting).found.pid, wasKilledEarly]).toEqual([right.pid, false]);
  });

  test("never gets the same one twice", async () => {
    const used = startPod("primary");
    await start("primary");
    const starting = start("primary");
    await until("the used one is gone", () => used.hasExited || undefined);
    const next = startPod("primary");
    expect((await starting).found.pid).toBe(next.pid);
  });

  test("never gets a guest that has run already", async () => {
    const running = startPod("primary");
    await waitForMonitor(running, "cont");
    const starting = start("primary");
    await until("it is gone", () => running.hasExited || undefined);
    startPod("primary");
    await starting;
  });

  test.each(["run/libvirt/qemu/run", "run/libvirt/qemu"])(
    "[libvirt-status-paths] gets nothing while libvirt is still starting the domain, according to %s",
    async (folder) => {
      const wait = newWait();
      const status = "<domstatus state='paused' reason='starting up' pid='7'>";
      const pod = startPod("primary", { prepare: `echo "${status}" >/${folder}/shop_web.xml` });
      const starting = start("primary", wait);
      await until("it has polled repeatedly", () => wait.waitsCount > 5 || undefined);
      writeFileSync(pod.pathOf(`${folder}/shop_web.xml`), "<domstatus state='paused' reason='user' pid='7'>");
      expect((await starting).found.pid).toBe(pod.pid);
    },
  );

  test("gets its own, not another guest's, another node's, a local launcher's, nor a process that is not QEMU", async () => {
    const others = [
      startPod("standby", { guest: `${guest}2` }),
      startPod("standby", { node: "node-b" }),
      startPod("standby", {
        environment: { TWINRUN_RUN_DIRECTORY: "/run/other" },
      }),
      startPod("standby", { program: ["sleep", "60"] }),
    ];
    const wait = newWait();
    const starting = start("primary", wait);
    await until("it has polled repeatedly", () => wait.waitsCount > 5 || undefined);
    expect(others.map(({ hasExited }) => hasExited)).toEqual([false, false, false, false]);
    wait.cancel();
    await expect(starting).rejects.toThrow();
  });
});

describe("a restarted agent", () => {
  test("knows the instance of the QEMU that an engine had, although a successor was assigned since", async () => {
    const inInstance = (instance: string) => ({ ...web, qemu: { tag: "pod", namespace: "shop", instance } as const });
    startPod("standby");
    const before = await launcher.start(inInstance("first"), "standby", newWait());
    launcher.close();
    launcher = openLauncher();
    expect(await launcher.adopt(inInstance("successor"))).toEqual(before);
  });

  test("records the instance of a QEMU that an earlier release has claimed", async () => {
    const inInstance = (instance: string) => ({ ...web, qemu: { tag: "pod", namespace: "shop", instance } as const });
    startPod("standby");
    const before = await launcher.start(inInstance("first"), "standby", newWait());
    const path = join(directory, guest, "pod-qemu.json");
    writeFileSync(path, JSON.stringify({ ...(JSON.parse(readFileSync(path, "utf8")) as object), origin: undefined }));
    for (const instance of ["first", "successor"]) {
      launcher.close();
      launcher = openLauncher();
      expect(await launcher.adopt(inInstance(instance))).toEqual(before);
    }
  });

  test("adopts the QEMU that an engine had, whatever became of it", async () => {
    startPod("standby");
    const before = await start("standby");
    launcher.close();
    launcher = openLauncher();
    expect(await launcher.adopt(web)).toEqual(before);
  });

  test("adopts it from the existing state file when nothing can be written", async () => {
    startPod("standby");
    const before = await start("standby");
    launcher.close();
    launcher = openLauncher();
    mkdirSync(join(directory, guest, `pod-qemu.json.${process.pid}.new`));
    expect(await launcher.adopt(web)).toEqual(before);
  });

  test("leaves one that no engine had for the next start", async () => {
    const pod = startPod("standby");
    await until("its monitor is there", () => {
      try {
        return statSync(pod.pathOf("run/kubevirt-private/twinrun.qmp"));
      } catch {
        return undefined;
      }
    });
    const adopt = async (): Promise<object> => ({ adopted: await launcher.adopt(web) });
    expect(await until("it can tell", () => adopt().catch(() => undefined))).toEqual({ adopted: undefined });
    expect((await start("standby")).found.pid).toBe(pod.pid);
  });

  test("does not assume that a guest with a silent monitor is gone", async () => {
    const pod = startPod("primary");
    await waitForMonitor(pod, "cont");
    pod.process.kill("SIGSTOP");
    await expect(launcher.adopt(web)).rejects.toMatchObject({ detail: { code: "MonitorSilent", pid: pod.pid } });
    pod.process.kill("SIGCONT");
    expect((await until("it is adopted", () => launcher.adopt(web).catch(() => undefined))).found.pid).toBe(pod.pid);
  });

  test("adopts no guest that runs in a foreign pod", async () => {
    const pod = startPod("primary");
    foreignPids.add(pod.pid);
    await waitForMonitor(pod, "cont");
    expect(await launcher.adopt(web)).toBeUndefined();
    expect(pod.hasExited).toBe(false);
  });

  test("adopts a running VM only from the launcher pod, and keeps it when the pair names another one", async () => {
    const pod = startPod("primary");
    await waitForMonitor(pod, "cont");
    const adopt = async (uid: string): Promise<number | undefined> =>
      (await launcher.adopt({ ...web, launcherPods: [uid] }))?.found.pid;
    expect(await adopt("other")).toBeUndefined();
    expect(await adopt(`uid-${pod.pid}`)).toBe(pod.pid);
    expect(await adopt("restored")).toBe(pod.pid);
  });

  test.each(["runs", "was stopped for a checkpoint"])(
    "adopts a guest that %s, even without a state file, with its assigned disks",
    async (state) => {
      const pod = startPod("primary");
      await waitForMonitor(pod, "cont");
      if (state !== "runs") {
        await command(pod, "stop");
      }
      expect(await launcher.adopt(web)).toMatchObject({ found: { pid: pod.pid, startedAs: "primary" }, disks });
    },
  );
});

test("a QEMU that dies is reported once; one that was killed on demand is not", async () => {
  const pod = startPod("standby");
  await start("standby");
  await pod.end();
  await until("its exit is reported", () => deaths.length > 0 || undefined);
  const next = startPod("standby");
  await start("standby");
  await launcher.kill(guest);
  expect(next.hasExited || (await until("it is over", () => next.hasExited || undefined))).toBe(true);
  await sleep(600);
  expect(deaths).toEqual([[guest, pod.pid]]);
});

test("killing a guest spares a QEMU that no engine was given", async () => {
  const pod = startPod("standby");
  await launcher.kill(guest);
  expect((await start("standby")).found.pid).toBe(pod.pid);
});

test("a guest with QEMU arguments is refused", async () => {
  await expect(launcher.start(buildAssignment({ guest }), "primary", newWait())).rejects.toMatchObject({
    detail: { code: "WrongOrigin" },
  });
});
