import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { SampleWindow } from "./sample-window.ts";

test("quantiles are nearest-rank over the samples still in the ring", async () => {
  await fc.assert(
    fc.property(fc.array(fc.double({ noNaN: true })), fc.integer({ min: 1, max: 40 }), (values, capacity) => {
      const window = new SampleWindow(capacity);
      for (const value of values) {
        window.add(value);
      }
      // Sorted as doubles are: a comparison by subtraction leaves 0 and -0 in the order they came.
      const retained = Float64Array.from(values.slice(-capacity)).sort();
      const { p50, p99, max, count } = window.stats();
      expect(p50).toBe(retained[Math.ceil(retained.length * 0.5) - 1] ?? 0);
      expect(p99).toBe(retained[Math.ceil(retained.length * 0.99) - 1] ?? 0);
      expect(max).toBe(retained.at(-1) ?? 0);
      expect(count).toBe(values.length);
    }),
    { examples: [[[0, -0], 2]] },
  );
});

test("sum and count outlive the ring and a clear", () => {
  const window = new SampleWindow(2);
  for (const value of [1, 2, 4]) {
    window.add(value);
  }
  window.clear();
  expect(window.stats()).toEqual({ p50: 0, p99: 0, max: 0, sum: 7, count: 3 });
});
