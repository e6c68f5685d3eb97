import { expect, test } from "@jest/globals";
import { compareMachineFacts } from "./machine-comparison.ts";

test("the order of facts does not count", () => {
  expect(compareMachineFacts(["a", "b"], ["b", "a"])).toBeUndefined();
});

test("the first differences of both machines are named", () => {
  expect(compareMachineFacts(["same", "a", "b", "c", "d", "e", "f"], ["same", "g"])).toBe(
    "only the running machine has a, b, c, d and 2 more; only the new one has g",
  );
});
