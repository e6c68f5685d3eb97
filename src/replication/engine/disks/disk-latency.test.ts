import { expect, test } from "@jest/globals";
import { type DiskLatency, initialDiskLatency, observeDiskLatency, baselineMsOf } from "./disk-latency.ts";

const observe = (pace: DiskLatency, ...means: readonly number[]): DiskLatency =>
  means.reduce((now, meanMs) => observeDiskLatency(now, { count: 10, totalMs: 10 * meanMs }), pace);
const usual = observe(initialDiskLatency, ...Array.from({ length: 20 }, () => 2));

test("a disk that takes far longer than usual is slow, but not for one hiccup", () => {
  expect(observe(usual, 100).isSlow).toBe(false);
  expect(observe(usual, 100, 2, 100, 2).isSlow).toBe(false);
  const slow = observe(usual, 100, 120);
  expect(slow).toMatchObject({ isSlow: true, meanMs: 120 });
  expect(baselineMsOf(slow)).toBeCloseTo(2);
});

test("it recovers when requests are as fast as before, and a slow hour does not become the baseline", () => {
  const slow = observe(usual, ...Array.from({ length: 720 }, () => 100));
  expect(slow.isSlow).toBe(true);
  expect(observe(slow, 3).isSlow).toBe(true);
  expect(observe(slow, 3, 3).isSlow).toBe(false);
});

test("a very fast disk may take ten times as long without being slow", () => {
  const fast = observe(initialDiskLatency, ...Array.from({ length: 20 }, () => 0.05));
  expect(observe(fast, 5, 5, 5).isSlow).toBe(false);
});

test("a disk that was slow from the start is slow as well", () => {
  expect(observe(initialDiskLatency, 900, 900).isSlow).toBe(true);
});

test("a disk that was slow from the start does not recover just below the threshold, so its slowness does not become the baseline", () => {
  const slow = observe(initialDiskLatency, 2, 300, 300, ...Array.from({ length: 20 }, () => 200));
  expect(slow.isSlow).toBe(true);
  expect(observe(slow, 80, 80).isSlow).toBe(false);
});

test("a disk with a constant high latency is not slow, and the baseline follows gradual growth", () => {
  const archive = observe(initialDiskLatency, ...Array.from({ length: 20 }, () => 80));
  expect(observe(archive, 200, 200, 200).isSlow).toBe(false);
  const growing = observe(usual, ...Array.from({ length: 400 }, (_, index) => 2 + index / 20));
  expect(growing.isSlow).toBe(false);
});

test("small samples accumulate until they are significant, because the slowest disks complete few requests", () => {
  const few = Array.from({ length: 7 }, () => ({ count: 1, totalMs: 4_000 }));
  const nearly = few.reduce(observeDiskLatency, usual);
  expect(nearly.isSlow).toBe(false);
  expect(observeDiskLatency(nearly, { count: 1, totalMs: 4_000 })).toMatchObject({ isSlow: true, meanMs: 4_000 });
});
