import { expect, test } from "@jest/globals";
import { decideVerificationPeriod, isVerificationDue, latestSlotMs } from "./verification-schedule.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const nowMs = Date.parse("2026-01-31T08:30:00Z");

test("a guest has one slot in each period, whenever it is computed", () => {
  const first = latestSlotMs("web", DAY_MS, nowMs);
  expect(first).toBeLessThanOrEqual(nowMs);
  expect(latestSlotMs("web", DAY_MS, first)).toBe(first);
  expect(latestSlotMs("web", DAY_MS, first + DAY_MS - 1)).toBe(first);
  expect(latestSlotMs("web", DAY_MS, first + DAY_MS)).toBe(first + DAY_MS);
});

test("the slots of a node's guests are spread over the period", () => {
  const hours = new Set(
    Array.from({ length: 50 }, (_, index) =>
      Math.floor((nowMs - latestSlotMs(`guest-${index}`, DAY_MS, nowMs)) / HOUR_MS),
    ),
  );
  expect(hours.size).toBeGreaterThan(15);
});

const turnMs = latestSlotMs("web", DAY_MS, nowMs);

test.each([
  { when: "there is no schedule", every: undefined, lastAtMs: 0, due: false },
  { when: "the last one was before the turn", every: "24h", lastAtMs: turnMs - 1, due: true },
  { when: "the last one was after the turn", every: "24h", lastAtMs: turnMs + 1, due: false },
  { when: "the clock was set back since the last one", every: "24h", lastAtMs: nowMs + 9 * DAY_MS, due: false },
  { when: "it was missed for a week", every: "24h", lastAtMs: nowMs - 7 * DAY_MS, due: true },
])("$when: $due", ({ every, lastAtMs, due }) => {
  expect(isVerificationDue("web", every, { lastAtMs, inSyncSinceMs: 0, nowMs })).toBe(due);
});

test.each([
  { settings: {}, period: "7d" },
  { settings: { verifyEvery: "24h" }, period: "24h" },
  { settings: { verifyOnSchedule: false }, period: undefined },
  { settings: { verifyEvery: "24h", verifyOnSchedule: false }, period: undefined },
])("the period of $settings is $period", ({ settings, period }) => {
  expect(decideVerificationPeriod(settings)).toBe(period);
});

test("200 guests that all missed their slot in an outage catch up one after another, within hours", () => {
  const guests = Array.from({ length: 200 }, (_, index) => `guest-${index}`);
  const dueCounts = Array.from({ length: 26 }, (_, step) => {
    const since = { lastAtMs: 0, inSyncSinceMs: nowMs, nowMs: nowMs + (step * HOUR_MS) / 6 };
    return guests.filter((guest) => isVerificationDue(guest, "7d", since)).length;
  });
  expect([dueCounts[0], dueCounts.at(-1)]).toEqual([0, 200]);
  expect(Math.max(...dueCounts.map((count, step) => count - (dueCounts[step - 1] ?? 0)))).toBeLessThan(20);
});
