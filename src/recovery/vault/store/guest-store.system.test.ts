import { afterEach, beforeEach, describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { textWith, varying } from "../../../../test/fixtures/messages.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { GuestStore, type StoreOptions } from "./guest-store.ts";
import { DEFAULT_RETENTION } from "../../../../test/fixtures/recovery/vault-retention.ts";

const MIB = 2 ** 20;
const MINUTE_MS = 60_000;
const YEAR_MS = 365 * 24 * 60 * MINUTE_MS;

let directory: string;
let storeDirectory: string;
let store: GuestStore;
let uptimeMs: number;
let wallMs: number;
let disks: Buffer[];
/** The disk content at each point. */
const stored = new Map<number, Buffer[]>();

const optionsOf = (changes: Partial<StoreOptions> = {}): StoreOptions => ({
  guest: "guest",
  disks: [
    { id: "root", bytes: 4 * MIB },
    { id: "data", bytes: MIB + 512 },
  ],
  retention: { ...DEFAULT_RETENTION, recentMs: 4 * MINUTE_MS, recentMax: 3, hourlyMs: 0, dailyMs: 0 },
  time: { wallMs: () => wallMs, uptimeMs: () => uptimeMs, bootId: "boot" },
  log: silentLog,
  ...changes,
});

async function openStore(changes?: Partial<StoreOptions>): Promise<void> {
  store = await GuestStore.open(storeDirectory, optionsOf(changes));
}

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-store-"));
  storeDirectory = join(directory, "store");
  uptimeMs = 0;
  wallMs = Date.parse("2026-01-01T00:00:00Z");
  disks = [Buffer.alloc(4 * MIB), Buffer.alloc(MIB + 512)];
  stored.clear();
});

afterEach(async () => {
  await store.close();
  rmSync(directory, { recursive: true });
});

async function write(disk: number, offset: number, data: Buffer): Promise<void> {
  data.copy(disks[disk] ?? data, offset);
  await store.write(disk, offset, data);
}

/** Commits a point a minute later. */
async function commit(): Promise<number> {
  uptimeMs += MINUTE_MS;
  wallMs += MINUTE_MS;
  const point = { id: `at ${uptimeMs}`, atMs: wallMs, epoch: 1, kind: "Crash", bytes: 7 } as const;
  const contents = disks.map((disk) => Buffer.from(disk));
  const { number } = await store.commit(point);
  stored.set(number, contents);
  return number;
}

async function commitMany(count: number): Promise<void> {
  for (let index = 0; index < count; index++) {
    await write(0, (index % 8) * 128 * 1024, randomBytes(4096));
    await commit();
  }
}

async function read(number: number): Promise<Buffer[]> {
  const reader = await store.openPoint(number);
  const contents: Buffer[] = [];
  for (const [disk, { bytes }] of reader.disks.entries()) {
    const data = await reader.read(disk, 0, bytes);
    contents.push(data === "zeros" ? Buffer.alloc(bytes) : data);
  }
  await reader.close();
  return contents;
}

const areEqual = (some: readonly Buffer[] | undefined, others: readonly Buffer[]): boolean =>
  some?.length === others.length && some.every((disk, index) => disk.equals(others[index] ?? Buffer.alloc(0)));

const numbers = (): readonly number[] => store.points.map(({ number }) => number);

/** The numbers of the points whose content has changed since their commit. */
async function listChanged(): Promise<number[]> {
  await store.compact(); // Compaction may also run by itself at any time.
  const changed: number[] = [];
  for (const number of numbers()) {
    if (!areEqual(stored.get(number), await read(number))) {
      changed.push(number);
    }
  }
  return changed;
}

async function refusalOf(attempt: Promise<unknown>): Promise<unknown> {
  const error = await attempt.then(
    () => new Error("it was done"),
    (cause: unknown) => cause as Error,
  );
  return `${error.name}: ${error.message}`;
}

function editRecord(old: string, by: string): void {
  const path = join(storeDirectory, "store.json");
  writeFileSync(path, readFileSync(path, "utf8").replace(old, by));
}

/** Changes some letters of a text in the layer that holds it. */
function damage(text: string): void {
  for (const file of readdirSync(join(storeDirectory, "layers"))) {
    const bytes = readFileSync(join(storeDirectory, "layers", file));
    if (bytes.includes(text + text)) {
      bytes.write(text.toUpperCase(), bytes.indexOf(text + text));
      writeFileSync(join(storeDirectory, "layers", file), bytes);
    }
  }
}

