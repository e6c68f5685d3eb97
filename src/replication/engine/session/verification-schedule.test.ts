import { expect, test } from "@jest/globals";
import {
  decideVerificationPeriod,
  decideVerificationWindow,
  isVerificationDue,
  latestSlotMs,
} from "./verification-schedule.ts";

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

const night = { fromMinute: 22 * 60, lengthMinutes: 6 * 60, timeZone: "UTC" };

test("with a window, guests start within a day of their slot, spread over its first half", () => {
  const hours = Array.from({ length: 20 }, (_, index) => {
    const guest = `guest-${index}`;
    const slotMs = latestSlotMs(guest, 7 * DAY_MS, nowMs);
    const startMs = Array.from({ length: 1_442 }, (_each, minute) => slotMs + minute * 60_000).find((atMs) =>
      isVerificationDue(guest, "7d", { lastAtMs: slotMs - 6 * DAY_MS, inSyncSinceMs: 0, nowMs: atMs }, night),
    );
    return new Date(startMs ?? NaN).getUTCHours();
  });
  expect(new Set(hours)).toEqual(new Set([22, 23, 0]));
});

test("a guest is verified outside the window only after it has missed it for a whole period", () => {
  const slotMs = latestSlotMs("web", 7 * DAY_MS, nowMs);
  const isDue = (days: number): boolean =>
    isVerificationDue("web", "7d", { lastAtMs: slotMs - days * DAY_MS, inSyncSinceMs: 0, nowMs }, night);
  expect([6, 8].map(isDue)).toEqual([false, true]);
});

test("a guest with its own period has no window", () => {
  const decide = (verifyEvery?: string): unknown =>
    decideVerificationWindow({
      checkpoint: { maxAddedLatencyMs: 50, maxIntervalMs: 100, verifyEvery },
      verifyWindow: night,
    });
  expect([decide(), decide("6h")]).toEqual([night, undefined]);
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
