/** Failback to pod volumes. The engine is fake; the pod's QEMU, the vault and the couriers are real. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, truncateSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { AgentHost, until } from "../../../test/fixtures/replication/agent-host.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { buildAssignment, buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import { LauncherPod } from "../../../test/fixtures/cluster/launcher-pod.ts";
import { silentListener } from "../../../test/fixtures/silent-listener.ts";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf } from "../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../lib/assert.ts";
import { filesOf } from "../../platform/net/pki.ts";
import type { AgentMessage } from "../../replication/core/assignment.ts";
import { encodeBlocks } from "../core/wire/vault-wire.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import type { VaultFailbackResult } from "../vault/guests/planned-moves.ts";
import type { Vault } from "../vault/vault.ts";
import { GuestRunner } from "../../agent/guest-runner.ts";
import { PodLauncher } from "../../agent/launch/pod-launcher.ts";
import { CourierSupervisor } from "./courier-supervisor.ts";

jest.setTimeout(300_000);

const bytes = 2 * 1024 * 1024;
const site = { service: "site", name: "here" } as const;
/** Unique to this run, because other tests search the same /proc for their QEMUs. */
const name = `returning-${process.pid}`;
const request = { by: "ann", reason: "flood", isForced: true, patienceMs: 0 };
const ignore = (): void => undefined;

let host: AgentHost;
let bench: VaultBench;
let vault: Vault;
let launcher: PodLauncher;
let couriers: CourierSupervisor;
let runner: GuestRunner;
let pod: LauncherPod | undefined;
/** The file of the volume, and what the guest has on it at the vault. */
let path: string;
let content: Buffer;

beforeEach(async () => {
  host = await AgentHost.open();
  bench = await VaultBench.create([site]);
  vault = await bench.start({ sites: { here: {} } });
  mkdirSync(join(host.directory, "volume"));
  execFileSync("mount", ["-t", "tmpfs", "none", join(host.directory, "volume")]);
  path = join(host.directory, "volume/disk.img");
  content = randomBytes(bytes);
  writeFileSync(path, content);
  execFileSync("chmod", ["-R", "a+rwX", join(host.directory, "volume")]);
  await runAtVault();
  await startAgent();
});

afterEach(async () => {
  await runner.stop(1_000);
  couriers.close();
  launcher.close();
  await pod?.end();
  execFileSync("umount", ["--lazy", join(host.directory, "volume")]);
  await host.close();
  await bench.remove();
});

/** The disk that lives in the pod comes first, so the volume has another number in the points than among the volumes. */
async function runAtVault(): Promise<void> {
  const hello = helloOf("web", bytes);
  const disks = ["scratch", "root"].map((id) => ({ id, bytes }));
  const machine = { ...hello.guest.machine, disks: disks.map(({ id }) => ({ id, bus: "virtio" }) as const), nics: [] };
  const courier = await bench.connect("site", site.name);
  await courier.ask({ ...hello, disks, guest: { uid: "web", name: "web", machine } }, "welcome");
  await courier.send(encodeBlocks(1, [{ offset: 0, bytes }], content));
  courier.endPoint("first");
  await courier.expect("pointKept");
  const guest = present(vault.guests[0], "a guest");
  const { directory } = await vault.starts.start(guest, {
    ...request,
    from: guest.record.start?.run ?? present(guest.points[0], "a point"),
  });
  await vault.starts.stop(guest, { ...request, givesBack: false });
  execFileSync("qemu-io", ["-f", "qcow2", "-c", "write -P 7 1M 64k", join(directory, "disk-1.qcow2")]);
  content.fill(7, bytes / 2, bytes / 2 + 65_536);
}

/** The parts of an agent, because only an agent in a cluster is assigned guests in pods. */
async function startAgent(): Promise<void> {
  const { node, runDirectory, tls, directory } = host;
  const programOf = (module: string) =>
    ({ path: fileURLToPath(new URL(module, import.meta.url)), cacheDirectory: directory, logLevel: "silent" }) as const;
  const assignment = buildAssignment({
    guest: name,
    qemu: { tag: "pod", namespace: "shop" },
    disks: [
      { id: "scratch", device: "ua-scratch", isOfPod: true },
      { id: "root", device: "ua-root" },
    ],
    recovery: buildRecoveryOrder({
      vault: { host: "127.0.0.1", port: bench.port },
      tls: filesOf(bench.pki, site),
      directory: join(directory, "recovery"),
    }),
  });
  launcher = new PodLauncher({
    node,
    runDirectory,
    findPod: () => ({ namespace: "shop", name, uid: "pod" }),
    log: silentLog,
  });
  launcher.onDied = (_guest, pid) => {
    runner.guestDied(pid);
  };
  couriers = new CourierSupervisor({
    node,
    runDirectory,
    stateDirectory: directory,
    markerDirectory: join(directory, "recovery"),
    program: () => programOf("../../main/courier.ts"),
    log: silentLog,
    onChanged: ignore,
    onGroupCut: ignore,
    onOtherSite: (_guest, other) => {
      runner.setOtherSite(other);
    },
  });
  runner = new GuestRunner(assignment, {
    settings: { node, runDirectory, stateDirectory: runDirectory, quorum: [], tls },
    program: programOf("../../../test/fixtures/replication/fake-engine.ts"),
    launcher,
    migration: { migratorPath: "", findSource: () => undefined },
    listener: silentListener,
    log: silentLog,
    onChanged: ignore,
    findOtherSite: () => couriers.findOtherSite(name),
  });
  couriers.reconcile([assignment]);
  host.script(name, { wants: "primary", fresh: true });
  await runner.start();
  await until("the boot is refused", () => listReceived("guestFailed")[0]);
}

