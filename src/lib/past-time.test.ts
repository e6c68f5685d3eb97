import { expect, test } from "@jest/globals";
import { listUpTo, parsePastTime, formatLocalTime } from "./past-time.ts";

const now = new Date("2026-03-02T10:30:00").getTime(); // Local time.

test.each([
  ["10:05", "2026-03-02 10:05:00"],
  ["14:05:09", "2026-03-01 14:05:09"],
  ["2026-02-28 23:59", "2026-02-28 23:59:00"],
  ["2026-02-28T23:59:01", "2026-02-28 23:59:01"],
  ["1h30m", "2026-03-02 09:00:00"],
])("%s is %s", (text, time) => {
  expect(formatLocalTime(parsePastTime(text, now) ?? NaN)).toBe(time);
});

test("a zone counts", () => {
  expect(parsePastTime("2026-01-31T08:30:00Z", now)).toBe(Date.UTC(2026, 0, 31, 8, 30, 0, 999));
});

test.each(["", "yesterday", "25:00", "14", "2026-03-02 10:31", "2026-02-31"])("%j is not a past time", (text) => {
  expect(parsePastTime(text, now)).toBeUndefined();
});

test.each(["2025-11-31 12:00", "2025-02-29T12:00:00Z", "2025-04-31T00:30+02:00"])(
  "the day of %s does not exist",
  (text) => {
    expect(parsePastTime(text, now)).toBeUndefined();
  },
);

test("every listed time selects its own item: within one second, after a clock was set back, and while it is ahead", () => {
  const items = [-9_600, -2_100, -2_600, -5_600, 60_400].map((ms) => ({ at: new Date(now + ms).toISOString() }));
  const selected = items.flatMap(({ at }) => listUpTo(items, parsePastTime(formatLocalTime(at, items), now) ?? NaN));
  expect(selected).toEqual(items);
});
