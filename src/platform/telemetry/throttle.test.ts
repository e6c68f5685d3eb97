import { expect, test } from "@jest/globals";
import { Throttle } from "./throttle.ts";

const MIB = 1024 * 1024;
const { signal } = new AbortController();

test("the first frame passes immediately, and the next waits according to the current rate", async () => {
  let nowMs = 0;
  const throttle = new Throttle({ nowMs: () => nowMs });
  await throttle.acquire(100 * MIB, signal);
  expect(throttle.waitMs).toBe(0);
  throttle.setRate(MIB);
  await throttle.acquire(4 * MIB, signal);
  expect(throttle.waitMs).toBe(4_000);
  nowMs = 1_000;
  expect(throttle.waitMs).toBe(3_000);
  throttle.setRate(3 * MIB);
  expect(throttle.waitMs).toBe(1_000);
  nowMs = 60_000;
  expect(throttle.waitMs).toBe(0);
  await throttle.acquire(3 * MIB, signal);
  expect(throttle.waitMs).toBe(1_000); // A time without frames is no credit.
  throttle.setRate(undefined);
  expect(throttle.waitMs).toBe(0);
});
