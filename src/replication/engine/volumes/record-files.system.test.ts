import { afterEach, beforeEach, describe, expect, jest, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PowerLossVolume } from "../../../../test/fixtures/power-loss-volume.ts";
import type { ReplicaRecord } from "../../core/replica-record.ts";
import { RecordFiles } from "./record-files.ts";

jest.setTimeout(120_000);

let root: string;
const at = (...parts: string[]): string => join(root, ...parts);
const nodePath = (): string => at("state/generations/web@a.first.replica");
const openFiles = (stateDirectory = at("state")): RecordFiles =>
  new RecordFiles({ guest: "web", node: "a", stateDirectory }, "first");

function buildRecord(serial: number, samplesCount = 0, volumesCount = 1): ReplicaRecord {
  const samples = Array.from({ length: samplesCount }, () => ({ offset: 2 ** 41, hash: "f".repeat(16) }));
  const entry = { name: "data", id: "1", isTagged: false, isWritten: true, samples };
  const volumes = Array.from({ length: volumesCount }, () => entry);
  return { version: 1, guest: "web", node: "a", serial, state: "Consistent", volumes };
}

function createImage(): { name: string; path: string } {
  fs.mkdirSync(at("data"));
  fs.writeFileSync(at("data/disk.img"), "");
  return { name: "data", path: at("data/disk.img") };
}

beforeEach(() => {
  root = fs.mkdtempSync(join(tmpdir(), "twinrun-records-"));
});

afterEach(() => fs.rmSync(root, { recursive: true }));

describe("on a full system disk", () => {
  const fill = (): void => expect(() => fs.appendFileSync(at("state/log"), Buffer.alloc(2 ** 21))).toThrow("ENOSPC");

  beforeEach(() => {
    fs.mkdirSync(at("state"));
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "twinrun-test", at("state")]);
  });

  afterEach(() => void execFileSync("umount", [at("state")]));

  test.each([1, 66])("the record of %i block devices is stored, although it grows", async (volumesCount) => {
    await openFiles().write(buildRecord(1, 0, volumesCount), []);
    for (const [index, samplesCount] of [48, 16, 0, 48].entries()) {
      fill();
      const record = buildRecord(index + 2, samplesCount, volumesCount);
      await openFiles().write(record, []);
      expect(await openFiles().readOnNode()).toEqual(record);
      // This is how 0.3.0 reads it.
      expect(JSON.parse(fs.readFileSync(nodePath(), "utf8"))).toEqual(record);
      expect(fs.statSync(nodePath()).size).toBeLessThanOrEqual(256 * 1024);
    }
  });

  function writeWithoutSpare(record: ReplicaRecord): void {
    fs.mkdirSync(at("state/generations"));
    fs.writeFileSync(nodePath(), JSON.stringify(record));
    fill();
  }

  test("a record that cannot be replaced is retained", async () => {
    writeWithoutSpare(buildRecord(1));
    await expect(openFiles().write(buildRecord(2), [])).rejects.toThrow("ENOSPC");
    await openFiles().write(buildRecord(3), [createImage()]);
    expect(await openFiles().readOnNode()).toEqual(buildRecord(1));
  });

  test("a record that was derived from a generation does not hide the newer one beside an image", async () => {
    writeWithoutSpare({ ...buildRecord(1), volumes: undefined });
    await openFiles().write(buildRecord(2), [createImage()]);
    expect(await openFiles().readOnNode()).toBeUndefined();
  });
});

test.each<[string, () => void]>([
  ["fails every lookup", () => fs.symlinkSync("data", at("data"))],
  ["is gone", () => undefined],
  ["is unmounted", () => fs.mkdirSync(at("data"))],
])("the node's record does not pass that of an image whose volume %s", async (_, change) => {
  const image = createImage();
  await openFiles().write(buildRecord(1), [image]);
  fs.renameSync(at("data"), at("away"));
  change();
  await expect(openFiles().write(buildRecord(2), [image])).rejects.toBeDefined();
  expect(await openFiles().readOnNode()).toEqual(buildRecord(1));
});

test("a power loss leaves a whole record on the node, and none older than the last stored one", async () => {
  const volume = new PowerLossVolume(root);
  const files = openFiles(volume.path);
  const build = (serial: number): ReplicaRecord => buildRecord(serial, serial % 40, 20);
  try {
    await volume.format();
    let serial = 0;
    while (serial < 3) {
      await files.write(build(++serial), []);
    }
    const power = { isOn: true };
    const lost = volume.losePower().finally(() => (power.isOn = false));
    while (power.isOn) {
      await files.write(build(++serial), []);
    }
    await lost;
    await volume.reboot();
    const found = await files.readOnNode();
    expect(found).toEqual(build(Math.max(3, found?.serial ?? 0)));
  } finally {
    await volume.unmount();
  }
});
