/** The write cache setting that a guest makes in a disk moves with its device state, in real QEMUs and on every bus. */
import { afterEach, describe, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openShim } from "../../src/platform/memory/shim.ts";
import { encodeCacheRecord, findCacheRecordSpace, readCacheRecord } from "../../src/platform/qemu/cache-record.ts";
import { allocateState, Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { ShimCheckpointer } from "../../src/platform/qemu/shim-checkpointer.ts";
import { resetMachine, Standby } from "../../src/platform/qemu/standby.ts";
import { completeCacheRecord, readWriteThroughDisks } from "../../src/platform/qemu/write-cache.ts";
import { failureWith } from "../fixtures/messages.ts";
import { DISK_DRIVERS, runScsi } from "../fixtures/replication/disk-drivers.ts";
import { cloneMemory, GuestQemu, provideContractBuilds, type QemuBuild } from "../fixtures/replication/guest-qemu.ts";

type Bus = keyof typeof DISK_DRIVERS;
type Options = { readonly extra?: readonly string[]; readonly hasShim?: boolean; readonly scsiBytes?: number };

const MIB = 2 ** 20;
const BUSES = ["virtio", "scsi", "sata"] as const;
const [GOOD, CHECK_CONDITION] = [0, 2];
let resources = new AsyncDisposableStack();

afterEach(async () => {
  await resources.disposeAsync();
  resources = new AsyncDisposableStack();
});

const nullDrive = (name: string): string[] => ["-blockdev", `null-co,node-name=${name},read-zeroes=on`];

/** The VM has a disk on each bus. Its firmware halts, so only the test drives them. */
async function start(
  build: QemuBuild,
  { extra = [], hasShim = true, scsiBytes = 2 * MIB }: Options = {},
): Promise<GuestQemu> {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-cache-"));
  resources.defer(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "bios"), Buffer.alloc(2 ** 16, 0xf4));
  writeFileSync(join(directory, "scsi"), Buffer.alloc(scsiBytes));
  const args = [
    ...["-bios", join(directory, "bios"), "-qtest", `unix:${directory}/qtest,server=on,wait=off`, "-qtest-log", "none"],
    ...["-blockdev", `file,node-name=scsi-drive,filename=${directory}/scsi`],
    ...["virtio-drive", "sata-drive"].flatMap(nullDrive),
    ...BUSES.flatMap((bus) => DISK_DRIVERS[bus].listDevices(`${bus}-drive`)),
    ...extra,
  ];
  const guest = await GuestQemu.start({ build, directory, machine: "q35", memoryMiB: 16, extra: args, hasShim });
  resources.defer(() => guest.kill());
  return guest;
}

async function startSource(build: QemuBuild, off: readonly Bus[], options?: Options): Promise<GuestQemu> {
  const guest = await start(build, options);
  for (const bus of BUSES) {
    await DISK_DRIVERS[bus].start(guest);
  }
  await setCaches(guest, off);
  return guest;
}

async function listOff({ qmp }: GuestQemu): Promise<readonly Bus[]> {
  const devices = await readWriteThroughDisks(qmp);
  return BUSES.filter((bus) => devices.includes(DISK_DRIVERS[bus].qdev));
}

async function setCaches(guest: GuestQemu, off: readonly Bus[]): Promise<void> {
  for (const bus of BUSES) {
    await DISK_DRIVERS[bus].setCache(guest, !off.includes(bus));
  }
  expect(await listOff(guest)).toEqual(off);
}

/** Returns a function that takes a checkpoint. The first is the monitor's, and the later ones are the shim's. */
async function openCheckpoints({ pid, qmp, directory }: GuestQemu): Promise<() => Promise<Buffer>> {
  const shim = resources.adopt(openShim(pid), (opened) => opened.close());
  const monitor = await Checkpointer.open(qmp, join(directory, "state.fifo"), { shim });
  const checkpointer = resources.adopt(new ShimCheckpointer(pid, qmp, monitor), (opened) => opened.close());
  let count = 0;
  return async () => {
    const state = allocateState();
    const { stateBytes, isByShim = false } = await checkpointer.capture(() => undefined, state);
    expect(isByShim).toBe((count += 1) > 1);
    return state.subarray(0, stateBytes);
  };
}

/** A state without a record, as an earlier release may have stored it. */
async function saveUnrecorded({ qmp, directory }: GuestQemu): Promise<Buffer> {
  const checkpointer = await Checkpointer.open(qmp, join(directory, "fifo"));
  const state = allocateState();
  const { stateBytes } = await checkpointer.capture(() => undefined, state).finally(() => checkpointer.close());
  expect(readCacheRecord(state.subarray(0, stateBytes))).toBeUndefined();
  return state.subarray(0, stateBytes);
}

async function startTarget(
  build: QemuBuild,
  source: GuestQemu,
  { extra = [], hasShim = true }: Options = {},
): Promise<{ readonly target: GuestQemu; readonly standby: Standby }> {
  const target = await start(build, { extra: [...extra, "-S", "-incoming", "defer"], hasShim });
  cloneMemory(source, target);
  return { target, standby: await Standby.prepare(target.qmp, join(target.directory, "incoming")) };
}

async function failOver(build: QemuBuild, source: GuestQemu, state: Buffer, options?: Options): Promise<GuestQemu> {
  const { target, standby } = await startTarget(build, source, options);
  await standby.activate(state);
  expect(await target.qmp.execute("query-status", {})).toMatchObject({ status: "running" });
  return target;
}

