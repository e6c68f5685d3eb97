import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { closeSync, ftruncateSync, mkdtempSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { punchHole, findData } from "./sparse-file.ts";

const MIB = 1 << 20;
let directory: string;
let fd: number;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-sparse-"));
  fd = openSync(join(directory, "disk"), "w+");
  ftruncateSync(fd, 64 * MIB);
});

afterEach(() => {
  closeSync(fd);
  rmSync(directory, { recursive: true });
});

test("an empty disk has no data", () => {
  expect(findData(fd, 0, 64 * MIB)).toBeUndefined();
});

test("data is found where it was written, and only in the part that was asked for", () => {
  writeSync(fd, Buffer.alloc(MIB, 1), 0, MIB, 8 * MIB);
  writeSync(fd, Buffer.alloc(MIB, 2), 0, MIB, 63 * MIB);
  expect(findData(fd, 0, 64 * MIB)).toBe(8 * MIB);
  expect(findData(fd, 8 * MIB + 4096, 8 * MIB + 8192)).toBe(8 * MIB + 4096);
  expect(findData(fd, 9 * MIB, 63 * MIB)).toBeUndefined();
  expect(findData(fd, 9 * MIB, 64 * MIB)).toBe(63 * MIB);
});

test("a hole reads as zeros and holds no data", () => {
  writeSync(fd, Buffer.alloc(4 * MIB, 7), 0, 4 * MIB, 0);
  punchHole(fd, MIB, 2 * MIB);
  expect([0, MIB].map((from) => findData(fd, from, 64 * MIB))).toEqual([0, 3 * MIB]);
  const part = Buffer.alloc(2 * MIB, 9);
  readSync(fd, part, 0, part.length, MIB);
  expect(part.every((byte) => byte === 0)).toBe(true);
});

test("a file that cannot report holes counts as data", () => {
  const tun = openSync("/dev/zero", "r");
  expect(findData(tun, 0, 4096)).toBe(0);
  expect(() => {
    punchHole(tun, 0, 4096);
  }).toThrow(failureWith("SystemCallFailed", "fallocate"));
  closeSync(tun);
});
