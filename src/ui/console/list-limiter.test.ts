import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { ListLimiter } from "./list-limiter.ts";

beforeEach(() => {
  jest.useFakeTimers();
});
afterEach(() => {
  jest.useRealTimers();
});

test("two pages are read at a time, and a slow one releases its slot exactly once", async () => {
  const limiter = new ListLimiter();
  const ends: (() => void)[] = [];
  for (let count = 0; count < 6; count += 1) {
    void limiter.acquire().then((end) => ends.push(end));
  }
  await jest.advanceTimersByTimeAsync(100);
  expect(ends).toHaveLength(2);
  ends[0]?.();
  ends[0]?.();
  await jest.advanceTimersByTimeAsync(100);
  expect(ends).toHaveLength(3);
  await jest.advanceTimersByTimeAsync(60);
  expect(ends).toHaveLength(4);
});