describe.each(await provideContractBuilds())("$name", (build) => {
  test.each(BUSES)("the cache of a %s disk is as it was at the checkpoint, in one move after another", async (bus) => {
    const others = BUSES.filter((other) => other !== bus);
    const first = await startSource(build, [bus]);
    const byMonitor = await (await openCheckpoints(first))();
    const { target: second, standby } = await startTarget(build, first);
    await DISK_DRIVERS[bus].setCache(first, true);
    await standby.activate(byMonitor);
    expect(await listOff(second)).toEqual([bus]);

    const checkpoint = await openCheckpoints(second);
    await checkpoint();
    await checkpoint();
    await setCaches(second, others);
    const byShim = await checkpoint();
    const third = await startTarget(build, second);
    await DISK_DRIVERS[bus].setCache(second, false);
    await third.standby.activate(byShim);
    expect(await listOff(third.target)).toEqual(others);
  });

  test("a reset turns only the cache of virtio on again, and a move retains that", async () => {
    const source = await startSource(build, BUSES);
    for (const bus of BUSES) {
      await DISK_DRIVERS[bus].start(source);
    }
    const target = await failOver(build, source, await (await openCheckpoints(source))());
    expect([await listOff(source), await listOff(target)]).toEqual([
      ["scsi", "sata"],
      ["scsi", "sata"],
    ]);
  });

  test.each([
    [false, CHECK_CONDITION],
    [true, GOOD],
  ])(
    "a target's SCSI image is enlarged; with reset %s, a write to the new part has status %i",
    async (resets, status) => {
      const source = await startSource(build, []);
      const target = await start(build, { extra: ["-S", "-incoming", "defer"], scsiBytes: MIB });
      truncateSync(join(target.directory, "scsi"), 2 * MIB);
      await target.qmp.execute("nbd-server-start", {
        addr: { type: "unix", data: { path: join(target.directory, "nbd") } },
        "max-connections": 0,
      });
      const exported = { type: "nbd", id: "scsi", "node-name": "scsi-drive", name: "scsi", writable: true } as const;
      await target.qmp.execute("block-export-add", exported);
      await (resets ? resetMachine(target.qmp) : undefined);
      await target.qmp.execute("nbd-server-stop", {});
      cloneMemory(source, target);
      const standby = await Standby.prepare(target.qmp, join(target.directory, "incoming"));
      await standby.activate(await (await openCheckpoints(source))());
      const writeLastBlock = [0x2a, 0, 0, 0, 0x0f, 0xff, 0, 0, 1, 0];
      expect(await runScsi(target, writeLastBlock, Buffer.alloc(512))).toBe(status);
    },
  );

  test("the setting of a USB disk moves too", async () => {
    const usb = (cache: string): Options => ({
      extra: [
        "-drive",
        `if=none,id=usb,driver=null-co,cache=${cache}`,
        "-device",
        "qemu-xhci",
        "-device",
        "usb-storage,drive=usb",
      ],
    });
    const source = await startSource(build, [], usb("writethrough"));
    const target = await failOver(build, source, await (await openCheckpoints(source))(), usb("writeback"));
    const off = await readWriteThroughDisks(source.qmp);
    expect(off).toHaveLength(1);
    expect([await readWriteThroughDisks(target.qmp), await listOff(target)]).toEqual([
      expect.arrayContaining([...off]),
      [],
    ]);
  });

  test.each([
    [[], ["scsi"]],
    [BUSES, BUSES],
  ] as const)("without a record, a VM whose caches %j are off resumes with %j off", async (before, after) => {
    const source = await startSource(build, before);
    expect(await listOff(await failOver(build, source, await saveUnrecorded(source)))).toEqual(after);
  });

  test("a record that names an unknown disk counts as none", async () => {
    const source = await startSource(build, []);
    const state = await saveUnrecorded(source);
    findCacheRecordSpace(state)?.set(encodeCacheRecord(["renamed"]));
    expect(await listOff(await failOver(build, source, state))).toEqual(["scsi"]);
  });

  test.each([[[]], [["scsi"]]] as const)("a switchover from a QEMU without the shim retains %j off", async (off) => {
    const source = await startSource(build, off, { hasShim: false });
    await source.qmp.execute("stop", {});
    const state = await saveUnrecorded(source);
    await completeCacheRecord(source.qmp, state);
    const { target, standby } = await startTarget(build, source);
    await standby.load(state);
    expect(await listOff(target)).toEqual(off);
  });

  test("stock QEMU loads a record and loses the settings, and the next move repairs virtio and SATA", async () => {
    const source = await startSource(build, BUSES);
    const recorded = await (await openCheckpoints(source))();
    const { target: stock, standby } = await startTarget(build, source, { hasShim: false });
    await expect(standby.load(recorded)).rejects.toThrow(
      failureWith("WriteCacheOn", DISK_DRIVERS.virtio.qdev, "scsi", "sata"),
    );
    await standby.activate(recorded);
    expect(await listOff(stock)).toEqual([]);

    await stock.qmp.execute("stop", {});
    const state = await saveUnrecorded(stock);
    await completeCacheRecord(stock.qmp, state);
    expect(await listOff(await failOver(build, stock, state))).toEqual(["virtio", "sata"]);
  });

  test.each([
    [14, []],
    [15, ["scsi"]],
  ])("%i write-through disks stay so, and the other disks have %j off", async (count, others) => {
    const names = Array.from({ length: count }, (_, index) => `more${index}`);
    const disks = (cache: string): Options => ({
      extra: names.flatMap((name) => [
        ...nullDrive(name),
        ...["-device", `scsi-hd,id=${name}-disk,bus=hba.0,drive=${name},write-cache=${cache}`],
      ]),
    });
    const source = await startSource(build, [], disks("off"));
    const target = await failOver(build, source, await (await openCheckpoints(source))(), disks("on"));
    const off = await readWriteThroughDisks(target.qmp);
    expect([off.filter((name) => name.startsWith("more")).length, await listOff(target)]).toEqual([count, others]);
  });
});
