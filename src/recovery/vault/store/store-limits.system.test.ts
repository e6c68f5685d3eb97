import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statfsSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DEFAULT_RETENTION } from "../../../../test/fixtures/recovery/vault-retention.ts";
import { killVictim } from "../../../../test/fixtures/recovery/vault-writer.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GuestStore, type StoreOptions } from "./guest-store.ts";
import { VOLATILE_BYTES_MAX } from "./store-layers.ts";

const MIB = 2 ** 20;
const DISK_BYTES = 2 ** 41;
const whole = { offset: 0, bytes: DISK_BYTES };
const page = Buffer.alloc(4096, 1);
let directory: string;
let store: GuestStore;
let uptimeMs = 0;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-limits-"));
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=400m", "tmpfs", directory]);
});
afterEach(async () => {
  await store.close();
  execFileSync("umount", ["--lazy", directory]);
  rmSync(directory, { recursive: true });
});

/** Three points are kept. */
async function open(changes: Partial<StoreOptions> = {}): Promise<void> {
  store = await GuestStore.open(directory, {
    guest: "guest",
    disks: [{ id: "root", bytes: DISK_BYTES }],
    retention: { ...DEFAULT_RETENTION, recentMs: 2500, hourlyMs: 0, dailyMs: 0 },
    time: { wallMs: () => uptimeMs, uptimeMs: () => uptimeMs, bootId: "boot" },
    log: silentLog,
    ...changes,
  });
}

async function commit(count = 1): Promise<void> {
  for (let index = 0; index < count; index++) {
    uptimeMs += 1000;
    await store.commit({ id: String(uptimeMs), atMs: uptimeMs, epoch: 1, kind: "Crash", bytes: 0 });
  }
}

const countLayers = (): number => readdirSync(join(directory, "layers")).length;
const hasData = async (): Promise<boolean> => (await store.hashes(0, 0, 1)).some((byte) => byte !== 0);

test("a trim is recorded only over data, and frees it when it is merged", async () => {
  await open();
  await store.write(0, 2 ** 40, Buffer.alloc(16 * MIB, 1));
  await commit();
  const { usedBytes } = await store.usage();
  await store.zero(0, 0, DISK_BYTES);
  await commit();
  expect((await store.usage()).usedBytes).toBeLessThan(1.01 * usedBytes);
  const reader = await store.openPoint(2);
  expect(await reader.listChanged(0, whole, 1)).toEqual([{ offset: 2 ** 40, bytes: 16 * MIB }]);
  await reader.close();
  await commit(2);
  await store.compact();
  expect((await store.usage()).usedBytes).toBeLessThan(MIB);
});

test("an export reads only data, and also where a damaged table hides it", async () => {
  await open();
  await store.write(0, 2 ** 40, page);
  await commit();
  await store.verify(() => undefined);
  await store.close();
  const path = join(directory, "layers", "0001-0000000001.qcow2");
  const layer = readFileSync(path);
  const l1At = Number(layer.readBigUInt64BE(40));
  writeFileSync(path, layer.fill(0, l1At, l1At + 65_536));
  await open();
  const reader = await store.openPoint(1);
  expect(await reader.listData(0, whole)).toEqual([{ offset: 2 ** 40, bytes: 65_536 }]);
  await expect(reader.read(0, 2 ** 40, 4 * MIB)).rejects.toMatchObject({ detail: { code: "PointDamaged" } });
  await reader.close();
});

test("an unfinished point survives a restart, and a crash only if it is large and therefore synced", async () => {
  const crash = async (): Promise<void> => {
    killVictim("daemon", process.pid);
    await store.close();
    await open();
  };
  await open();
  await store.write(0, 0, page);
  await store.close();
  await open();
  expect(await hasData()).toBe(true);
  await crash();
  expect(await hasData()).toBe(false);
  const data = Buffer.alloc(4 * MIB, 1);
  for (let offset = 0; offset < VOLATILE_BYTES_MAX + 32 * MIB; offset += data.length) {
    await store.write(0, offset, data);
  }
  await crash();
  expect(await hasData()).toBe(true);
}, 120_000);

test("new points wait for merges that are far behind, and a merge pauses for those of newer points", async () => {
  const [stalled, resumed, waiting] = [Promise.withResolvers(), Promise.withResolvers(), Promise.withResolvers()];
  const layersAfterMerges: number[] = [];
  await open({
    log: { ...silentLog, warn: waiting.resolve },
    onStep: async (step) => {
      if (step === "pointsExpired") {
        stalled.resolve(step);
        await resumed.promise;
      } else if (step === "layersRemoved") {
        layersAfterMerges.push(countLayers());
      }
    },
  });
  await commit();
  await store.write(0, 0, page);
  await commit(3);
  await stalled.promise;
  const stored = commit(34);
  await Promise.race([waiting.promise, stored]);
  const layersCount = countLayers();
  resumed.resolve(undefined);
  await stored;
  await store.compact();
  expect(layersCount).toBeLessThanOrEqual(3 + 32 + 1);
  expect(layersAfterMerges[0]).toBeLessThan(10); // The stalled merge alone removes one layer.
  expect(countLayers()).toBe(4);
  expect(await hasData()).toBe(true);
}, 120_000);

test("[vault-start-reserve] neither points nor merges use the space that is reserved for starts", async () => {
  execFileSync("mount", ["-o", "remount,size=24m", directory]);
  await open({ reserveBytes: 8 * MIB });
  await commit();
  await store.write(0, 0, Buffer.alloc(6 * MIB, 1));
  await commit(2);
  await store.compact();
  const { bavail, bsize } = statfsSync(directory);
  writeFileSync(join(directory, "other"), Buffer.alloc(bavail * bsize - 9 * MIB));
  await expect(commit()).rejects.toMatchObject({ detail: { code: "StoreFull" } });
  expect(store.points).toHaveLength(3); // The first has expired, but its merge would leave less than 4 MiB.
  const [overlay] = await store.createOverlays(3, join(directory, "run"));
  execFileSync("qemu-io", ["-f", "qcow2", "-c", "write -P 7 1G 4M", overlay?.path ?? ""]);
});
