/** Tests of the recovery source: each point equals the disks at its cut, whatever happened before. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { until } from "../../../../test/fixtures/replication/agent-host.ts";
import { MinimalCourier } from "../../../../test/fixtures/recovery/minimal-courier.ts";
import { present } from "../../../lib/assert.ts";
import { Random } from "../../../lib/random.ts";
import type { RecoverySpec } from "../../core/journal/recovery-spec.ts";
import {
  CHANGED_BLOCKS_HEADER_FILE,
  type ChangedBlocksHeader,
  SOURCE_SOCKET,
  type SourceSegment,
} from "../../core/journal/source-port.ts";
import { areUnmodified } from "../../../platform/linux/file-stamp.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { RecoverySource } from "./recovery-source.ts";
import type { SourceDisks } from "./source-disks.ts";
import { WRITE_LOG_LIMITS, type WriteLogLimits } from "./write-log.ts";

const SIZES = [40 * GRANULE_BYTES + 512, 9 * GRANULE_BYTES];
const random = new Random(7);
let directory: string;
/** The content of the guest's disks. */
let contents: Buffer[];
/** The guest's writes, in order. */
let written: { readonly disk: number; readonly offset: number; readonly data: Buffer }[];
let source: RecoverySource;
let courier: MinimalCourier;
/** The freeze requests sent to the primary. */
let requests: string[];
/** The number of points announced to the other side. */
let announcedCount: number;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-recovery-"));
  contents = SIZES.map((bytes, disk) => {
    writeFileSync(pathOf(disk), "");
    truncateSync(pathOf(disk), bytes);
    return Buffer.alloc(bytes);
  });
  written = [];
  requests = [];
  announcedCount = 0;
  source = start();
  courier = new MinimalCourier();
});

afterEach(async () => {
  courier.close();
  await source.close();
  rmSync(directory, { recursive: true });
});

const pathOf = (disk: number): string => join(directory, `disk${disk}`);
const socketPath = (): string => join(directory, SOURCE_SOCKET);
const order = (): RecoverySpec => ({ directory: join(directory, "logs") }) as RecoverySpec;

function start({
  limits,
  ...disks
}: Partial<SourceDisks> & { readonly limits?: Partial<WriteLogLimits> } = {}): RecoverySource {
  const started = new RecoverySource({
    guest: "web",
    runDirectory: directory,
    log: silentLog,
    term: () => 3,
    sendToPeer: () => {
      announcedCount += 1;
      return false;
    },
    requestFreeze: (request) => {
      requests.push(request);
      return true;
    },
    group: {
      sendToAgent: (update) => requests.push(update),
      delayAcknowledgements: (isHeld) => requests.push(isHeld ? "hold" : "release"),
    },
    onSenderRoleChanged: () => undefined,
    limits: { ...WRITE_LOG_LIMITS, ...limits },
  });
  started.configure(order());
  started.setSide({ as: "primary", session: undefined, maySend: true });
  started.openDisks({
    disks: SIZES.map((bytes, disk) => ({ id: `disk${disk}`, bytes, path: pathOf(disk) })),
    writer: "1/1",
    writerBefore: null,
    settle: () => Promise.resolve(),
    ...disks,
  });
  return started;
}

/** Like QEMU, writes to the disk first and then notifies the engine. */
async function write(count: number): Promise<void> {
  const files = await Promise.all(SIZES.map((_, disk) => open(pathOf(disk), "r+")));
  for (let done = 0; done < count; done += 1) {
    const disk = random.below(SIZES.length);
    const sectors = (SIZES[disk] ?? 0) / 512;
    const first = random.below(sectors);
    const length = 512 * Math.min(sectors - first, random.between(1, 200));
    const data = random.chance(0.2) ? Buffer.alloc(length) : Buffer.alloc(length, `${random.uint32()}`);
    await files[disk]?.write(data, 0, length, 512 * first);
    data.copy(contents[disk] ?? data, 512 * first);
    written.push({ disk, offset: 512 * first, data });
    if (data[0] === 0) {
      source.zeroDisk(disk, 512 * first, length);
    } else {
      source.writeDisk(disk, 512 * first, data);
    }
  }
  await Promise.all(files.map((file) => file.close()));
}

