import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { type ChangeRecord, formatUnusualChange, findUnusualChange, updateChangeRate } from "./unusual-change.ts";

const MINUTE_MS = 60_000;
type Phase = readonly [pointsCount: number, mibEach: number, minutesApart?: number];

/** The minute since which a change is reported at the end. */
function simulate(...phases: readonly Phase[]): number | undefined {
  let nowMs = 0;
  let record: ChangeRecord = updateChangeRate(undefined, 0, nowMs);
  for (const [pointsCount, mibEach, minutesApart = 1] of phases) {
    for (let point = 0; point < pointsCount; point += 1) {
      nowMs += minutesApart * MINUTE_MS;
      record = updateChangeRate(record, mibEach * 2 ** 20, nowMs);
    }
  }
  const unusual = findUnusualChange(record, nowMs);
  return unusual && unusual.sinceMs / MINUTE_MS;
}

test("[ransomware-detected] a guest that begins to encrypt its disks is detected, and the last point before it is named", () => {
  expect(simulate([129, 1], [3, 600])).toBe(120);
  expect(simulate([129, 1], [60, 600], [600, 1])).toBe(120);
  const points = [130, 120, 60].map((number) => ({
    number,
    at: "noon",
    keptAt: new Date(number * MINUTE_MS).toISOString(),
  }));
  expect(formatUnusualChange({ sinceMs: 120 * MINUTE_MS, seenAtMs: 0 }, points)).toEqual(textWith("120", "noon"));
});

test("a VM that always writes like this is not reported, even after hours without a link", () => {
  expect(simulate([600, 600])).toBeUndefined();
  expect(simulate([600, 600], [1, 360 * 600, 360])).toBeUndefined();
});

test("a small change is not reported, nor is a new workload after two days", () => {
  expect(simulate([600, 0], [1, 500])).toBeUndefined();
  expect(simulate([1440, 1], [2880, 600])).toBeUndefined();
});
