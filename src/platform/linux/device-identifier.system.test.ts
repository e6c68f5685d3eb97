import { afterAll, expect, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { readDeviceIdentifier } from "./device-identifier.ts";

const root = mkdtempSync(join(tmpdir(), "twinrun-sysfs-"));
afterAll(() => rmSync(root, { recursive: true }));

function identify(attribute: string, value: string): Promise<string | undefined> {
  const sysfs = mkdtempSync(join(root, "sys-"));
  const path = join(sysfs, "dev/block/8:16", attribute);
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, `${value}\n`);
  return readDeviceIdentifier((8n << 8n) | 16n, sysfs);
}

test.each([
  ["device/wwid", "naa.60000000000000000e00000000010001"],
  ["device/wwid", "naa.60000000000000000e000000001a0001"],
  ["device/wwid", "t10.IET     00020001"],
  ["dm/uuid", "mpath-360000000000000000e00000000020001"],
])("a Longhorn volume has no identifier in its %s %s, which changes with each attachment", async (attribute, value) => {
  expect(await identify(attribute, value)).toBeUndefined();
});

test.each([
  ["device/wwid", "naa.6001405e2c1f0a7d3b44c5a8e9f01234"],
  ["dm/uuid", "LVM-Qm1cT0"],
])("the %s %s identifies a device", async (attribute, value) => {
  const identifier = await identify(attribute, value);
  expect(identifier).toMatch(/^[0-9a-f]{16}$/);
  expect(await identify(attribute, `${value}0`)).not.toBe(identifier);
});
