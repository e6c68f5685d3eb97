import { expect, test } from "@jest/globals";
import { formatMutants, formatRange, isDoubtful, isSurvivor, mergeSecondRun, type Mutant } from "./verdicts.ts";

const source = "const a = 1;\nconst isLate = now > deadline;\n";
const mutant = (status: string, statusReason?: string): Mutant => ({
  mutatorName: "EqualityOperator",
  replacement: "now >= deadline",
  location: { start: { line: 2, column: 16 }, end: { line: 2, column: 30 } },
  status,
  ...(statusReason === undefined ? {} : { statusReason }),
});

test.each([
  ["Killed", "expected true", false],
  ["Ignored", "the clock never equals the deadline", false],
  ["Ignored", "Ignored using a comment", true],
  ["Ignored", "", true],
  ["Survived", undefined, true],
  ["NoCoverage", undefined, true],
  ["Pending", undefined, true],
])("%s with the reason %j fails the run: %s", (status, reason, fails) => {
  expect(isSurvivor(mutant(status, reason))).toBe(fails);
});

test.each(["Timeout", "RuntimeError"])("a %s counts only if the second run confirms it", (status) => {
  const survives = (...second: Mutant[]): boolean[] => mergeSecondRun([mutant(status)], second).map(isSurvivor);
  expect(survives(mutant(status))).toEqual([false]);
  expect(survives(mutant("Killed"))).toEqual([false]);
  expect(survives(mutant("Survived"))).toEqual([true]);
  expect(survives({ ...mutant("Killed"), replacement: "now <= deadline" })).toEqual([true]);
});

test("an endless loop that Stryker has counted needs no second run", () => {
  expect(isDoubtful(mutant("Timeout", "Hit limit reached (101/100)"))).toBe(false);
});

test("the second run selects a mutant by columns that start at 0", () => {
  expect(formatRange(mutant("Timeout"))).toBe("2:15-2:29");
});

test("a survivor is printed with its place and its change", () => {
  expect(formatMutants("src/a.ts", source, [mutant("Killed"), mutant("Survived")])).toEqual([
    "src/a.ts:2:16: survived (EqualityOperator)",
    "  - now > deadline",
    "  + now >= deadline",
    "src/a.ts: 2 mutants, killed: 1, survived: 1",
  ]);
});
