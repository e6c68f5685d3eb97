/** The real journal, courier and vault around a simulated VM: the newest point equals the disks, and points do not end. */
import { afterAll, afterEach, beforeAll, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import { Random } from "../../../src/lib/random.ts";
import type {
  CourierConfig,
  CourierReport,
  RecoverySpec,
} from "../../../src/replication/core/journal/recovery-spec.ts";
import { CourierChild } from "../../fixtures/recovery/courier-child.ts";
import { FakeWan } from "../../fixtures/recovery/fake-wan.ts";
import { readFullPoint, VaultProcess } from "../../fixtures/recovery/vault-process.ts";
import { issueShared } from "../../fixtures/replication/agent-host.ts";
import { FakePair, type FakeSideOptions } from "../../fixtures/replication/fake-pair.ts";
import { buildRecoveryOrder } from "../../fixtures/replication/guest-assignment.ts";
import { ScriptedEngine } from "../../fixtures/replication/scripted-engine.ts";

const TIMEOUT_MS = 120_000;
jest.setTimeout(2 * TIMEOUT_MS);

const MIB = 1024 * 1024;
const directory = mkdtempSync(join(tmpdir(), "twinrun-site-"));
let vault: VaultProcess;
let wan: FakeWan;
let pair: FakePair;
let order: RecoverySpec;
let courier: CourierChild;
/** Since the first point. */
let reports: CourierReport[] = [];
let guestsCount = 0;

beforeAll(async () => {
  vault = await VaultProcess.start(directory);
});
afterEach(async () => {
  await courier.kill();
  await pair.close();
  await wan.close();
});
afterAll(async () => {
  await vault.close();
  rmSync(directory, { recursive: true });
});

/** Starts a VM with a full disk, and waits for its first point. Its log holds 512 KiB. */
async function start(bytes = MIB, config: Partial<CourierConfig> = {}): Promise<void> {
  guestsCount += 1;
  const guest = `vm${guestsCount}`;
  const placeOn = (host: string): FakeSideOptions => {
    const home = join(directory, guest, host);
    return { guest, directory: home, runDirectory: home, diskBytes: [bytes, MIB] };
  };
  wan = await FakeWan.open(vault.port);
  pair = await FakePair.start([placeOn("a"), placeOn("b")], new Random(1), (...all) => new ScriptedEngine(...all));
  order = buildRecoveryOrder({
    vault: { host: "127.0.0.1", port: wan.port },
    tls: await issueShared("here", "site"),
    guest: { ...buildRecoveryOrder().guest, uid: guest, name: guest },
    objectiveSeconds: 1,
    directory,
  });
  await pair.write({ disk: 0, offset: 0, bytes, content: randomBytes(bytes) });
  startCourier(config);
  await awaitPoint();
  reports = [];
}

function startCourier(config: Partial<CourierConfig> = {}): void {
  const { sourceSocket = pair.primary.socketPath } = config;
  courier = new CourierChild({ order, node: sourceSocket, sourceSocket, ...config });
  courier.onReport = (report): void => {
    reports.push(report);
  };
}

async function runUntil(isDone: () => boolean, step?: () => Promise<void>): Promise<void> {
  for (const endMs = Date.now() + TIMEOUT_MS; !isDone();) {
    if (Date.now() > endMs) {
      throw new Error(`timeout; the last report is ${JSON.stringify({ ...courier.report, points: undefined })}`);
    }
    await step?.();
    await sleep(20);
  }
}

const awaitPoint = (step?: () => Promise<void>, sinceMs = Date.now()): Promise<void> =>
  runUntil(() => Date.parse(courier.report?.points[0]?.at ?? "") > sinceMs, step);
const awaitFinalPoint = (): Promise<void> => runUntil(() => pair.primary.finalPoint === undefined);
const hasCompared = (): boolean => reports.some(({ state }) => state === "comparing");
const writePage = (): Promise<void> => pair.writePage();
const replicate = (): Promise<void> => pair.replicate();

async function expectNewestPoint(expected = pair.primary.read()): Promise<void> {
  const disks = await vault.read(async (reader) => {
    const storedGuest = present((await reader.listGuests(order.guest.name))[0], "the VM");
    return readFullPoint(reader, storedGuest, storedGuest.points[0]?.number ?? 0);
  });
  expect(disks.map((disk, index) => expected[index]?.equals(disk))).toEqual([true, true]);
}

async function handOverToStandby(): Promise<void> {
  await pair.join();
  await runUntil(() => pair.standby.hasDuty, replicate);
  await courier.kill();
  startCourier({ sourceSocket: pair.standby.socketPath });
  await awaitPoint(replicate);
}

test("the last writes before a shutdown are sent, and unmodified disks are not compared at the next boot", async () => {
  await start();
  await pair.shutDown();
  await awaitFinalPoint();
  await expectNewestPoint();
  await pair.boot();
  await awaitPoint();
  expect(hasCompared()).toBe(false);
});

test("a later courier sends them although the volumes are gone, as those of a pod are", async () => {
  await start();
  await courier.kill();
  await pair.shutDown();
  const held = pair.primary.read();
  pair.primary.disks.forEach(({ path }) => rmSync(path));
  startCourier();
  await awaitFinalPoint();
  await expectNewestPoint(held);
});

test("without their log they are read from the disks, unless those were modified", async () => {
  const shutDownWithoutLog = async (): Promise<void> => {
    await courier.kill();
    await pair.shutDown();
    rmSync(present(pair.primary.finalPoint?.log?.path, "a log"));
  };
  await start();
  await shutDownWithoutLog();
  startCourier();
  await awaitFinalPoint();
  const held = pair.primary.read();
  await expectNewestPoint(held);
  await pair.boot();
  await awaitPoint();
  await shutDownWithoutLog();
  await pair.modifyDisks();
  startCourier();
  await runUntil(() => courier.report?.trouble?.reason === "DiskReadFailed");
  await expectNewestPoint(held);
});

test("a change made while the VM was off is in its next point", async () => {
  await start(8 * MIB);
  await pair.shutDown();
  await awaitFinalPoint();
  await pair.modifyDisks();
  await pair.boot();
  await awaitPoint();
  await expectNewestPoint();
});

test("so is a change to both replicas, if the standby takes over before any new point", async () => {
  await start(8 * MIB);
  await handOverToStandby();
  await courier.kill();
  await pair.shutDown();
  await pair.modifyDisks(pair.sides);
  await pair.boot();
  await pair.join();
  await pair.replicate();
  expect(await pair.takeOver()).toBe(true);
  startCourier();
  await awaitPoint();
  await expectNewestPoint();
});

test("the scheduled comparison finds and repairs a write that no engine saw, while points continue", async () => {
  await start(20 * MIB, { comparisonPeriodMs: 1_000 });
  await runUntil(() => typeof courier.report?.comparison?.completedAtMs === "number", writePage);
  expect(courier.report?.comparison?.mismatchedBytes).toBe(0);
  await pair.primary.write({ disk: 1, offset: MIB / 2, bytes: 512, content: "unseen" }, false);
  await runUntil(() => courier.report?.comparison?.mismatchedBytes !== 0, writePage);
  await awaitPoint();
  await expectNewestPoint();
  expect([courier.report?.comparison?.mismatchedBytes, hasCompared()]).toEqual([64 * 1024, false]);
});

test("a lost confirmation costs no comparison, even if the standby that waited for it fails", async () => {
  await start();
  wan.breakAfter("toCourier", 0);
  await runUntil(() => !wan.willBreak, writePage);
  await awaitPoint();
  await handOverToStandby();
  wan.breakAfter("toCourier", 0);
  await runUntil(() => !wan.willBreak, replicate);
  await courier.kill();
  await pair.replicate();
  await pair.loseStandby();
  await pair.writeSome();
  startCourier();
  await awaitPoint();
  await expectNewestPoint();
  expect(hasCompared()).toBe(false);
});

test("scattered writes catch up after an outage, although the copy outlasts the log", async () => {
  await start(16 * MIB);
  courier.send({ tag: "share", bytesPerSecond: 1.5 * MIB });
  wan.setSilent(true);
  for (let count = 0; count < 1_000; count += 1) {
    await pair.writePage();
  }
  wan.setSilent(false);
  const before = wan.transferredBytes;
  await awaitPoint(async () => {
    await pair.writePage();
    await sleep(5);
  });
  expect(wan.transferredBytes - before).toBeLessThan(2 * 16 * MIB);
  await awaitPoint();
  await expectNewestPoint();
});

test("a vault that was restored from before a start neither releases the VM nor gets its points", async () => {
  await start();
  await courier.kill();
  const superseded = { generation: 1, by: "ada", reason: "fire", at: new Date().toISOString(), isPlanned: true };
  reports = [];
  startCourier({ superseded });
  await runUntil(() => reports.some(({ state }) => state !== "connecting"));
  expect(courier.report).toMatchObject({ state: "standsStill", trouble: { reason: "Superseded" } });
});