/** Creates and checks a point while the guest writes. */
async function expectPoint(): Promise<{ readonly wasKnown: boolean; readonly copiedCount: number }> {
  const point = await courier.takePoint();
  expect(courier.images.map((image, disk) => image.equals(contents[disk] ?? image))).toEqual([true, true]);
  return point ?? { wasKnown: false, copiedCount: -1 };
}

test("after a first copy a point is the log alone, and its files are removed when it is stored", async () => {
  await write(50);
  expect(await courier.connect(socketPath())).toBe(true);
  expect(await expectPoint()).toMatchObject({ wasKnown: false, copiedCount: 50 });
  for (let round = 0; round < 5; round += 1) {
    await write(30);
    expect(await expectPoint()).toMatchObject({ copiedCount: 0 });
  }
  expect(source.report).toMatchObject({ hasDuty: true, isLogFull: false });
  await write(1);
  await courier.takePoint();
  const countFiles = (): number => readdirSync(join(directory, "logs"), { recursive: true }).length;
  await until("the logs of kept points are removed", () => countFiles() < 5 || undefined);
});

test("data that a dead courier had not delivered is marked for the next one", async () => {
  await courier.connect(socketPath());
  await expectPoint();
  await write(20);
  await courier.cut(); // The courier dies with that segment.
  await write(3);
  await courier.connect(socketPath());
  const point = await expectPoint();
  expect(point.wasKnown).toBe(true);
  expect(point.copiedCount).toBeGreaterThan(0);
  expect(point.copiedCount).toBeLessThan(50);
});

test("a point that is made while the guest writes is what its disks held at one instant", async () => {
  await write(50);
  await courier.connect(socketPath());
  for (let round = 0; round < 5; round += 1) {
    const held = contents.map((content) => Buffer.from(content));
    const isPoint = (): boolean => courier.images.every((image, disk) => image.equals(held[disk] ?? image));
    const first = written.length;
    const taking = { isOver: false };
    void courier.takePoint().then(() => {
      taking.isOver = true;
    });
    while (!taking.isOver) {
      await write(1);
    }
    // After one of the writes that were done meanwhile, of either disk, and none of those that followed it.
    const meanwhile = written.slice(first);
    while (!isPoint() && meanwhile.length > 0) {
      const { disk = 0, offset = 0, data } = meanwhile.shift() ?? {};
      data?.copy(present(held[disk], "a disk"), offset);
    }
    expect(isPoint()).toBe(true);
    expect(written.length).toBeGreaterThan(first);
  }
});

test("[journal-limit] a log at its limit becomes marks, and the next segment has one again", async () => {
  await source.close();
  source = start({ limits: { bytesMax: 1024 * 1024 } });
  await courier.connect(socketPath());
  await expectPoint();
  await write(100);
  expect(source.report).toMatchObject({ isLogFull: true });
  expect((await expectPoint()).copiedCount).toBeGreaterThan(0);
  await write(3);
  expect(await expectPoint()).toMatchObject({ copiedCount: 0 });
});

test("[journal-unwritable] a directory that cannot be written to costs the log, and nothing else", async () => {
  writeFileSync(join(directory, "logs"), "in the way");
  await courier.connect(socketPath());
  await expectPoint();
  await write(10);
  expect((await expectPoint()).copiedCount).toBeGreaterThan(0);
});

test("only the logs of earlier engines are removed, also if the directory is the one with the VM's disks", async () => {
  await source.close();
  const own = ["web/disk.img", "web/20270104/disk.img", "web/tpm/1.log"].map((name) => join(directory, "logs", name));
  const left = join(directory, "logs/web/0123abcd/1.log");
  for (const path of [...own, left]) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, "");
  }
  source = start();
  await source.close();
  expect([own.filter((path) => existsSync(path)), existsSync(dirname(left))]).toEqual([own, false]);
  source = start();
});

test("[journal-restart] the next engine has the changed blocks, unless the disks may have been written in between", async () => {
  await courier.connect(socketPath());
  await expectPoint();
  await courier.cut(); // Returns only after the engine has processed the point's confirmation.
  await write(5);
  await source.close();
  source = start({ writerBefore: "1/1" });
  await courier.connect(socketPath());
  expect((await expectPoint()).wasKnown).toBe(true);
  await write(5);
  await source.close();
  source = start({ writerBefore: null });
  await courier.connect(socketPath());
  expect((await expectPoint()).wasKnown).toBe(false);
});

