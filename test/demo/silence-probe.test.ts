import { expect, test } from "@jest/globals";
import { findLongestGap } from "./silence-probe.ts";

test.each([
  ["ignores gaps outside the period", [0, 990, 1200, 1700, 2010, 9000], 500],
  ["counts all of a gap that ends after the period", [990, 1100, 3100], 2000],
  ["lasts to the end if the VM never replies again", [990, 1100], 900],
  ["is the whole period without any reply", [], 1000],
])("the longest silence %s", (_, timesMs, expectedMs) => {
  expect(findLongestGap(timesMs, 1000, 2000)).toBe(expectedMs);
});