const listReceived = (tag: AgentMessage["tag"]): readonly AgentMessage[] =>
  host.listReceived(name).flatMap(({ message }) => (message.tag === tag ? [message] : []));

/** Requests the failback and creates the pod that the agent waits for. */
async function startFailback(): Promise<{ readonly done: Promise<VaultFailbackResult> }> {
  const guest = present(vault.guests[0], "a guest");
  const done = vault.moves.failBack(guest, { ...request, onProgress: ignore, signal: new AbortController().signal });
  done.catch(ignore);
  await host.sendFromEngine(name, { tag: "report", report: buildReport({ role: "primary" }) });
  await startPod();
  return { done };
}

async function startPod(): Promise<void> {
  await until("a pod is wanted", () => runner.readStatus().wantedShape ?? undefined);
  pod = new LauncherPod({
    guest: name,
    node: host.node,
    shape: "primary",
    root: join(host.directory, `pod-${randomBytes(4).toString("hex")}`),
    mounts: [join(host.directory, "volume")],
    qemuArgs: [
      ...["-machine", "q35", "-m", "32", "-nodefaults", "-display", "none"],
      ...["-drive", `if=none,id=root,format=raw,file=${path}`],
      ...["-device", "virtio-blk-pci,drive=root,id=ua-root"],
    ],
  });
}

/** Sends a line to the pod's QEMU and returns the response. */
async function queryQemu(line: string): Promise<string> {
  const socket = connect(present(runner.readStatus().qemu ?? undefined, "a QEMU").qmpPath);
  try {
    let count = 0;
    for await (const response of createInterface({ input: socket })) {
      if (response.includes('"asked"')) {
        return response;
      }
      socket.write(['{"execute":"qmp_capabilities"}\n', `${line}\n`][count++] ?? "");
    }
    return "";
  } finally {
    socket.destroy();
  }
}

function resizeVolume(size: number): void {
  execFileSync("mount", ["-o", `remount,size=${size}`, join(host.directory, "volume")]);
}

/** Leaves too little space for the disk at the vault. */
function shrinkVolume(): void {
  truncateSync(path, bytes / 2);
  resizeVolume(0.75 * bytes);
}

const waitForProblem = (words: string): Promise<boolean> =>
  until(words, () => (couriers.readReport(name)?.trouble?.message.includes(words) === true ? true : undefined));

test("the engine gets the pod's QEMU when its volume has what the guest wrote, also if the file has become longer", async () => {
  truncateSync(path, bytes + 1024 * 1024);
  const { done } = await startFailback();
  await until("the engine has a QEMU", () => listReceived("guestFound")[0]);
  expect(readFileSync(path).subarray(0, bytes).equals(content)).toBe(true);
  expect((await done).readBytes).toBeLessThan(bytes / 4);
  expect(couriers.readReport(name)).toBeUndefined();
  // The vault is missing the end of the file, so the next engine must not assume an empty backlog.
  expect(existsSync(join(host.runDirectory, name, "recovery-lack.json"))).toBe(false);
});

test("a shorter image is extended, and the QEMU in which the guest boots knows the new size", async () => {
  truncateSync(path, bytes / 2);
  await startFailback();
  await until("the engine has a QEMU", () => listReceived("guestFound")[0]);
  expect(readFileSync(path).equals(content)).toBe(true);
  expect(await queryQemu('{"execute":"query-block","id":"asked"}')).toContain(`"virtual-size": ${bytes}`);
});

test("an unpause is refused during a failback, and a pod whose guest ran anyway is replaced", async () => {
  shrinkVolume();
  await startFailback();
  await waitForProblem("enlarge it here");
  expect(existsSync(join(host.directory, "recovery", `${name}.returning.json`))).toBe(true);
  expect(await queryQemu('{"execute":"cont","id":"asked"}')).toEqual(textWith());
  const failedCount = listReceived("guestFailed").length;
  await queryQemu('{"execute":"cont","arguments":{},"id":"asked"}');
  const failed = await until("the boot fails", () => listReceived("guestFailed")[failedCount]);
  expect(failed).toMatchObject({ message: textWith() });
  expect(listReceived("guestFound")).toEqual([]);
  expect(vault.guests[0]?.record.start).not.toBeNull();
});

test("a stalled failback reports why, and no engine gets a QEMU with partially restored disks", async () => {
  shrinkVolume();
  const { done } = await startFailback();
  await waitForProblem("enlarge it here");
  const first = present(pod, "a pod");
  process.kill(present(runner.readStatus().enginePid ?? undefined, "an engine"), "SIGKILL");
  await until("the pod ends with the engine", () => first.hasExited || undefined);

  await startPod();
  await waitForProblem("enlarge it here");
  const failedCount = listReceived("guestFailed").length;
  await pod?.end();
  await until("the engine is notified of the lost pod", () => listReceived("guestFailed")[failedCount]);
  expect(listReceived("guestFound")).toEqual([]);
  expect(listReceived("configure").filter((message) => "found" in message && message.found !== null)).toEqual([]);

  resizeVolume(4 * bytes);
  await host.sendFromEngine(name, { tag: "exiting", reason: "failed", message: "the guest could not be started" });
  await startPod();
  await done;
  expect(readFileSync(path).equals(content)).toBe(true);
});
