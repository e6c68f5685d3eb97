/** With the shim QEMU saves far fewer fields, and writes and loads the same device state as without it. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { openShim } from "../../src/platform/memory/shim.ts";
import { connectWithRetry, type QmpClient } from "../../src/platform/qemu/qmp-client.ts";
import { encodeCacheRecord, findCacheRecordSpace } from "../../src/platform/qemu/cache-record.ts";
import { allocateState, Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { ShimCheckpointer } from "../../src/platform/qemu/shim-checkpointer.ts";
import { SHIM_PATH } from "../fixtures/replication/fake-guest.ts";
import { provideContractBuilds, type QemuBuild } from "../fixtures/replication/guest-qemu.ts";
import { writeRegisters } from "../fixtures/replication/qtest.ts";
import { addKubevirtDevices } from "../lab/kubevirt-devices.ts";
import { encodeWaitingMonitor } from "../fixtures/qemu-monitor.ts";

const builds = await provideContractBuilds();
const cleanUps: (() => Promise<void>)[] = [];

afterEach(async () => {
  await Promise.all(cleanUps.splice(0).map((cleanUp) => cleanUp()));
});

const DISK_SLOT = 9;
const NIC_SLOT = 8;
const CHIPSET_SLOT = 31;
const DISK_REGISTERS = 0xe000_0000;
const NIC_REGISTERS = 0xe100_0000;
const CHIPSET_REGISTERS = 0xfed1_c000;
/** Offsets in virtio's common configuration. */
const DEVICE = { features: 0x0c, status: 0x14 };
const QUEUE = { select: 0x16, size: 0x18, enable: 0x1c, descriptors: 0x20, available: 0x28, used: 0x30 };

type Qemu = { readonly pid: number; readonly qmp: QmpClient; readonly directory: string };
type Options = {
  readonly hasShim: boolean;
  readonly queuesCount: number;
  readonly extra?: readonly string[];
  readonly speedups?: "off";
};

/** The VM stays paused and its clocks are fixed, so that two processes have the same state. */
async function start(build: QemuBuild, { hasShim, queuesCount, extra = [], speedups }: Options): Promise<Qemu> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-saving-"));
  const args = [
    ..."-S -nodefaults -display none -machine q35 -accel tcg -m 64 -rtc base=2020-01-01,clock=vm".split(" "),
    ...addKubevirtDevices(["-device", "virtio-net-pci,romfile="], "null"),
    ...["-blockdev", "null-co,node-name=disk,read-zeroes=on"],
    ...["-device", `virtio-blk-pci,id=disk0,drive=disk,addr=${DISK_SLOT},num-queues=${queuesCount},ioeventfd=off`],
    ...["-qmp", encodeWaitingMonitor(`${directory}/qmp`), "-global", "migration.send-configuration=off"],
    ...["-qtest", `unix:${directory}/qtest,server=on,wait=off`, "-D", `${directory}/log`, ...extra],
  ];
  const env = { ...process.env, LD_PRELOAD: hasShim ? SHIM_PATH : "", TWINRUN_SPEEDUPS: speedups };
  const child = spawn("setpriv", ["--pdeathsig", "KILL", build.binary, ...args], { env, stdio: "ignore" });
  const exited = once(child, "exit");
  cleanUps.push(async () => {
    child.kill("SIGKILL");
    await exited;
    rmSync(directory, { recursive: true });
  });
  const qmp = await connectWithRetry(join(directory, "qmp"), { withinMs: 30_000 });
  return { pid: present(child.pid, "QEMU's pid"), qmp, directory };
}

const writePciConfig = (slot: number, offset: number, value: number): string[] => [
  `outl 0xcf8 ${0x8000_0000 + (slot << 11) + offset}`,
  `outl 0xcfc ${value}`,
];

/** Enables the disk's last queue with a size of its own, and leaves marks in a queue that may not exist and in the chipset. */
const listWrites = (queuesCount: number): string[] => [
  ...writePciConfig(DISK_SLOT, 0x20, DISK_REGISTERS),
  ...writePciConfig(DISK_SLOT, 0x04, 6),
  `writew ${DISK_REGISTERS + QUEUE.select} ${queuesCount - 1}`,
  `writew ${DISK_REGISTERS + QUEUE.size} 16`,
  `writel ${DISK_REGISTERS + QUEUE.descriptors} 0x1230000`,
  `writel ${DISK_REGISTERS + QUEUE.available} 0x1231000`,
  `writel ${DISK_REGISTERS + QUEUE.used} 0x1232000`,
  `writew ${DISK_REGISTERS + QUEUE.enable} 1`,
  `writew ${DISK_REGISTERS + QUEUE.select} 700`,
  `writel ${DISK_REGISTERS + QUEUE.used + 4} 0x4d41524b`, // "MARK"
  ...writePciConfig(CHIPSET_SLOT, 0xf0, CHIPSET_REGISTERS + 1),
  `writel ${CHIPSET_REGISTERS + 0x3ff0} 0x50494843`, // "CHIP"
];

