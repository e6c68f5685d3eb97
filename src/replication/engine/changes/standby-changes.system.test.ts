/** A standby's stored position on real files: when the next engine trusts it, and what it reports to the primary. */
import { chmodSync, copyFileSync, existsSync, mkdtempSync, readFileSync, renameSync, rmSync } from "node:fs";
import { utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { UnmirroredWrites } from "../../../platform/qemu/unmirrored-writes.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { Generation } from "../../core/generation.ts";
import type { Message } from "../../core/messages.ts";
import { DiskChangeRecord } from "../disks/change-record.ts";
import { DirtyMap, GRANULE_BYTES } from "../disks/dirty-map.ts";
import { PrimaryDisks } from "../disks/primary-disks.ts";
import { StandbyDisk } from "../disks/standby-disk.ts";
import type { Guest } from "../guest/guest.ts";
import { listMissingSectors } from "./missing-writes.ts";
import { PrimaryChanges } from "./primary-changes.ts";
import { StandbyChanges } from "./standby-changes.ts";
import { type RecordedVolume, VolumeChangeRecord } from "./volume-record.ts";
import { syncAndStamp } from "./volume-stamp.ts";

const BYTES = 8 * GRANULE_BYTES;
const GENERATION: Generation = {
  term: 1,
  isOwner: false,
  recordVersion: 2,
  termStartVersion: 1,
  syncedVersion: 2,
  overrideTerm: 0,
};
/** Longer than a tick of the kernel's clock for file times. */
const TICK_MS = 20;

let directory = "";
const opened: StandbyDisk[] = [];
const imagePath = (): string => join(directory, "disk.raw");
const recordPath = (): string => join(directory, "db@b.changes");

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-changes-"));
  writeFileSync(imagePath(), Buffer.alloc(BYTES));
});

afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(opened.splice(0).map((disk) => disk.close()));
  rmSync(directory, { recursive: true });
});

type EngineOptions = Partial<RecordedVolume> & { readonly generation?: Generation };

async function startEngine({ generation = GENERATION, ...kind }: EngineOptions = {}) {
  const replica = { guest: "db", node: "b", disks: [{ id: "disk", path: imagePath() }], stateDirectory: directory };
  const record = new VolumeChangeRecord(replica, () => generation, silentLog);
  await record.load(generation);
  const disk = await StandbyDisk.open({ id: "disk", path: imagePath() });
  opened.push(disk);
  const plain = { isDevice: false, isInPod: false, isDisposable: false, deviceIdentity: undefined };
  const volume = { id: "disk", path: imagePath(), isReadOnly: false, file: disk.file, ...plain, ...kind };
  const sent: Message[] = [];
  const send = (message: Message): void => void sent.push(message);
  const changes = new StandbyChanges({ record, describe: () => volume, send, log: silentLog });
  await changes.open([disk]);
  return { record, disk, volume, changes, sent };
}

/** Receives epoch 5 of session `a`, and resolves when it was reported as durable. */
async function receive(options?: EngineOptions) {
  const engine = await startEngine(options);
  const progress = engine.changes.beginSession("a", [engine.disk]);
  const write = (): Promise<void> => {
    progress.beforeWrite();
    engine.disk.write(0, Buffer.alloc(512, 1));
    return engine.disk.settle();
  };
  await write();
  progress.onCommitted(5);
  while (!engine.sent.some((message) => message.tag === "durable" && message.epoch === 5)) {
    await sleep(5);
  }
  return { ...engine, write };
}

/** Starts another engine, and returns its response to a primary with this position. */
async function query(options?: EngineOptions, position = { session: "a", epoch: 5, isWriter: true }) {
  const { changes, disk, sent } = await startEngine(options);
  changes.beginSession("b", [disk]);
  changes.respond({ tag: "changesWanted", session: "b", positions: [position] });
  return sent;
}

const KNOWN = [{ tag: "changesEnd", session: "b", knownDisks: [0], doubts: [null] }];
const compared = (reason: string) => [{ tag: "changesEnd", session: "b", knownDisks: [], doubts: [reason] }];

test("the position survives a power loss during the writes of the next three seconds", async () => {
  // The clock stands ahead of the kernel's, and the time of the last write is set, so the speed of the host does not matter.
  const nowMs = Date.now() + 3_600_000;
  jest.spyOn(Date, "now").mockReturnValue(nowMs);
  const setWriteTime = (afterMs: number): void => utimesSync(imagePath(), 0, (nowMs + afterMs) / 1_000);
  const inPod = { isInPod: true };
  const { write } = await receive(inPod);
  await write();
  setWriteTime(2_990);
  expect(await query(inPod)).toEqual(KNOWN);
  expect(await query(inPod, { session: "a", epoch: 6, isWriter: true })).toEqual(compared("NoCommonPosition"));
  setWriteTime(3_010);
  expect(await query(inPod)).toEqual(compared("Modified"));
});