/** Shuts the VM down, lets `whileOff` act, and returns whether the next point is made without a comparison. */
async function isKnownAfterStop(isInPod: boolean, whileOff: () => void): Promise<boolean> {
  const root = isInPod ? `/proc/${process.pid}/root` : "";
  const disks = SIZES.map((bytes, disk) => ({ id: `disk${disk}`, bytes, path: root + pathOf(disk) }));
  await source.close();
  source = start({ disks });
  await courier.connect(socketPath());
  await write(20);
  await expectPoint();
  await courier.cut();
  const opened = await Promise.all(disks.map(async (disk) => ({ ...disk, file: await open(disk.path) })));
  await source.saveFinalPoint(opened, true);
  await Promise.all([source.close(), ...opened.map(({ file }) => file.close())]);
  await sleep(20); // File times advance with the kernel's tick.
  whileOff();
  contents = SIZES.map((_, disk) => readFileSync(pathOf(disk)));
  source = start({ disks, writer: "2/2" });
  await courier.connect(socketPath());
  return (await expectPoint()).wasKnown;
}

test("the stamp of an image in a pod outlasts the kubelet's change of its permissions", async () => {
  expect(await isKnownAfterStop(true, () => chmodSync(pathOf(0), 0o660))).toBe(true);
});

test.each([false, true])("the stamp of an image that was refilled does not match (in a pod: %s)", async (isInPod) => {
  const { atime, mtime } = statSync(pathOf(0));
  const revert = (): void => {
    writeFileSync(pathOf(0), Buffer.alloc(SIZES[0] ?? 0));
    utimesSync(pathOf(0), atime, mtime);
  };
  expect(await isKnownAfterStop(isInPod, revert)).toBe(false);
});

test("the stamps of 0.2.0 and 0.3.0 are accepted", async () => {
  const writeOldStamps = (): void => {
    const path = join(directory, CHANGED_BLOCKS_HEADER_FILE);
    const stats = SIZES.map((_, disk) => statSync(pathOf(disk), { bigint: true }));
    const [disk0, disk1] = stats.map(({ dev, ino, size, ctimeNs }) => [dev, ino, size, ctimeNs].join(":"));
    const header = JSON.parse(readFileSync(path, "utf8")) as object;
    writeFileSync(path, JSON.stringify({ ...header, stamps: { disk0, disk1 } }));
  };
  expect(await isKnownAfterStop(true, writeOldStamps)).toBe(true);
});

test("a QEMU whose disks are reopened retains their marks", async () => {
  await courier.connect(socketPath());
  await write(20);
  await expectPoint();
  await courier.cut();
  const disks = SIZES.map((bytes, disk) => ({ id: `disk${disk}`, bytes, path: pathOf(disk) }));
  source.openDisks({ disks, writer: "1/1", writerBefore: null, settle: () => Promise.resolve() });
  await courier.connect(socketPath());
  expect((await expectPoint()).wasKnown).toBe(true);
});

test.each([
  ["two primaries", { writer: "1/1" }, { writer: "2/2" }],
  ["two standbys", { writer: null, standby: "1/1" }, { writer: null, standby: "2/2" }],
  ["a standby and a primary that boots", { writer: null, standby: "1/1" }, { writer: "2/2" }],
])("disks that were rewritten between the QEMUs of %s in one engine are compared", async (_, first, second) => {
  const disks = SIZES.map((bytes, disk) => ({ id: `disk${disk}`, bytes, path: pathOf(disk) }));
  const common = { disks, writerBefore: null, settle: () => Promise.resolve() };
  source.openDisks({ ...common, ...first });
  await courier.connect(socketPath());
  await write(20);
  await expectPoint();
  await courier.cut();
  await sleep(20); // File times advance with the kernel's tick.
  contents[0]?.fill(7);
  writeFileSync(pathOf(0), present(contents[0], "a disk"));
  source.openDisks({ ...common, ...second });
  await courier.connect(socketPath());
  expect((await expectPoint()).wasKnown).toBe(false);
});

