/** The file VM@NODE.restored, which an administrator creates, and which a restore of 0.3.0 leaves. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { OwnerVolumes } from "../../../../test/fixtures/replication/owner-volumes.ts";

jest.setTimeout(120_000);

const DISK_BYTES = 2 ** 20;
const MARKER = "generations/web@a.restored";
let root: string;
let owner: OwnerVolumes;
const at = (name: string): string => join(root, name);
const fill = (name: string): void => fs.writeFileSync(at(name), randomBytes(DISK_BYTES));
const empty = (name: string): void => fs.writeFileSync(at(name), Buffer.alloc(DISK_BYTES));
const mark = (): void => fs.writeFileSync(at(MARKER), "");

beforeEach(async () => {
  root = fs.mkdtempSync(join(tmpdir(), "twinrun-restored-"));
  ["system", "data"].forEach(fill);
  empty("unused");
  fs.writeFileSync(at("variables"), Buffer.from("BootOrder\0".padEnd(4096), "utf16le"));
  const disks = ["system", "data", "unused"].map((name) => ({ name, path: at(name), kind: "disk" }) as const);
  owner = new OwnerVolumes(root, [...disks, { name: "firmware.variables", path: at("variables"), kind: "variables" }]);
  await owner.boot();
});

afterEach(() => fs.rmSync(root, { recursive: true }));

test.each<[string, () => unknown]>([
  ["other content", () => fill("data")],
  [
    "an older snapshot",
    async () => {
      const older = fs.readFileSync(at("data.replica"));
      await owner.boot();
      fs.writeFileSync(at("data.replica"), older);
    },
  ],
  [
    "the volume of another VM",
    () => {
      fs.rmSync(at("data"));
      fill("data");
      fs.writeFileSync(at("data.replica"), fs.readFileSync(at("data.replica"), "utf8").replace('"web"', '"db"'));
    },
  ],
  ["an interrupted resync", async () => (await owner.inspect()).beginOverwrite()],
])("accepts %s, under a new identity", async (_, change) => {
  const before = await owner.readId("data");
  await change();
  expect(await owner.canBoot()).toBe(false);
  mark();
  expect(await owner.canBoot()).toBe(true);
  expect([before, undefined]).not.toContain(await owner.readId("data"));
});

test("accepts neither a blank disk that had data, nor what it is filled with later", async () => {
  empty("data");
  mark();
  expect(await owner.canBoot()).toBe(false);
  fill("data");
  expect(await owner.canBoot()).toBe(false);
});

test("accepts the other disks beside a blank one", async () => {
  fill("system");
  empty("data");
  mark();
  expect((await owner.inspect()).content).toMatchObject({ state: "Empty", message: "disk data is empty" });
});

test("accepts the loss of firmware state only after that was reported", async () => {
  fs.writeFileSync(at("variables"), Buffer.alloc(8192, 0xff));
  mark();
  expect(await owner.canBoot()).toBe(false);
  mark();
  expect(await owner.canBoot()).toBe(true);
});

test("does not accept an image that was refilled after it", async () => {
  mark();
  await sleep(50);
  fill("data");
  expect(await owner.canBoot()).toBe(false);
});

test("applies once, even if the VM does not boot then", async () => {
  fill("data");
  mark();
  await owner.inspect();
  expect((await owner.inspect()).content?.state).toBe("Consistent");
  fill("data");
  fs.utimesSync(at("data"), 1, 1); // A block device has no timestamp.
  expect(await owner.canBoot()).toBe(false);
});

test("is removed while the VM runs", async () => {
  const volumes = await owner.boot();
  mark();
  await volumes?.tick();
  expect(fs.existsSync(at(MARKER))).toBe(false);
});

test("an engine that has released the volumes leaves their record to a restore", async () => {
  const volumes = await owner.boot();
  await volumes?.release();
  fill("data");
  mark();
  await owner.inspect();
  const restored = fs.readFileSync(at("data.replica"), "utf8");
  await volumes?.tick();
  await volumes?.markConsistent();
  expect(fs.readFileSync(at("data.replica"), "utf8")).toBe(restored);
});