async function waitForHashes(point: number): Promise<void> {
  const path = join(storeDirectory, "checksums", `0002-${String(point).padStart(10, "0")}`);
  for (const endMs = Date.now() + 60_000; !existsSync(path) && Date.now() < endMs;) {
    await sleep(10);
  }
}

async function onVolume(mebibytes: number, action: () => Promise<void>): Promise<void> {
  mkdirSync(storeDirectory);
  execFileSync("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m`, "tmpfs", storeDirectory]);
  try {
    await action();
    await store.close();
  } finally {
    execFileSync("umount", ["--lazy", storeDirectory]);
  }
}

/** Fills the volume with another file, leaving `bytes` free. */
async function leaveFree(bytes: number): Promise<void> {
  writeFileSync(join(storeDirectory, "other"), Buffer.alloc((await store.usage()).freeBytes - bytes));
}

describe("a store", () => {
  test("commits the last write to each range before a point, and nothing later", async () => {
    await openStore();
    const first = randomBytes(512 * 1024);
    await write(0, 0, first);
    await write(0, 4096, randomBytes(1024));
    await write(0, 3584, randomBytes(2048));
    await write(1, MIB, randomBytes(512));
    disks[0]?.fill(0, 65536, 65536 + 1536);
    await store.zero(0, 65536, 1536);
    const point = commit();
    await store.write(0, 0, randomBytes(8192));
    expect(areEqual(stored.get(await point), await read(1))).toBe(true);
    const out = join(directory, "out.raw");
    const layer = join(storeDirectory, "layers", "0001-0000000001.qcow2");
    execFileSync("qemu-img", ["convert", "-U", "-O", "raw", layer, out]);
    expect(readFileSync(out).equals(stored.get(1)?.[0] ?? first)).toBe(true);
    await store.close();
    expect(await GuestStore.readPoints(storeDirectory)).toEqual([
      {
        number: 1,
        id: "at 60000",
        chains: [1, 2],
        epoch: 1,
        kind: "Crash",
        bytes: 7,
        at: "2026-01-01T00:01:00.000Z",
        keptAt: "2026-01-01T00:01:00.000Z",
        disks: optionsOf().disks,
      },
    ]);
    await openStore();
    expect(areEqual(stored.get(1), await read(1))).toBe(true);
  });

  test("drops what another courier has sent since the newest point, and nothing of the same one", async () => {
    await openStore();
    await write(0, 0, randomBytes(65536));
    await store.begin(true); // No point yet: hashes will identify the missing data.
    await commit();
    await write(1, 0, randomBytes(65536));
    await store.begin(false);
    await commit();
    await store.write(0, 0, randomBytes(4096));
    await store.write(1, MIB, randomBytes(512));
    await store.begin(true);
    await write(0, 512, randomBytes(512));
    await commit();
    expect(await listChanged()).toEqual([]);
  });

  test("returns the hashes of its current content", async () => {
    await openStore();
    await write(1, 65536, randomBytes(65536));
    await write(1, MIB, Buffer.alloc(512, 1));
    await write(1, 0, Buffer.alloc(4096));
    const hashes = await store.hashes(1, 0, 100);
    const hashOf = (from: number, to: number): Buffer =>
      createHash("sha256")
        .update(disks[1]?.subarray(from, to) ?? "")
        .digest()
        .subarray(0, 16);
    expect(hashes.length).toBe(17 * 16);
    expect(hashes.subarray(16, 32)).toEqual(hashOf(65536, 131072));
    expect(hashes.subarray(-16)).toEqual(hashOf(MIB, MIB + 512));
    expect([...hashes.subarray(0, 16), ...hashes.subarray(32, 16 * 16)].every((byte) => byte === 0)).toBe(true);
  });

  test("[merge-wrong-clock] merges expired points regardless of the clock, except those being read", async () => {
    await openStore({ retention: { ...optionsOf().retention, dailyMs: 10 * 24 * 60 * MINUTE_MS } });
    await commitMany(6);
    wallMs += 10 * YEAR_MS;
    await commitMany(2);
    const reader = await store.openPoint(8); // The newest: older ones may expire at any moment.
    await commitMany(12);
    await store.compact();
    expect(numbers()).toEqual(expect.arrayContaining([20, 8, 1]));
    expect(numbers().length).toBeLessThan(15);
    expect(store.points.at(-1)?.lockedUntil).toBe("2026-01-11T00:01:00.000Z");
    expect(await listChanged()).toEqual([]);
    await reader.close();
    await commitMany(6);
    await store.compact();
    expect(numbers()).not.toContain(8);
    expect(numbers()).toContain(1);
    expect(readdirSync(join(storeDirectory, "layers")).length).toBeLessThan(2 * 10);
    expect(await listChanged()).toEqual([]);
  });

  test("[point-held] creates overlays to boot from, and holds the point until they are gone", async () => {
    await openStore();
    await commitMany(3);
    const files = await store.createOverlays(2, join(directory, "test"));
    expect(files.map(({ id }) => id)).toEqual(["root", "data"]);
    execFileSync("qemu-io", ["-f", "qcow2", "-c", "write -P 7 0 1M", files[0]?.path ?? ""]);
    await commitMany(8);
    await store.close();
    await openStore();
    await store.compact();
    expect(numbers()).toContain(2);
    expect(await listChanged()).toEqual([]);
    execFileSync("qemu-img", ["check", "-q", files[0]?.path ?? ""]);
    rmSync(join(directory, "test"), { recursive: true });
    await commitMany(3);
    await store.compact();
    expect(numbers()).not.toContain(2);
  });

  test("creates a point from a run's overlays, and lists the changed ranges", async () => {
    await openStore();
    await write(1, 0, randomBytes(65536));
    await commitMany(1);
    const [first] = store.points;
    await write(0, MIB, randomBytes(65536));
    await write(1, 512, randomBytes(512));
    await commitMany(2);
    await store.write(0, 2 * MIB, randomBytes(512)); // Part of a point that was never committed.
    const [root, data] = await store.createOverlays(1, join(directory, "run"));
    const overlays = [root, data].flatMap((file) => file ?? []);
    const writes = ["-c", "write -P 7 3M 64k", "-c", "discard 0 64k"];
    execFileSync("qemu-io", ["-f", "qcow2", "-d", "unmap", ...writes, root?.path ?? ""]);
    disks = (stored.get(1) ?? []).map((disk) => Buffer.from(disk));
    disks[0]?.fill(7, 3 * MIB, 3 * MIB + 65536).fill(0, 0, 65536);
    const contents = disks.map((disk) => Buffer.from(disk));
    const { number } = await store.commitOverlays(
      { base: 1, files: [overlays] },
      { id: "back", atMs: wallMs, epoch: 0, kind: "Crash" },
    );
    stored.set(number, contents);
    expect(await listChanged()).toEqual([]);
    const reader = await store.openPoint(number);
    const changed = await reader.listChangedSince(1, ["no such point", store.points[1]?.id ?? ""]);
    expect(changed).toEqual([{ offset: 0, bytes: 2048 }]); // The subcluster size of a layer.
    expect(
      (await reader.listChangedSince(0, [first?.id ?? ""]))?.reduce((sum, { bytes }) => sum + bytes, 0),
    ).toBeLessThan(MIB);
    expect(await reader.listChangedSince(0, ["no such point"])).toBeUndefined();
    expect(await reader.hashes(1, 1, 1)).toEqual(await store.hashes(1, 1, 1));
    await reader.close();
    // A full copy has just begun, so there is nothing below the new point.
    await store.setDisks(store.disks, true);
    expect(store.basePoint).toBeUndefined();
    const whole = await store.commitOverlays(
      { base: 1, files: [overlays] },
      { id: "whole", atMs: wallMs, epoch: 0, kind: "Crash" },
    );
    stored.set(whole.number, contents);
    expect(await listChanged()).toEqual([]);
    const others = store.commitOverlays(
      { base: 1, files: [overlays.slice(1)] },
      { id: "x", atMs: wallMs, epoch: 0, kind: "Crash" },
    );
    expect(await refusalOf(others)).toEqual(textWith("StoreOptions", "root"));
  });

  test("[vault-disk-changes] follows disks that are enlarged, added, removed or recreated", async () => {
    await openStore();
    await write(0, 4 * MIB - 512, randomBytes(512));
    await commitMany(2);
    expect(await store.setDisks(optionsOf().disks ?? [])).toEqual([]);
    const [root = Buffer.alloc(0), data = Buffer.alloc(0)] = disks;
    disks = [Buffer.concat([root, Buffer.alloc(4 * MIB)]), Buffer.alloc(2 * MIB), data];
    expect(
      await store.setDisks([
        { id: "root", bytes: 8 * MIB },
        { id: "more", bytes: 2 * MIB },
        { id: "data", bytes: MIB + 512 },
      ]),
    ).toEqual(["more"]);
    await write(0, 7 * MIB, randomBytes(MIB));
    await write(1, 0, randomBytes(4096));
    await commitMany(2);
    expect(await listChanged()).toEqual([]);
    disks = [Buffer.alloc(MIB)];
    expect(await store.setDisks([{ id: "root", bytes: MIB }])).toEqual(["root"]);
    await commitMany(9);
    await store.compact();
    expect(Math.min(...numbers())).toBeGreaterThan(4);
    expect(await listChanged()).toEqual([]);
    await store.close();
    await openStore();
    expect(store.disks).toEqual([{ id: "root", bytes: MIB }]);
    expect(await listChanged()).toEqual([]);
    expect(readdirSync(join(storeDirectory, "layers")).filter((file) => file.startsWith("0002"))).toEqual([]);
  });

  test("[vault-damage] finds damage on its disk, and the points that show it", async () => {
    await openStore();
    await write(0, 0, Buffer.alloc(65536, "first"));
    await commit();
    await write(0, MIB, Buffer.alloc(65536, "second"));
    await commit();
    await write(0, 0, Buffer.alloc(65536, "third"));
    await commit();
    expect((await store.verify(() => undefined)).badPoints).toEqual([]);
    await store.close();
    const layer = join(storeDirectory, "layers", "0001-0000000001.qcow2");
    const bytes = readFileSync(layer);
    bytes.write("FIRST", bytes.indexOf("firstfirst"));
    writeFileSync(layer, bytes);
    await openStore();
    const problem = "disk root: the 64 KiB at 0 do not match their checksum";
    expect((await store.verify(() => undefined)).badPoints).toEqual([
      { number: 1, problem },
      { number: 2, problem },
    ]);
  });

  test("finds damage to hourly and daily points from before its first verification", async () => {
    await openStore({ retention: { ...optionsOf().retention, hourlyMs: 24 * 60 * MINUTE_MS } });
    await write(0, 0, Buffer.alloc(65536, "first"));
    await waitForHashes(await commit());
    await write(0, MIB, Buffer.alloc(65536, "passing")); // Its point is merged into the next hourly one.
    await commit();
    uptimeMs += 60 * MINUTE_MS;
    await write(0, 0, randomBytes(65536));
    const hourly = await commit();
    uptimeMs += 5 * MINUTE_MS;
    const newest = await commit();
    await waitForHashes(hourly);
    await store.close();
    damage("first");
    damage("passing");
    await openStore();
    const problem = `disk root: the 64 KiB at ${MIB} do not match their checksum`;
    expect((await store.verify(() => undefined)).badPoints).toEqual([
      { number: 1, problem: "disk root: the 64 KiB at 0 do not match their checksum" },
      { number: hourly, problem },
      { number: newest, problem },
    ]);
  });

  test("does not mistake a disk that has grown for a damaged one", async () => {
    await openStore();
    await write(1, MIB, randomBytes(512));
    await commit();
    await store.setDisks([
      { id: "root", bytes: 4 * MIB },
      { id: "data", bytes: 2 * MIB },
    ]);
    uptimeMs += 2 * MINUTE_MS;
    await commit();
    await store.verify(() => undefined);
    uptimeMs += MINUTE_MS;
    await commit();
    await store.compact();
    expect(numbers()).toEqual([3, 2]);
    expect((await store.verify(() => undefined)).badPoints).toEqual([]);
  });

  test("keeps its disks and points when a disk change fails", async () => {
    await openStore();
    await commitMany(1);
    const root = { id: "root", bytes: 8 * MIB };
    expect(await refusalOf(store.setDisks([{ id: "root", bytes: 2 ** 52 }]))).toEqual(textWith("StoreOptions"));
    const blocker = join(storeDirectory, "layers", "0003-0000000002.qcow2");
    mkdirSync(blocker);
    expect(await refusalOf(store.setDisks([root, { id: "more", bytes: MIB }]))).toMatch(/^StoreBroken/);
    await store.close();
    rmSync(blocker, { recursive: true });
    await openStore();
    expect(store.disks).toEqual(optionsOf().disks);
    await commitMany(1);
    expect(await listChanged()).toEqual([]);
  });

  test("opens although its record names sizes that no layer can have", async () => {
    await openStore();
    await commitMany(1);
    await store.close();
    editRecord(`"bytes": ${4 * MIB}`, `"bytes": ${2 ** 52}`);
    editRecord('"disks": [', `"disks": [{ "id": "more", "bytes": ${2 ** 52}, "chain": 7 },`);
    await openStore();
    expect(await listChanged()).toEqual([]);
    expect(await store.setDisks(optionsOf().disks ?? [])).toEqual([]);
    await commitMany(1);
    expect(await listChanged()).toEqual([]);
  });

  test("keeps the points of a guest that has had 10,000 disks", async () => {
    await openStore();
    await store.close();
    editRecord('"nextChain": 3', '"nextChain": 9999');
    await openStore();
    await store.setDisks(store.disks, true);
    await write(1, 0, randomBytes(4096));
    await commitMany(7);
    await store.compact();
    await store.close();
    await openStore();
    expect(numbers()).not.toContain(1);
    expect(store.basePoint?.number).toBe(7);
    expect(await listChanged()).toEqual([]);
  });

  test("encrypts with a key file, which stock tools also accept", async () => {
    const keyFile = join(directory, "key");
    writeFileSync(keyFile, randomBytes(48).toString("base64"));
    await openStore({ keyFile });
    await write(0, 0, Buffer.alloc(65536, "plain text"));
    await commitMany(9);
    await store.compact();
    expect(await listChanged()).toEqual([]);
    const number = numbers()[0] ?? 0;
    const files = readdirSync(join(storeDirectory, "layers"));
    expect(files.filter((file) => readFileSync(join(storeDirectory, "layers", file)).includes("plain text"))).toEqual(
      [],
    );
    const manifest = readFileSync(join(storeDirectory, "points", `${String(number).padStart(10, "0")}.json`), "utf8");
    const { layer } =
      (JSON.parse(manifest) as { readonly disks: readonly { readonly layer: string }[] }).disks[0] ?? {};
    const image = `driver=qcow2,encrypt.key-secret=twinrun-vault,file.filename=${layer ?? ""}`;
    const secret = `secret,id=twinrun-vault,file=${keyFile}`;
    const out = join(directory, "out.raw");
    const args = ["convert", "-U", "-O", "raw", "--object", secret, "--image-opts", image, out];
    execFileSync("qemu-img", args, { cwd: join(storeDirectory, "layers") });
    expect(readFileSync(out).equals(stored.get(number)?.[0] ?? Buffer.alloc(0))).toBe(true);
    await store.close();

    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf()))).toEqual(textWith("StoreKey"));
    writeFileSync(keyFile, randomBytes(48).toString("base64"));
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf({ keyFile })))).toEqual(textWith("StoreKey"));
    writeFileSync(keyFile, "short");
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf({ keyFile })))).toMatch(
      /^StoreKey: .*32 characters/,
    );
  }, 180_000);

  test("refuses invalid requests with a remedy", async () => {
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf({ disks: undefined })))).toEqual(textWith());
    await openStore();
    await commit();
    expect(await refusalOf(store.write(0, 100, Buffer.alloc(512)))).toEqual(textWith("BadRange", "root", "512"));
    expect(await refusalOf(store.write(1, MIB, Buffer.alloc(1024)))).toMatch(/^BadRange/);
    expect(await refusalOf(store.openPoint(7))).toMatch(/^NoSuchPoint/);
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf()))).toEqual(textWith("StoreInUse"));
    await store.close();
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf({ guest: "other" })))).toEqual(
      textWith("StoreOptions", "other"),
    );
    const point = join(storeDirectory, "points", "0000000001.json");
    const text = readFileSync(point, "utf8");
    writeFileSync(point, text.replace('"version": 1', '"version": 2'));
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf()))).toEqual(textWith("StoreUnreadable", "2"));
    writeFileSync(point, text.slice(0, 100));
    expect(await refusalOf(GuestStore.open(storeDirectory, optionsOf()))).toEqual(textWith("StoreUnreadable"));
    writeFileSync(point, text);
    await openStore();
    expect(await listChanged()).toEqual([]);
  });
});