test("a VM that is paused for another site leaves stamps for its failback", () => {
  source.setPaused(true);
  const header = JSON.parse(readFileSync(join(directory, CHANGED_BLOCKS_HEADER_FILE), "utf8")) as ChangedBlocksHeader;
  expect(areUnmodified([{ id: "disk0", path: pathOf(0) }], header.stamps)).toBe(true);
});

test("unmirrored writes are marked; if they are unknown, everything is", async () => {
  await courier.connect(socketPath());
  await expectPoint();
  let see = (): void => undefined;
  const marked = source.markUnmirroredWrites(async (mark) => {
    await new Promise<void>((resolve) => (see = resolve));
    mark({ disk: 1, offset: 0, bytes: 1 });
    return true;
  });
  expect(await courier.connect(socketPath())).toBe(false);
  const file = await open(pathOf(1), "r+");
  await file.write(Buffer.alloc(512, 9), 0, 512, 0);
  await file.close();
  contents[1]?.fill(9, 0, 512);
  see();
  await marked;
  await courier.connect(socketPath());
  expect(await expectPoint()).toMatchObject({ wasKnown: true, copiedCount: 1 });
  await source.markUnmirroredWrites(() => Promise.resolve(false));
  await courier.connect(socketPath());
  expect(await expectPoint()).toMatchObject({ wasKnown: false, copiedCount: 50 });
});

test("a standby is not notified of a point from an earlier session, whose epoch numbers are ambiguous", async () => {
  const beginSession = async (session: string): Promise<void> => {
    source.setSide({ as: "primary", session, maySend: true });
    source.beginEpoch(1);
    await write(1);
    source.beginEpoch(2);
  };
  await beginSession("1");
  await courier.connect(socketPath());
  expect(await courier.takePoint({ meanwhile: () => beginSession("2") })).toMatchObject({ epoch: 1 });
  await expectPoint();
  await courier.cut(); // Returns only after the engine has processed both confirmations.
  expect(announcedCount).toBe(1);
});

test("a side that may not be the one that continues sends nothing", async () => {
  source.setSide({ as: "primary", session: undefined, maySend: false });
  expect([source.report?.hasDuty, await courier.connect(socketPath())]).toEqual([false, false]);
});

test("a standby that begins a takeover gives its courier nothing more, and leaves it idle until the guest runs", async () => {
  source.setSide({ as: "standby", session: "1", maySend: true });
  source.beginEpoch(4);
  source.beginEpoch(5);
  source.onPeerPoint({ epoch: 4, id: "of the primary" });
  expect(await courier.connect(socketPath())).toBe(true);
  await write(1);
  const segment = courier.cut();
  const beganAtMs = performance.now();
  source.setSide({ as: "standby", session: undefined, maySend: false });
  expect(source.report?.hasDuty).toBe(false);
  expect(await segment).toBeUndefined();
  expect(performance.now() - beganAtMs).toBeGreaterThan(400);
});

test("an invalid message is refused, and removing the order removes the socket and the marks", async () => {
  await courier.connect(socketPath());
  await courier.takePoint();
  await courier.cut(); // Returns after the previous message has been processed.
  source.configure(undefined);
  expect(source.report).toBeUndefined();
  expect(await courier.connect(socketPath())).toBe(false);
  expect(readdirSync(directory).filter((name) => name.startsWith("recovery"))).toEqual([]);
  expect(existsSync(socketPath())).toBe(false);
});

/** Everything was copied, and the guest is to be frozen for the next cut. */
async function requestFrozenCut(
  frozenWithinMs = 60_000,
): Promise<{ readonly segment: Promise<SourceSegment | undefined> }> {
  await courier.connect(socketPath());
  await expectPoint();
  const segment = courier.cut({ frozenWithinMs });
  await until("the guest is to be frozen", () => requests.includes("freeze") || undefined);
  return { segment };
}

