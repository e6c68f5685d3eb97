import { expect, test } from "@jest/globals";
import { evaluateFault } from "./fault-table.ts";

const row = { fault: "it rains", response: "an umbrella", tests: ["light-rain", "heavy-rain"] };
const passed = { name: "outside [light-rain] nobody gets wet", status: "passed" } as const;
const alsoPassed = { name: "outside [heavy-rain] nobody gets wet", status: "passed" } as const;

test.each([
  ["all tests passed", [passed, alsoPassed], "pass"],
  ["one test failed", [passed, { ...alsoPassed, status: "failed" }], "FAIL"],
  ["one case of a table failed", [passed, alsoPassed, { ...passed, status: "failed" }], "FAIL"],
  ["one test failed and the other is in another shard", [{ ...passed, status: "failed" }], "FAIL"],
  ["one test is in another shard", [passed], "not run"],
  ["one test was skipped", [passed, { ...alsoPassed, status: "skipped" }], "not run"],
  ["only a longer id was seen", [passed, { ...alsoPassed, name: "outside [heavy-rain-at-night]" }], "not run"],
] as const)("a row of which %s", (_, seen, verdict) => {
  expect(evaluateFault(row, seen)).toBe(verdict);
});
