import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { DiskFaults, isDiskFaultReason, planFault, diskBackoffMs, formatDiskFault } from "./disk-faults.ts";

let directory: string;

beforeEach(() => {
  jest.useFakeTimers();
  directory = mkdtempSync(join(tmpdir(), "twinrun-faults-"));
});

afterEach(() => {
  jest.useRealTimers();
  rmSync(directory, { recursive: true });
});

test("a fault outlives the engine, and each further one increases the backoff, up to 30 s", () => {
  const first = new DiskFaults(directory, silentLog);
  expect([first.list(), first.backoffMs]).toEqual([[], 0]);
  first.record("disk0", { message: "worn", isFull: false });
  const second = new DiskFaults(directory, silentLog);
  jest.advanceTimersByTime(1_000);
  second.record("disk0", { message: "worn still", isFull: false });
  expect(second.list()).toMatchObject([{ message: "worn still", count: 2, isHealed: false }]);
  expect(second.backoffMs).toBe(2_000);
  expect([1, 2, 5, 6, 100].map(diskBackoffMs)).toEqual([1_000, 2_000, 16_000, 30_000, 30_000]);
});

test("a fault that a full run directory cannot store stays in memory, and is saved once there is space", () => {
  const runDirectory = join(directory, "run");
  const faults = new DiskFaults(runDirectory, silentLog);
  faults.record("disk0", { message: "worn", isFull: false, isIncomplete: true });
  expect(faults.isIncomplete).toBe(true);
  mkdirSync(runDirectory);
  faults.save();
  expect(new DiskFaults(runDirectory, silentLog).isIncomplete).toBe(true);
});

test("requests that fail together are one failure: the backoff does not depend on the queue depth", () => {
  const faults = new DiskFaults(directory, silentLog);
  for (let request = 0; request < 8; request += 1) {
    faults.record("disk0", { message: `request ${request}`, isFull: false });
  }
  expect(faults.list()).toMatchObject([{ message: "request 7", count: 1 }]);
  expect(faults.backoffMs).toBeLessThanOrEqual(1_000);
});

test("a repaired fault is not listed; its count continues if it recurs soon, and restarts otherwise", () => {
  const faults = new DiskFaults(directory, silentLog);
  faults.record("disk0", { message: "worn", isFull: false });
  faults.markRepaired();
  expect([faults.list(), faults.backoffMs]).toEqual([[], 0]);
  faults.record("disk0", { message: "worn", isFull: false });
  expect(faults.list()).toMatchObject([{ count: 2 }]);
  const [fault] = faults.list();
  const late = planFault(fault, { message: "full", isFull: true }, Date.now() + 3_600_000);
  expect(late).toMatchObject({ message: "full", isFull: true, count: 1 });
});

test("an incomplete disk stays incomplete through later failures, until it is repaired", () => {
  const faults = new DiskFaults(directory, silentLog);
  faults.record("disk0", { message: "a write failed", isFull: false, isIncomplete: true });
  faults.record("disk0", { message: "worn", isFull: false });
  expect(new DiskFaults(directory, silentLog).list()).toMatchObject([{ message: "worn", isIncomplete: true }]);
  faults.markRepaired();
  faults.record("disk0", { message: "worn", isFull: false });
  expect(faults.list()).toMatchObject([{ isIncomplete: false }]);
});

test("a clock that was set back does not extend the backoff", () => {
  const faults = new DiskFaults(directory, silentLog);
  faults.record("disk0", { message: "worn", isFull: false });
  jest.setSystemTime(Date.now() - 3_600_000);
  expect(faults.backoffMs).toBe(0);
});

test("both sides distinguish a disk fault from other reasons", () => {
  expect(isDiskFaultReason(formatDiskFault("disk0", "writing failed"))).toBe(true);
  expect(isDiskFaultReason("epoch 4 is not whole")).toBe(false);
});
