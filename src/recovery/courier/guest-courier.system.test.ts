/** The real courier with a guest that writes continuously: every point must match the disks at its instant. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { issueShared, until } from "../../../test/fixtures/replication/agent-host.ts";
import { CourierChild } from "../../../test/fixtures/recovery/courier-child.ts";
import { findFreePort } from "../../../test/fixtures/free-port.ts";
import { PlainVault } from "../../../test/fixtures/recovery/plain-vault.ts";
import { FakeSource } from "../../../test/fixtures/recovery/fake-source.ts";
import type { RecoverySpec } from "../../replication/core/journal/recovery-spec.ts";
import { present } from "../../lib/assert.ts";

jest.setTimeout(120_000);

const MIB = 1024 * 1024;
/** The second one ends within a granule. */
const diskBytes = [8 * MIB, MIB + 512];

let directory: string;
let source: FakeSource;
let vault: PlainVault;
let order: RecoverySpec;
let couriers: CourierChild[] = [];

function startCourier(): CourierChild {
  const courier = new CourierChild({ order, node: "host-a", sourceSocket: source.socketPath });
  couriers.push(courier);
  return courier;
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-courier-"));
  source = await FakeSource.open(join(directory, "web"), diskBytes);
  vault = await PlainVault.open(await issueShared("far", "vault"));
  order = {
    policy: "far-away",
    vault: { host: "127.0.0.1", port: vault.port },
    tls: await issueShared("here", "site"),
    guest: {
      uid: "7c0c",
      name: "shop/web",
      machine: { processors: 1, memoryMiB: 512, firmware: "BIOS", chipset: "q35", disks: [], nics: [] },
    },
    objectiveSeconds: 2,
    directory,
  };
});

afterEach(async () => {
  await Promise.all(couriers.map((courier) => courier.kill()));
  couriers = [];
  await source.close();
  await vault.close();
  rmSync(directory, { recursive: true, force: true });
});

/** Waits for `count` more points, and verifies all points at the vault. */
async function expectPoints(count: number): Promise<void> {
  const before = vault.points.length;
  for (let more = 1; more <= count; more += 1) {
    await until(`${more} more points are there`, () => vault.points.length >= before + more || undefined);
  }
  for (const { atMs, disks } of vault.points) {
    const expected = source.cuts.get(atMs);
    expect(disks.map((disk, index) => findDifference(disk, expected?.[index]))).toEqual(disks.map(() => undefined));
  }
}

/** Finds the first differing offset. A disk at the vault may be padded to a full sector. */
function findDifference(stored: Buffer, expected: Buffer | undefined): number | undefined {
  if (expected !== undefined && stored.subarray(0, expected.length).equals(expected)) {
    return undefined;
  }
  return expected?.findIndex((byte, index) => byte !== stored[index]) ?? -1;
}

test("points meet the RPO, and only the guest's writes cross the link", async () => {
  source.write(0, 6 * MIB, Buffer.alloc(MIB, "there before the first point "));
  source.startWriting();
  const courier = startCourier();
  await expectPoints(5);
  const report = await until("the report follows", () =>
    (courier.report?.points.length ?? 0) >= 5 ? courier.report : undefined,
  );
  expect(report).toMatchObject({ state: "current", clockSkewMs: expect.any(Number) });
  expect(report.points[0]?.number).toBeGreaterThan(4);
  expect(report.sentBytes).toBeGreaterThan(0);
  expect(vault.hello).toMatchObject({ guest: order.guest, term: 1, objectiveSeconds: 2 });
  source.stopWriting();
  await expectPoints(2);
  const receivedBytes = vault.receivedBytes;
  await expectPoints(2);
  expect(vault.receivedBytes).toBe(receivedBytes);
});

test("[vault-link-breaks] a link failure during a transfer loses no existing point and leaves no incomplete one", async () => {
  source.startWriting();
  startCourier();
  for (const frames of [0, 1, 2]) {
    await expectPoints(1);
    source.write(0, 4 * MIB, Buffer.from(Array.from({ length: 3 * MIB }, (_, index) => (index * index) >> 7)));
    const { breaksCount } = vault;
    vault.breaksAfterFrames = frames;
    await until("the link fails", () => vault.breaksCount > breaksCount || undefined);
  }
  await expectPoints(3);
});