test("[vault-volume-full] a full volume loses no point, and accepts new ones as soon as it has space", async () => {
  mkdirSync(storeDirectory);
  execFileSync("mount", ["-t", "tmpfs", "-o", "size=24m", "tmpfs", storeDirectory]);
  try {
    await openStore({ reserveBytes: 6 * MIB });
    await write(0, 0, randomBytes(4 * MIB));
    await commit();
    writeFileSync(join(storeDirectory, "other"), Buffer.alloc(11 * MIB));
    const before = disks.map((disk) => Buffer.from(disk));
    const refusal = await refusalOf(
      (async () => {
        for (;;) {
          await write(0, 0, randomBytes(4 * MIB));
          await commit();
        }
      })(),
    );
    expect(refusal).toEqual(textWith("StoreFull", varying(/\d+/)));
    expect(await refusalOf(store.write(0, 0, Buffer.alloc(512)))).toBe(refusal);
    expect((await store.usage()).freeBytes).toBe(0);
    expect(await listChanged()).toEqual([]);
    expect(areEqual(stored.get(1), before)).toBe(true);
    rmSync(join(storeDirectory, "other"));
    await store.begin();
    await write(0, 0, randomBytes(4 * MIB));
    await commit();
    expect(await listChanged()).toEqual([]);
    expect(statSync(join(storeDirectory, "store.json")).size).toBeGreaterThan(0);
    await store.close();
  } finally {
    execFileSync("umount", ["--lazy", storeDirectory]);
  }
});