test("a write after a power loss is noticed", async () => {
  jest.spyOn(Date, "now").mockReturnValue(Date.now() - 10_000);
  await receive();
  await sleep(TICK_MS);
  writeFileSync(imagePath(), "x", { flag: "r+" });
  expect(await query()).toEqual(compared("Modified"));
});

test("an image that was found empty is compared, even if its time is that of the last writes before a power loss", async () => {
  await receive();
  writeFileSync(imagePath(), Buffer.alloc(BYTES));
  expect(await query({ isLost: true })).toEqual(compared("Replaced"));
});

const edits: Readonly<Record<string, () => void>> = {
  "written to": () => writeFileSync(imagePath(), "x", { flag: "r+" }),
  "restored with an earlier time": () => utimesSync(imagePath(), 1_000, 1_000),
  replaced: () => {
    copyFileSync(imagePath(), `${imagePath()}.new`);
    renameSync(`${imagePath()}.new`, imagePath());
  },
};

test.each(Object.keys(edits).flatMap((edit) => [false, true].map((isInPod) => ({ edit, isInPod }))))(
  "an image that was $edit while the VM was off is compared, and loses its clean stop (in a pod: $isInPod)",
  async ({ edit, isInPod }) => {
    const { changes } = await receive({ isInPod });
    await changes.close(true, { epoch: 7, cleanStop: { term: 1 } });
    expect(await query({ isInPod })).toEqual(KNOWN);
    expect((await startEngine({ isInPod })).record.cleanStop).toEqual({ term: 1 });
    await sleep(TICK_MS);
    edits[edit]?.();
    expect(await query({ isInPod })).toEqual(compared("Modified"));
    expect((await startEngine({ isInPod })).record.cleanStop).toBeUndefined();
  },
);

test("the kubelet may change the permissions of an image", async () => {
  await (await receive({ isInPod: true })).changes.close(true);
  await sleep(TICK_MS);
  chmodSync(imagePath(), 0o660);
  expect(await query({ isInPod: true })).toEqual(KNOWN);
});

test("a block device is trusted only while the same QEMU has it open, and the VM was not off", async () => {
  const device = { isDevice: true, deviceIdentity: "one" };
  const { changes } = await receive(device);
  expect(await query(device)).toEqual(KNOWN);
  expect(await query({ ...device, deviceIdentity: "other" })).toEqual(compared("BlockDevice"));
  expect(await query({ ...device, deviceIdentity: undefined })).toEqual(compared("BlockDevice"));
  await changes.close(true);
  expect(await query(device)).toEqual(compared("BlockDevice"));
});

test.each([{ term: 2 }, { syncedVersion: 4 }, { overrideTerm: 1 }])(
  "a record is stale once an older release has advanced the generation to %j",
  async (change) => {
    await receive();
    expect(await query({ generation: { ...GENERATION, ...change } })).toEqual(compared("NoRecord"));
  },
);

test.each([
  ["truncated", (text: string) => text.slice(0, -9)],
  ["changed", (text: string) => text.replace('"epoch":5', '"epoch":6')],
  ["empty", () => ""],
])("a record that is %s is not trusted", async (_, damage) => {
  await receive();
  writeFileSync(recordPath(), damage(readFileSync(recordPath(), "utf8")));
  expect(await query()).toEqual(compared("NoRecord"));
});

test("a standby that may have a part of later epochs is no starting point for a primary", async () => {
  await receive();
  const { record, volume } = await startEngine();
  expect(record.verify([volume], "primary")).toBeUndefined();
});

test("the record of an earlier session is gone before a new one writes", async () => {
  await (await receive()).changes.close(true, { epoch: 7, cleanStop: { term: 1 } });
  const { changes, disk, record } = await startEngine();
  changes.beginSession("b", [disk]).beforeWrite();
  expect(await disk.runInOrder(() => Promise.resolve(existsSync(recordPath())))).toBe(false);
  expect(record.cleanStop).toBeUndefined();
  await changes.close(false);
});