test("[courier-killed] a killed courier's replacement resumes", async () => {
  source.startWriting();
  for (let round = 0; round < 3; round += 1) {
    const courier = startCourier();
    await expectPoints(1 + round);
    await courier.kill();
  }
  startCourier();
  await expectPoints(2);
});

test("[journal-full-copy] writes missing from a full log are copied from the disks", async () => {
  source.startWriting();
  startCourier();
  for (let round = 0; round < 3; round += 1) {
    await expectPoints(1);
    const { writesCount } = source;
    source.logBytesMax = 0;
    await until("the log lacks some writes", () => source.writesCount > writesCount + 50 || undefined);
    source.logBytesMax = Infinity;
  }
  await expectPoints(2);
});

test("[vault-hash-resync] a vault that forgot points, and an engine that knows nothing: hashes are compared, and only differences sent", async () => {
  source.startWriting();
  startCourier();
  await expectPoints(3);
  vault.dropLatest(2);
  await expectPoints(2);
  source.stopWriting();
  await expectPoints(2); // The first one may have been cut before the last write.
  const { receivedBytes, hashRequestsCount } = vault;
  source.forget();
  await until("hashes are asked for", () => vault.hashRequestsCount > hashRequestsCount || undefined);
  await expectPoints(1);
  expect(vault.receivedBytes).toBe(receivedBytes);
});

test("[courier-vault-full] a full vault is reported for as long as it is full", async () => {
  source.startWriting();
  const courier = startCourier();
  await expectPoints(1);
  vault.refusal = { code: "StorageFull", message: "everything here is locked until Friday" };
  // On a busy machine the problem before and after may be LinkTooSlow.
  const findFull = (): string | undefined =>
    courier.report?.trouble?.reason === "VaultFull" ? courier.report.trouble.message : undefined;
  expect(await until("the error is reported", findFull)).toContain("locked until Friday");
  vault.refusal = undefined;
  await expectPoints(2);
  expect(findFull()).toBeUndefined();
});

test("[vault-outage] an unreachable vault is reported, and one point catches up when it is back", async () => {
  const port = await findFreePort();
  order = { ...order, vault: { host: "127.0.0.1", port } };
  source.startWriting();
  const courier = startCourier();
  const problem = await until("the error is reported", () => courier.report?.trouble);
  expect(problem).toMatchObject({ reason: "VaultUnreachable", message: expect.stringContaining(String(port)) });
  expect(courier.report).toMatchObject({ state: "connecting", ageSeconds: null });
  await until("the backlog is known", () => (courier.report?.backlogBytes ?? 0) > 0 || undefined);
  await vault.close();
  vault = await PlainVault.open(await issueShared("far", "vault"), port);
  await expectPoints(2);
});

test("the courier of a superseded guest pauses, and reports who started the guest", async () => {
  const by = { generation: 1, by: "the admin of site b", reason: "fire", at: "2026-01-31T08:30:00.000Z" };
  vault.supersededBy = { tag: "superseded", ...by };
  source.startWriting();
  const courier = startCourier();
  const reported = await until("the agent is told", () => courier.received.find(({ tag }) => tag === "superseded"));
  expect(reported).toEqual({ tag: "superseded", ...by });
  expect(courier.report).toMatchObject({ state: "standsStill", trouble: { reason: "Superseded" } });
  vault.supersededBy = undefined;
  courier.send({
    tag: "configure",
    config: { order: { ...order, objectiveSeconds: 3 }, node: "host-a", sourceSocket: source.socketPath },
  });
  await expectPoints(1);
  expect(vault.hello?.objectiveSeconds).toBe(3);
});

test("a courier whose clock is set reports its new time to the vault", async () => {
  const setClock = "process.on('SIGUSR2', () => { const { now } = Date; Date.now = () => now() + 7200000; })";
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(setClock)}`;
  const environment = jest.replaceProperty(process, "env", { ...process.env, NODE_OPTIONS });
  const { pid } = startCourier();
  environment.restore();
  await expectPoints(1);
  process.kill(present(pid, "the courier runs"), "SIGUSR2");
  await until("the courier has reconnected", () => (vault.hello?.nowMs ?? 0) > Date.now() || undefined);
  await expectPoints(1);
});