test("a guest that runs alone is cut once it is frozen, and thawed at once", async () => {
  const { segment } = await requestFrozenCut();
  await write(10);
  source.onFreezeUpdate({ tag: "frozen", epoch: 0 });
  expect(requests).toEqual(["freeze", "thaw"]);
  await write(10); // Thawed, but not yet reported.
  source.onFreezeUpdate({ tag: "thawed", epoch: 0, why: "" });
  const { log, freeze } = present(await segment, "a segment");
  expect(freeze).toEqual({ isFrozen: true, why: "" });
  const logged = written.slice(0, 10).reduce((sum, { data }) => sum + (data[0] === 0 ? 40 : 32 + data.length), 0);
  expect(log?.bytes).toBe(logged);
});

test("a standby cuts only once it has the epoch in which the guest was frozen", async () => {
  source.setSide({ as: "primary", session: "1", maySend: true });
  source.beginEpoch(4);
  const { segment } = await requestFrozenCut();
  await write(1);
  source.onFreezeUpdate({ tag: "frozen", epoch: 6 });
  source.beginEpoch(5);
  await write(1);
  source.beginEpoch(6);
  await write(1);
  expect(requests).toEqual(["freeze"]);
  source.beginEpoch(7);
  expect(requests).toEqual(["freeze", "thaw"]);
  source.onFreezeUpdate({ tag: "thawed", epoch: 7, why: "" });
  expect(await segment).toMatchObject({ epoch: 6, freeze: { isFrozen: true } });
});

test.each([
  ["cannot be frozen", "no agent answers", false],
  ["was thawed before the cut", "it took too long", true],
])("a guest that %s: the point is made without, and says why", async (_what, why, isFrozenFirst) => {
  const { segment } = await requestFrozenCut();
  if (isFrozenFirst) {
    source.onFreezeUpdate({ tag: "frozen", epoch: 0 });
  }
  source.onFreezeUpdate({ tag: "thawed", epoch: 0, why });
  expect(await segment).toMatchObject({ marks: null, freeze: { isFrozen: false, why } });
});

test("a guest that is not frozen in time does not block the point, and is thawed anyway", async () => {
  const { segment } = await requestFrozenCut(20);
  expect(await segment).toMatchObject({ freeze: { isFrozen: false, why: textWith() } });
  expect(requests).toEqual(["freeze", "thaw"]);
  source.onFreezeUpdate({ tag: "frozen", epoch: 0 });
  expect(requests).toEqual(["freeze", "thaw", "thaw"]);
});

/** The side is a standby that sends the points, with all of epoch 4. */
async function becomeStandby(): Promise<void> {
  source.setSide({ as: "standby", session: "1", maySend: true });
  source.beginEpoch(4);
  source.beginEpoch(5);
  source.onPeerPoint({ epoch: 4, id: "point-0" });
  expect(source.report?.hasDuty).toBe(true);
  await courier.connect(socketPath());
  await expectPoint();
}

test("guests of a group are cut at one instant, and acknowledge nothing until all are", async () => {
  await becomeStandby();
  const segment = courier.cut({ togetherWithinMs: 60_000 });
  await until("the guest is ready", () => requests.includes("ready") || undefined);
  const atMs = Date.now() - 5;
  source.applyGroupStep({ tag: "cut", atMs, groupSize: 2 });
  expect(requests.slice(-3)).toEqual(["ready", "hold", "cut"]);
  source.applyGroupStep({ tag: "over", why: "" });
  expect(requests.at(-1)).toBe("release");
  expect(await segment).toMatchObject({ atMs, epoch: 4, together: { groupSize: 2 } });
});

test.each([
  ["another one is not cut", true, []],
  ["others are not ready", false, []],
])("%s: the guest continues, and gets an independent point", async (_what, isCut, why) => {
  await becomeStandby();
  const segment = courier.cut({ togetherWithinMs: isCut ? 60_000 : 200 });
  await until("the guest is ready", () => requests.includes("ready") || undefined);
  if (isCut) {
    source.applyGroupStep({ tag: "cut", atMs: Date.now(), groupSize: 2 });
  }
  expect(await segment).toMatchObject({ together: { groupSize: null, why: textWith(why) } });
  expect(requests.at(-1)).toBe("release");
});

test("a guest without a standby is cut by itself", async () => {
  await courier.connect(socketPath());
  await expectPoint();
  const segment = await courier.cut({ togetherWithinMs: 60_000 });
  expect(segment).toMatchObject({ together: { groupSize: null, why: textWith() } });
});
