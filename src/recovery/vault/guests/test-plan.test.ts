import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import {
  chooseEarlierPoint,
  formatBootSearchResult,
  applyRequestedTestInterval,
  isTestDue,
  type TestOutcome,
} from "./test-plan.ts";

const at = (text: string): number => new Date(text).getTime(); // Local time.
const weekly = { everyDays: 7, at: "03:00" };

describe("a test is due after its interval, from the scheduled time on", () => {
  test.each([
    ["2026-05-04T03:10", "2026-05-11T02:59", false],
    ["2026-05-04T03:10", "2026-05-11T03:00", true],
    ["2026-05-04T09:00", "2026-05-11T03:00", true],
    ["2026-05-11T03:01", "2026-05-11T23:00", false],
    [undefined, "2026-05-01T14:00", false],
    [undefined, "2026-05-02T03:00", true],
  ])("last test %s, now %s: %s", (last, now, isDue) => {
    const before = { lastTestMs: last === undefined ? undefined : at(last), firstSeenMs: at("2026-05-01T12:00") };
    expect(isTestDue(weekly, before, at(now))).toBe(isDue);
    expect(isTestDue({ ...weekly, everyDays: 0 }, before, at(now))).toBe(false);
  });
});

describe("the search for the last bootable point", () => {
  const points = Array.from({ length: 60 }, (_, index) => 60 - index);
  const search = (newestGood: number, known: readonly [number, TestOutcome][] = []): readonly number[] => {
    const outcomes = new Map<number, TestOutcome>([[60, "Failed"], ...known]);
    const tried: number[] = [];
    for (
      let next = chooseEarlierPoint(points, outcomes);
      next !== undefined;
      next = chooseEarlierPoint(points, outcomes)
    ) {
      tried.push(next);
      outcomes.set(next, next <= newestGood ? "Passed" : "Failed");
    }
    expect(
      formatBootSearchResult(
        points.map((number) => ({ number, at: `t${number}` })),
        outcomes,
      ),
    ).toEqual(newestGood === 0 ? textWith("t1") : textWith(`t${newestGood}`, `t${newestGood + 1}`));
    return tried;
  };

  test("tries the previous point first, and needs few steps", () => {
    expect(search(59)).toEqual([59]);
    for (const newestGood of points.slice(1)) {
      expect(search(newestGood).length).toBeLessThanOrEqual(11);
    }
    expect(search(0).at(-1)).toBe(1);
  });

  test("uses earlier test results", () => {
    expect(search(52, [[50, "Passed"]])).toEqual([59, 55, 53, 52]);
  });

  test("stops at an unknown result", () => {
    expect(
      chooseEarlierPoint(
        [3, 2, 1],
        new Map([
          [3, "Failed"],
          [2, "Unknown"],
        ]),
      ),
    ).toBeUndefined();
    expect(chooseEarlierPoint([3], new Map([[3, "Failed"]]))).toBeUndefined();
    expect(chooseEarlierPoint([3, 2], new Map([[3, "Passed"]]))).toBeUndefined();
  });
});

test.each([
  [7, undefined, 7],
  [7, 2, 2],
  [7, 30, 7],
  [7, 0, 1],
  [0, 2, 0],
])("a vault that tests every %s days and is asked for every %s tests every %s", (everyDays, requested, granted) => {
  expect(applyRequestedTestInterval({ everyDays, at: "03:00" }, requested).everyDays).toBe(granted);
});

test.each([
  ["America/New_York", "02:00", 1, "2026-03-07T07:00", ["03-08T07:00", "03-09T06:00"]],
  ["America/New_York", "01:30", 1, "2026-10-31T05:30", ["11-01T05:30", "11-02T06:30"]],
  ["America/New_York", "03:00", 2, "2026-10-30T07:00", ["11-01T08:00", "11-03T08:00"]],
  ["America/Santiago", "00:00", 1, "2026-09-05T04:00", ["09-06T04:00", "09-07T03:00"]],
  ["Australia/Lord_Howe", "02:00", 1, "2026-10-02T15:30", ["10-03T15:30", "10-04T15:00"]],
])(
  "in %s a test at %s every %d days runs once across a DST change",
  (timeZone, time, everyDays, ...[last, expected]) => {
    const firstSeenMs = at(`${last}Z`);
    const runs = [firstSeenMs];
    for (let nowMs = firstSeenMs; nowMs < firstSeenMs + 2.5 * everyDays * 86_400_000; nowMs += 1_800_000) {
      if (isTestDue({ everyDays, at: time, timeZone }, { lastTestMs: runs.at(-1), firstSeenMs }, nowMs)) {
        runs.push(nowMs);
      }
    }
    expect(runs.slice(1).map((ms) => new Date(ms).toISOString().slice(5, 16))).toEqual(expected);
  },
);

test("a time from the future does not delay a test, and a little skew does not repeat one", () => {
  const [nowMs, aheadMs] = [at("2026-05-04T12:00"), at("2027-05-04T12:00")];
  expect(isTestDue(weekly, { lastTestMs: aheadMs, firstSeenMs: 0 }, nowMs)).toBe(true);
  expect(isTestDue(weekly, { lastTestMs: undefined, firstSeenMs: aheadMs }, nowMs)).toBe(true);
  expect(isTestDue(weekly, { lastTestMs: nowMs + 5_000, firstSeenMs: aheadMs }, nowMs)).toBe(false);
});
