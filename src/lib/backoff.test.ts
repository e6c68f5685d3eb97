import { expect, test } from "@jest/globals";
import { backOff } from "./backoff.ts";

test("the delay doubles up to its limit, and stays there", () => {
  const delays = [0, 1, 2, 3, 1e9].map((count) => backOff({ firstMs: 100, maxMs: 500 }, count));
  expect(delays).toEqual([100, 200, 400, 500, 500]);
  expect(backOff({ firstMs: 0, maxMs: 500 }, 1e9)).toBe(0);
});