test("a former primary reports its own changes, and the part by which the disk has grown", async () => {
  const { record, volume } = await startEngine();
  const changed = new DirtyMap(BYTES - 2 * GRANULE_BYTES);
  changed.mark(GRANULE_BYTES, 1);
  const disks = [{ id: "disk", bytes: changed.diskBytes, stamp: await syncAndStamp(volume), changed }];
  await record.store({ positions: [{ session: "a", epoch: 5, isWriter: true }], disks, isExact: true, isVmOff: false });
  expect(await query({}, { session: "a", epoch: 5, isWriter: false })).toEqual([
    { tag: "changedRuns", session: "b", disk: 0, runs: [1, 1, 6, 2] },
    ...KNOWN,
  ]);
});

test.each([
  ["an image has the received writes as its changes", false, 1],
  ["a block device is compared, because its peer may be a reverted image", true, undefined],
])("after a failover, %s", async (_, isDevice, expectedCount) => {
  jest.spyOn(UnmirroredWrites.prototype, "startRecording").mockResolvedValue();
  jest.spyOn(UnmirroredWrites.prototype, "collect").mockResolvedValue([]);
  const { changes, disk, record } = await startEngine({ isDevice });
  const progress = changes.beginSession("a", [disk]);
  progress.onCommitted(5);
  progress.beforeWrite({ tag: "diskZero", epoch: 6, payloadBytes: 24, disk: 0, offset: 0, bytes: 512 });
  progress.onCommitted(6);
  const received = changes.readReceived();
  changes.reset();
  await changes.close(false);

  const options = { runDirectory: directory, record, generation: () => GENERATION, describe: () => [], log: silentLog };
  const primary = new PrimaryChanges(options);
  const found = { pid: process.pid, qemuRoot: "/", sharedDirectory: directory };
  const guest = { found, disks: [], isIncoming: true } as unknown as Guest;
  const disks = { sizes: [{ id: "disk", bytes: BYTES }], changes: new DiskChangeRecord([BYTES]) };
  await primary.beforeTakeover(guest, [BYTES], { session: "a", epoch: 6, isWriter: false }, received);
  primary.onMirrorsStarted(guest, disks as unknown as PrimaryDisks);
  await primary.collected;
  await record.discard();
  expect(disks.changes.read(0)?.dirtyCount).toBe(expectedCount);
});

test("a disk without a bitmap is the only one that is compared after a takeover, but not after a lost mirror", async () => {
  jest.spyOn(UnmirroredWrites.prototype, "startRecording").mockResolvedValue();
  jest.spyOn(UnmirroredWrites.prototype, "collect").mockResolvedValue([0]);
  const { record } = await startEngine();
  const options = { runDirectory: directory, record, generation: () => GENERATION, describe: () => [], log: silentLog };
  const primary = new PrimaryChanges(options);
  const found = { pid: process.pid, qemuRoot: "/", sharedDirectory: directory };
  const sizes = ["cdrom", "grown", "data"].map((id) => ({ id, bytes: BYTES, isReadOnly: id === "cdrom" }));
  const guest = { found, disks: sizes, isIncoming: true } as unknown as Guest;
  const changes = new DiskChangeRecord([BYTES, BYTES, BYTES]);
  const disks = { sizes, changes } as unknown as PrimaryDisks;
  const listKnown = async (): Promise<string[]> => {
    primary.onMirrorsStarted(guest, disks);
    await primary.collected;
    await record.discard();
    return sizes.filter((_, index) => changes.isKnown(index)).map(({ id }) => id);
  };
  await primary.beforeTakeover(guest, [BYTES, BYTES, BYTES], { session: "a", epoch: 6, isWriter: false });
  expect(await listKnown()).toEqual(["cdrom", "data"]);
  expect(await listKnown()).toEqual([]);
});

test("a block device reports which of its last writes it has lost", async () => {
  const device = { isDevice: true };
  const { changes, disk } = await startEngine(device);
  const progress = changes.beginSession("a", [disk]);
  const write = (offset: number, data: Buffer): void => {
    progress.beforeWrite({ tag: "diskWrite", disk: 0, offset, data });
    disk.write(offset, data);
  };
  write(512, Buffer.alloc(512, 1));
  write(0, Buffer.alloc(4096, 2));
  write(8192 + 512, Buffer.alloc(512, 3));
  progress.onCommitted(5);
  await changes.close(false);
  const listMissing = async () => {
    const next = await startEngine(device);
    return next.changes.describe([next.disk]).disks[0]?.missingWrites;
  };
  expect(await listMissing()).toEqual([]);
  writeFileSync(imagePath(), Buffer.alloc(BYTES));
  expect(await listMissing()).toEqual([0, 8192 + 512]);
  // Later writes of the VM may have changed them, which only the primary knows.
  const next = await startEngine(device);
  expect(next.changes.describe([next.disk]).disks[0]?.doubt).toBe("BlockDevice");
});

