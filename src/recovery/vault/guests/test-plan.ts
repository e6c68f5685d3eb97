/** Boot test schedule, and the search for the last bootable point. Pure. */
import { isFromFuture } from "../../../lib/elapsed.ts";
import { parseMinuteOfDay, toInstantMs, toLocalMs } from "../../../lib/time-zone.ts";

export type TestSchedule = { readonly everyDays: number; readonly at: string; readonly timeZone?: string | undefined };

const DAY_MS = 86_400_000;

export type BootTestHistory = { readonly lastTestMs: number | undefined; readonly firstSeenMs: number };

/**
 * True if the guest is due for a test, starting at the scheduled time of day in the schedule's zone. Guests are tested
 * sequentially, so a test may begin hours later.
 */
export function isTestDue(
  { everyDays, at, timeZone }: TestSchedule,
  { lastTestMs, firstSeenMs }: BootTestHistory,
  nowMs: number,
): boolean {
  const scheduledMsOn = (day: number): number => toInstantMs(day * DAY_MS + parseMinuteOfDay(at) * 60_000, timeZone);
  const today = Math.floor(toLocalMs(nowMs, timeZone) / DAY_MS);
  const latestDay = [today, today - 1].find((day) => scheduledMsOn(day) <= nowMs) ?? today - 2;
  const beforeMs = scheduledMsOn(lastTestMs === undefined ? latestDay : latestDay - (everyDays - 1));
  const sinceMs = lastTestMs ?? firstSeenMs;
  return everyDays > 0 && (sinceMs < beforeMs || isFromFuture(sinceMs, nowMs));
}

/** A source may request more frequent tests, but cannot reduce them, or enable them if the vault has them disabled. */
export const applyRequestedTestInterval = (schedule: TestSchedule, requestedDays = Infinity): TestSchedule => ({
  ...schedule,
  everyDays: Math.min(schedule.everyDays, Math.max(1, requestedDays)),
});

export type TestOutcome = "Passed" | "Failed" | "Unknown";

/**
 * Chooses the next point to test: the previous one first, then exponentially further back, then by bisection between
 * the newest point that boots and the oldest that does not. `points` are numbers, the newest first. Undefined when the
 * search is complete or inconclusive.
 */
export function chooseEarlierPoint(
  points: readonly number[],
  outcomes: ReadonlyMap<number, TestOutcome>,
): number | undefined {
  const passedAt = points.findIndex((point) => outcomes.get(point) === "Passed");
  const before = passedAt < 0 ? points : points.slice(0, passedAt);
  const failedAt = before.findLastIndex((point) => outcomes.get(point) === "Failed");
  if (failedAt < 0) {
    return undefined;
  }
  const furtherAt =
    passedAt < 0 ? Math.min(points.length - 1, failedAt * 2 + 1) : Math.floor((failedAt + passedAt) / 2);
  const next = points[failedAt === 0 ? 1 : furtherAt];
  return next === undefined || outcomes.has(next) ? undefined : next;
}

export function formatBootSearchResult(
  points: readonly { readonly number: number; readonly at: string }[],
  outcomes: ReadonlyMap<number, TestOutcome>,
): string {
  const passed = points.find(({ number }) => outcomes.get(number) === "Passed");
  const failed = points.findLast(({ number }) => outcomes.get(number) === "Failed" && number > (passed?.number ?? -1));
  return passed === undefined
    ? `no point was found that starts, back to point ${failed?.number ?? 0} of ${failed?.at ?? "unknown time"}`
    : `point ${passed.number} of ${passed.at} still starts, point ${failed?.number ?? 0} of ${failed?.at ?? ""} does not`;
}