test("opens after a loss of power that left an open layer with the size of the empty one that it is a copy of", () =>
  onVolume(24, async () => {
    await openStore({ reserveBytes: 0 });
    await commitMany(1);
    await store.close();
    const path = join(storeDirectory, "layers", "0001-0000000002.qcow2");
    const layer = readFileSync(path);
    readFileSync(join(storeDirectory, "empty.qcow2")).copy(layer, 0, 0, 32);
    writeFileSync(path, layer);
    await openStore({ reserveBytes: 0 });
    await commitMany(1);
    expect(numbers()).toEqual([2, 1]);
    expect(await listChanged()).toEqual([]);
  }));

describe("a nearly full volume", () => {
  const options = { reserveBytes: 0, retention: { ...optionsOf().retention, recentMax: 10 } };

  /** Commits a point with 3 MiB of new data, and two small ones. Then lets all expire, with one MiB free. */
  async function expireLargePoint(): Promise<void> {
    await write(0, MIB, randomBytes(3 * MIB));
    await commit();
    await commitMany(2);
    await store.compact();
    await leaveFree(MIB);
    uptimeMs += 60 * MINUTE_MS;
    await store.reclaimSpace();
  }

  test("[vault-nearly-full] merges what fits, also behind points that do not", () =>
    onVolume(24, async () => {
      await openStore(options);
      await commit();
      await expireLargePoint();
      expect(numbers()).toEqual([4, 3, 1]);
      expect(readdirSync(join(storeDirectory, "layers"))).toHaveLength(2 * 4);
      expect(await listChanged()).toEqual([]);
    }));

  test("merges a large layer that overwrites the one below", () =>
    onVolume(24, async () => {
      await openStore(options);
      await write(0, MIB, randomBytes(3 * MIB));
      await commit();
      await expireLargePoint();
      expect(numbers()).toEqual([4, 3]);
      expect((await store.usage()).freeBytes).toBeGreaterThan(3 * MIB);
      expect(await listChanged()).toEqual([]);
    }));

  test("refuses zeros, whose tables may take space, once only the reserves are free", () =>
    onVolume(128, async () => {
      await openStore({ reserveBytes: 126 * MIB, disks: [{ id: "root", bytes: 2 ** 40 }] });
      expect(await refusalOf(store.zero(0, 0, 2 ** 40))).toEqual(textWith("StoreFull", varying(/\d+/)));
    }));
});