/** The NIC gets more queues and uses one. It then loses them, which leaves an address after a gap, and is reset. */
const NIC_WRITES = [
  [
    ...writePciConfig(NIC_SLOT, 0x20, NIC_REGISTERS),
    ...writePciConfig(NIC_SLOT, 0x04, 6),
    `writel ${NIC_REGISTERS + DEVICE.features} ${2 ** 22}`, // multiqueue
    `writew ${NIC_REGISTERS + QUEUE.select} 6`,
    `writel ${NIC_REGISTERS + QUEUE.used} 0x47415021`, // "GAP!"
    `writew ${NIC_REGISTERS + QUEUE.enable} 1`,
    `writel ${NIC_REGISTERS + QUEUE.used} 0`,
  ],
  [`writel ${NIC_REGISTERS + DEVICE.features} 0`],
  [`writeb ${NIC_REGISTERS + DEVICE.status} 0`],
];

/** Firmware of `hlt` instructions, with which a running VM leaves its devices alone. */
function writeHaltingBios(): string {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-bios-"));
  cleanUps.push(() => rm(directory, { recursive: true }));
  writeFileSync(join(directory, "bios"), Buffer.alloc(2 ** 16, 0xf4));
  return join(directory, "bios");
}

/** QEMU 11.1 no longer saves the original size of a resized ring. */
function expectMarks(state: Buffer, { qmp }: Qemu): void {
  const marks = ["MARK", "CHIP", "virtio/ringsize"];
  expect(marks.filter((mark) => state.includes(mark))).toEqual(qmp.version.major < 11 ? marks : ["MARK", "CHIP"]);
}

async function save({ qmp, directory }: Qemu): Promise<Buffer> {
  const filename = join(directory, "state");
  await qmp.execute("xen-save-devices-state", { filename, live: false });
  return readFileSync(filename);
}

async function waitForLoad({ qmp }: Qemu): Promise<void> {
  while ((await qmp.execute("query-status", {})).status === "inmigrate") {
    await sleep(10);
  }
}

const SHORTENED_ARRAYS = new Set(["/vq[0]", "/vqs[0]", "/chip_config[1]"]);

/** Needs the trace event vmstate_save_state_loop. */
function listSavedArrays({ directory }: Qemu): ReadonlySet<string> {
  const log = readFileSync(join(directory, "log"), "utf8");
  return new Set(log.match(/(?<=virtqueues|modern_state|ICH9LPC)\/(vqs?|chip_config)\[\d+\]/g));
}

const findDifference = (one: Buffer, other: Buffer): number | undefined =>
  one.equals(other) ? undefined : one.findIndex((byte, at) => byte !== other[at]);

