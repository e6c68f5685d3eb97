/** The load check with real QEMUs: it passes a machine that loads a state, and names the error of one that does not. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { closeSync, mkdtempSync, readdirSync, readFileSync, readSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { QMP_PATH_IN_POD } from "../../src/api/vmi-contract.ts";
import { readLink, readProcText, readUser } from "../../src/platform/linux/linux-process.ts";
import { findFirmwareFiles } from "../../src/platform/qemu/firmware-files.ts";
import { readMachine } from "../../src/platform/qemu/machine.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { SCRATCH_UID } from "../../src/platform/qemu/scratch-process.ts";
import { type BackendPage, findLoadError } from "../../src/platform/qemu/scratch-qemu.ts";
import { listTpmArguments } from "../../src/platform/qemu/swtpm.ts";
import { LauncherPod } from "../fixtures/cluster/launcher-pod.ts";
import { type GuestLoad, GuestQemu, provideQemuBuilds, type QemuBuild } from "../fixtures/replication/guest-qemu.ts";

const builds = await provideQemuBuilds();
const cleanUps: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const cleanUp of cleanUps.splice(0).reverse()) {
    await cleanUp();
  }
});

const PORT = "pcie-root-port,id=root,chassis=1,addr=5";
const RNG = "virtio-rng-pci,bus=root";
const SWTPM =
  "mkdir /tmp/tpm; swtpm socket --tpm2 --daemon --terminate --tpmstate dir=/tmp/tpm --ctrl type=unixio,path=/tmp/tpm.sock";
const POD_MACHINE = ["-machine", "q35", "-nodefaults", "-display", "none", "-m", "64"];
const POD_TPM = [...listTpmArguments("/tmp/tpm.sock"), "-device", "tpm-crb,tpmdev=tpm0"];
const devices = (...list: readonly string[]): string[] => list.flatMap((device) => ["-device", device]);

async function start(build: QemuBuild, extra: readonly string[], load?: readonly GuestLoad[]): Promise<GuestQemu> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-load-"));
  cleanUps.push(() => rmSync(directory, { recursive: true }));
  const common = ["-machine", "pc-q35-7.2", "-cpu", "qemu64", "-global", "migration.send-configuration=off"];
  const qemu = await GuestQemu.start({
    build,
    machine: "q35",
    directory,
    extra: [...common, ...extra],
    ...(load && { load }),
  });
  cleanUps.push(() => qemu.kill());
  return qemu;
}

type Checkpoint = { readonly state: Buffer; readonly readPage: (page: BackendPage) => Buffer };

async function saveState(primary: GuestQemu): Promise<Checkpoint> {
  await primary.waitForTick(3);
  await primary.qmp.execute("stop", {});
  const filename = join(primary.directory, "state");
  await primary.qmp.execute("xen-save-devices-state", { filename, live: false });
  const { descriptor } = primary.openMemory();
  cleanUps.push(() => closeSync(descriptor));
  const readPage = ({ offset }: BackendPage): Buffer => {
    const page = Buffer.alloc(4096);
    readSync(descriptor, page, 0, page.length, offset);
    return page;
  };
  return { state: readFileSync(filename), readPage };
}

async function check(
  build: QemuBuild,
  extra: readonly string[],
  { state, readPage }: Checkpoint,
): Promise<string | undefined> {
  const waiting = await start(build, [...extra, "-incoming", "defer", "-S"]);
  const before = readFileSync(waiting.diskPath);
  const error = await findLoadError({
    qemu: { pid: waiting.pid, qemuRoot: "/" },
    disks: (await readMachine(waiting.qmp)).disks,
    swtpmPid: undefined,
    wrapper: build.binary,
    runDirectory: waiting.directory,
    sample: (pages) => ({ state, pages: pages.map(readPage) }),
  });
  expect((await waiting.qmp.execute("query-status", {})).status).toBe("inmigrate");
  expect(readFileSync(waiting.diskPath).equals(before)).toBe(true);
  return error;
}

describe.each(builds)("$name", (build) => {
  test("loads the state of the same machine, also of an older QEMU, and leaves no tap", async () => {
    const tap = `twl${process.pid}`;
    const machine = (name: string): string[] => [
      ...["-netdev", `tap,id=n0,ifname=${name},script=no,downscript=no,queues=2`],
      ...devices(PORT, RNG, "virtio-net-pci,netdev=n0,romfile=,mq=on,vectors=6"),
    ];
    const state = await saveState(await start(builds[0] ?? build, machine(`${tap}a`)));
    expect(await check(build, machine(`${tap}b`), state)).toBeUndefined();
    expect(readdirSync("/sys/class/net").filter((name) => name.startsWith("twinrun-load"))).toEqual([]);
  });

  test("names the error if a device has another address or property", async () => {
    const state = await saveState(await start(build, devices(PORT, RNG)));
    expect(await check(build, devices(PORT.replace("addr=5", "addr=6"), RNG), state)).toMatch(
      /Unknown .*section.*00:05/,
    );
    expect(await check(build, devices(`${PORT},hotplug=off`, RNG), state)).toMatch(/Bad config data/);
  });

  test("uses the guest's memory for a virtqueue whose index is about to wrap", async () => {
    const primary = await start(build, [], ["disk"]);
    const { state, readPage } = await saveState(primary);
    const ring = await readRing(primary);
    // A queue's state has its descriptor table's address, followed by the index of its next request.
    const address = Buffer.alloc(8);
    address.writeBigUInt64BE(BigInt(ring.desc));
    state.writeUInt16BE(0xffff, state.indexOf(address) + address.length);
    const readWrapped = ({ backend, offset }: BackendPage): Buffer => {
      const page = readPage({ backend, offset });
      const indexes = [ring.avail + 2 - offset, ring.used + 2 - offset];
      indexes.filter((at) => at >= 0 && at < page.length).forEach((at) => page.writeUInt16LE(0xffff, at));
      return page;
    };
    const readFirstMiB = (page: BackendPage): Buffer => (page.offset < 2 ** 20 ? readPage(page) : Buffer.alloc(4096));
    expect(await check(build, [], { state, readPage: readFirstMiB })).toMatch(/last_avail_idx/);
    expect(await check(build, [], { state, readPage: readWrapped })).toBeUndefined();
  });
});

test.each(builds)("in a pod, $name and its swtpm run without privileges or a network", async ({ system }) => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-load-"));
  cleanUps.push(() => rmSync(directory, { recursive: true }));
  const startPod = async (shape: "primary" | "standby"): Promise<{ pod: LauncherPod; qmp: QmpClient }> => {
    const pod = new LauncherPod({
      guest: "web",
      node: "a",
      shape,
      root: join(directory, shape),
      // Only the host's system has swtpm.
      ...(system === undefined ? { prepare: SWTPM } : { system }),
      qemuArgs: [...POD_MACHINE, ...(system === undefined ? POD_TPM : [])],
    });
    cleanUps.push(() => pod.end());
    return { pod, qmp: await connectWithRetry(pod.pathOf(QMP_PATH_IN_POD), { withinMs: 60_000 }) };
  };
  const [primary, standby] = [await startPod("primary"), await startPod("standby")];
  await primary.qmp.execute("xen-save-devices-state", { filename: "/tmp/state", live: false });
  const qemu = { pid: standby.pod.pid, qemuRoot: standby.pod.pathOf("").replace(/\/$/, "") };
  let seen: readonly object[] = [];
  const error = await findLoadError({
    qemu,
    disks: [],
    swtpmPid: findFirmwareFiles(qemu).swtpmPid,
    wrapper: undefined,
    runDirectory: directory,
    sample: () => {
      seen = readFileSync(`/proc/self/task/${process.pid}/children`, "utf8")
        .split(" ")
        .map(Number)
        .filter((pid) => readUser(pid)?.uid === SCRATCH_UID)
        .map((pid) => ({
          status: readProcText(`/proc/${pid}/status`),
          hasHostNetwork: readLink(`/proc/${pid}/ns/net`) === readLink("/proc/self/ns/net"),
        }));
      return { state: readFileSync(primary.pod.pathOf("/tmp/state")), pages: [] };
    },
  });
  expect(error).toBeUndefined();
  const confined = { status: expect.stringMatching(/CapPrm:\s+0+\n[^]*NoNewPrivs:\s+1/), hasHostNetwork: false };
  expect(seen).toEqual(system === undefined ? [confined, confined] : [confined]);
  expect(readdirSync(directory).toSorted()).toEqual(["primary", "standby"]);
});

async function readRing({ qmp }: GuestQemu): Promise<{ desc: number; avail: number; used: number }> {
  const run = (line: string): Promise<string> => qmp.execute("human-monitor-command", { "command-line": line });
  const path = /(\S+) \[virtio-blk\]/.exec(await run("info virtio"))?.[1];
  const status = await run(`info virtio-queue-status ${path} 0`);
  const read = (name: string): number => Number(new RegExp(`^\\s+${name}:\\s+(0x\\S+)`, "m").exec(status)?.[1]);
  return { desc: read("desc"), avail: read("avail"), used: read("used") };
}
