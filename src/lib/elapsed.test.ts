import { expect, test } from "@jest/globals";
import { elapsedSince } from "./elapsed.ts";

test.each([
  ["the past has its age", -5_000, 5_000],
  ["a host with a little skew has not expired", 5_000, -5_000],
  ["the future has expired", 3_600_000, Infinity],
])("a timestamp from %s", (_, timestampMs, expected) => {
  expect(elapsedSince(timestampMs, 0)).toBe(expected);
});