describe.each(builds)("$name", (build) => {
  const startBoth = (options: Omit<Options, "hasShim">): Promise<[stock: Qemu, withShim: Qemu]> =>
    Promise.all([start(build, { ...options, hasShim: false }), start(build, { ...options, hasShim: true })]);

  test.each([1, 200, 1024])("the state is that of stock QEMU, with a disk of %i queues", async (queuesCount) => {
    const [stock, fast] = await startBoth({ queuesCount });
    const shim = openShim(fast.pid);
    expect(shim.inactiveShortcuts.filter((line) => line.includes("unused"))).toEqual([]);
    shim.close();
    expect(findDifference(await save(fast), await save(stock))).toBeUndefined();
    await Promise.all([stock, fast].map((qemu) => writeRegisters(qemu, listWrites(queuesCount))));
    const state = await save(fast);
    expectMarks(state, fast);
    expect(findDifference(state, await save(stock))).toBeUndefined();
  });

  test.each([1, 200, 1024])("the shim's checkpoints follow a disk of %i queues, and a NIC's", async (queuesCount) => {
    const extra = [
      ...["-bios", writeHaltingBios(), "-netdev", "tap,id=tap,queues=4,script=no,downscript=no"],
      ...["-device", `virtio-net-pci,netdev=tap,mq=on,romfile=,addr=${NIC_SLOT}`],
    ];
    const qemu = await start(build, { hasShim: true, queuesCount, extra });
    const { pid, qmp, directory } = qemu;
    await qmp.execute("cont", {});
    const checkpointer = new ShimCheckpointer(pid, qmp, await Checkpointer.open(qmp, join(directory, "fifo")));
    const state = allocateState();
    await checkpointer.capture(() => undefined, state);
    for (const writes of [[], listWrites(queuesCount), ...NIC_WRITES, [`writeb ${DISK_REGISTERS + DEVICE.status} 0`]]) {
      await writeRegisters(qemu, writes);
      const { stateBytes, isByShim } = await checkpointer.capture(() => undefined, state);
      const expected = await save(qemu);
      findCacheRecordSpace(expected)?.set(encodeCacheRecord([]));
      expect([isByShim, stateBytes]).toEqual([true, expected.length]);
      expect(expected.includes("GAP!")).toBe(writes === NIC_WRITES[0] || writes === NIC_WRITES[1]);
      // The devices with clocks come earlier.
      const from = expected.indexOf("ich9_ahci");
      expect(findDifference(state.subarray(from, stateBytes), expected.subarray(from))).toBeUndefined();
    }
    await checkpointer.close();
  });

  test("a state loads alike with and without the shim", async () => {
    const queuesCount = 200;
    const primary = await start(build, { hasShim: true, queuesCount });
    await writeRegisters(primary, listWrites(queuesCount));
    await save(primary);
    const [stock, fast] = await startBoth({ queuesCount, extra: ["-incoming", `exec:cat ${primary.directory}/state`] });
    await Promise.all([stock, fast].map(waitForLoad));
    const loaded = await save(fast);
    expectMarks(loaded, fast);
    expect(findDifference(loaded, await save(stock))).toBeUndefined();
  });

  test("a save visits neither unused queues nor single bytes of the chipset", async () => {
    const qemu = await start(build, { hasShim: true, queuesCount: 1 });
    await qemu.qmp.execute("human-monitor-command", { "command-line": "trace-event vmstate_save_state_loop on" });
    await save(qemu);
    expect(listSavedArrays(qemu)).toEqual(SHORTENED_ARRAYS);
  });

  test("a standby loads with QEMU's own descriptions, and takes the shortcuts once it has run", async () => {
    const extra = ["-bios", writeHaltingBios()];
    const primary = await start(build, { hasShim: true, queuesCount: 1, extra });
    await save(primary);
    extra.push("-incoming", `exec:cat ${primary.directory}/state`, "-trace", "vmstate_load_state_field");
    const standby = await start(build, { hasShim: true, queuesCount: 1, extra });
    const { pid, qmp, directory } = standby;
    await waitForLoad(standby);
    const loaded = readFileSync(join(directory, "log"), "utf8").match(/(?<=virtio\/virtqueues:)\S+/g);
    expect(new Set(loaded)).toEqual(new Set(["vq"]));
    const shim = openShim(pid);
    shim.setMayRun(true);
    shim.close();
    await qmp.execute("cont", {});
    await qmp.execute("human-monitor-command", { "command-line": "trace-event vmstate_save_state_loop on" });
    const checkpointer = new ShimCheckpointer(pid, qmp, await Checkpointer.open(qmp, join(directory, "state.fifo")));
    const capture = (): Promise<unknown> => checkpointer.capture(() => undefined, allocateState());
    expect(await capture()).not.toHaveProperty("isByShim");
    expect(listSavedArrays(standby)).toEqual(SHORTENED_ARRAYS);
    expect(await capture()).toHaveProperty("isByShim", true); // After the self-test, which saves whole arrays.
    truncateSync(join(directory, "log"));
    expect(await capture()).toHaveProperty("isByShim", true);
    await checkpointer.close();
    expect(listSavedArrays(standby)).toEqual(new Set(["/vq[1]", "/vqs[1]", "/chip_config[1]"]));
  });

  test("with the speed-ups off, QEMU works as without the shim, and a checkpoint has the same state", async () => {
    const qemu = await start(build, { hasShim: true, queuesCount: 1, speedups: "off" });
    const shim = openShim(qemu.pid);
    expect(shim.inactiveShortcuts).toContainEqual(expect.stringMatching(/unused queue.*TWINRUN_SPEEDUPS/));
    shim.close();
    const path = "/machine/peripheral/serial-bus";
    expect(await qemu.qmp.execute("qom-get", { path, property: "ioeventfd" })).toBe(true);
    const checkpointer = await Checkpointer.open(qemu.qmp, join(qemu.directory, "fifo"));
    const state = allocateState();
    const { stateBytes } = await checkpointer.capture(() => undefined, state);
    await checkpointer.close();
    await qemu.qmp.execute("human-monitor-command", { "command-line": "trace-event vmstate_save_state_loop on" });
    expect(findDifference(state.subarray(0, stateBytes), await save(qemu))).toBeUndefined();
    expect(readFileSync(join(qemu.directory, "log")).includes("virtqueues/vq[1024]")).toBe(true);
  });

  test("virtio-serial and an unused SCSI controller have no eventfds unless the command line asks for them", async () => {
    const extra = ["-device", "virtio-serial-pci,id=explicit,ioeventfd=on"];
    const { qmp } = await start(build, { hasShim: true, queuesCount: 1, extra });
    const read = (id: string): Promise<unknown> =>
      qmp.execute("qom-get", { path: `/machine/peripheral/${id}`, property: "ioeventfd" });
    expect(await Promise.all(["serial-bus", "explicit", "scsi0"].map(read))).toEqual([false, true, false]);
  });

  test.each([
    "-device scsi-cd",
    "-object iothread,id=io -device virtio-scsi-pci,iothread=io",
    '-object iothread,id=io -device {"driver":"virtio-scsi-pci","iothread":"io"}',
  ])("SCSI has eventfds with %s", async (extra) => {
    const { qmp } = await start(build, { hasShim: true, queuesCount: 1, extra: extra.split(" ") });
    expect(await qmp.execute("qom-get", { path: "/machine/peripheral/scsi0", property: "ioeventfd" })).toBe(true);
  });
});