test("an engine has no doubt about a block device that it has written to itself", async () => {
  const { changes, disk } = await receive({ isDevice: true });
  expect(changes.describe([disk]).disks).toMatchObject([{ doubt: null }]);
});

test("a block device that its QEMU has kept open is compared once it lacks one of its last writes", async () => {
  const device = { isDevice: true, deviceIdentity: "boot/1/1" };
  const { changes, disk } = await startEngine(device);
  const progress = changes.beginSession("a", [disk]);
  const data = Buffer.alloc(512, 1);
  progress.beforeWrite({ tag: "diskWrite", disk: 0, offset: 512, data });
  disk.write(512, data);
  progress.onCommitted(5);
  await changes.close(false);
  expect(await query(device)).toEqual(KNOWN);
  writeFileSync(imagePath(), Buffer.alloc(BYTES));
  expect(await query(device)).toEqual(compared("BlockDevice"));
});

test("a former primary's block device counts as modified if it has lost one of its last writes", async () => {
  const device = { isDevice: true };
  const { record, volume } = await startEngine(device);
  const disks = await PrimaryDisks.open([{ id: "disk", path: imagePath() }] as never);
  Object.assign(disks.opened[0] ?? {}, device);
  const data = Buffer.alloc(BYTES).fill(1, 512, 1024);
  writeFileSync(imagePath(), data);
  disks.writeDisk(0, 512, data.subarray(512, 1024));
  const options = { runDirectory: directory, record, generation: () => GENERATION, describe: () => [volume] };
  await new PrimaryChanges({ ...options, log: silentLog }).storeWithVolumes(disks, { isVmOff: false });
  await disks.close();
  const findDoubt = async () => {
    const next = await startEngine(device);
    return next.changes.describe([next.disk]).disks[0]?.doubt;
  };
  expect(await findDoubt()).toBe("BlockDevice");
  writeFileSync(imagePath(), Buffer.alloc(BYTES));
  expect(await findDoubt()).toBe("Modified");
});

test("a block device that has lost one of its last writes no longer holds the end of a clean stop", async () => {
  const device = { isDevice: true };
  const { changes, disk } = await startEngine(device);
  const data = Buffer.alloc(512, 1);
  changes.beginSession("a", [disk]).beforeWrite({ tag: "diskWrite", disk: 0, offset: 512, data });
  disk.write(512, data);
  await changes.close(true, { epoch: 7, cleanStop: { term: 1 } });
  expect((await startEngine(device)).record.cleanStop).toEqual({ term: 1 });
  writeFileSync(imagePath(), Buffer.alloc(BYTES));
  expect((await startEngine(device)).record.cleanStop).toBeUndefined();
});

test("a primary forgets its last writes when its mirrors start again, because it has missed the writes in between", async () => {
  const disks = await PrimaryDisks.open([{ id: "disk", path: imagePath(), isReadOnly: true }] as never);
  Object.assign(disks.opened[0] ?? {}, { isDevice: true });
  disks.writeDisk(0, 512, Buffer.alloc(512, 1));
  const before = disks.readLastWrites("disk");
  await disks.startMirrors({} as never, { own: join(directory, "mirror.sock") } as never);
  await disks.close();
  expect([before?.length, disks.readLastWrites("disk")]).toEqual([1, []]);
});

test("a record that is distrusted while the last writes are being read is not offered", async () => {
  await (await receive()).changes.close(false);
  const { changes, disk } = await startEngine();
  expect(changes.describe([disk]).positions).toHaveLength(1);
  const opening = changes.open([disk]);
  changes.reset();
  await opening;
  expect(changes.describe([disk]).positions).toEqual([]);
});

test("a sector that cannot be read does not count as lost", async () => {
  const disk = await StandbyDisk.open({ id: "disk", path: imagePath() });
  const sectors = [{ offset: 0, hash: 1 }];
  expect(await listMissingSectors(disk, sectors)).toEqual([0]);
  await disk.close();
  expect(await listMissingSectors(disk, sectors)).toEqual([]);
});

test("a position is stored on request, as soon as its epoch is committed", async () => {
  const { changes, disk, sent } = await startEngine();
  const progress = changes.beginSession("a", [disk]);
  const storeThrough = (epoch: number) => new Promise<void>((resolve) => changes.afterStoring(epoch, resolve));
  progress.onCommitted(5);
  await storeThrough(4);
  const stored = storeThrough(7);
  progress.onCommitted(6);
  await sleep(TICK_MS);
  progress.onCommitted(7);
  await stored;
  expect(sent.at(-1)).toEqual({ tag: "durable", session: "a", epoch: 7 });
  await changes.close(false);
});
