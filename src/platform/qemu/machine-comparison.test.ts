import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { compareMachineInventories } from "./machine-comparison.ts";

test("the order of facts does not count", () => {
  expect(compareMachineInventories(["a", "b"], ["b", "a"])).toBeUndefined();
});

test("the first differences of both machines are named", () => {
  expect(compareMachineInventories(["same", "a", "b", "c", "d", "e", "f"], ["same", "g"])).toEqual(
    textWith("a, b, c, d", "2"),
  );
});
