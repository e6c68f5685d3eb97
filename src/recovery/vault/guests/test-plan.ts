/** When which guest is tested, and which point next after one that does not start. Pure. */

export type TestSchedule = { readonly everyDays: number; readonly at: string };

const DAY_MS = 86_400_000;

export type TestedBefore = { readonly lastTestMs: number | undefined; readonly firstHeardMs: number };

/**
 * Whether it is the guest's turn: a turn begins at the time of the day that the schedule names, local time. Guests are tested one
 * after the other, so a test may begin hours later.
 */
export function isTestDue(
  { everyDays, at }: TestSchedule,
  { lastTestMs, firstHeardMs }: TestedBefore,
  nowMs: number,
): boolean {
  const [hours = 0, minutes = 0] = at.split(":").map(Number);
  const turn = new Date(nowMs);
  turn.setHours(hours, minutes, 0, 0);
  if (turn.getTime() > nowMs) {
    turn.setDate(turn.getDate() - 1);
  }
  const beforeMs = lastTestMs === undefined ? turn.getTime() : turn.getTime() - (everyDays - 1) * DAY_MS;
  return everyDays > 0 && (lastTestMs ?? firstHeardMs) < beforeMs;
}

/** A source may ask for more tests than the vault plans, but neither for fewer nor for any where the vault makes none. */
export const grantTestWish = (schedule: TestSchedule, wishedDays = Infinity): TestSchedule => ({
  ...schedule,
  everyDays: Math.min(schedule.everyDays, Math.max(1, wishedDays)),
});

export type TestOutcome = "Passed" | "Failed" | "Unknown";

/**
 * Finds since when a guest does not start: the point before first, then further and further back, then halves between the newest
 * point that starts and the oldest one that does not. `points` are numbers, the youngest first. Undefined: it is known, or cannot
 * be.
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

/** What people are told once the search is over. */
export function explainSince(
  points: readonly { readonly number: number; readonly at: string }[],
  outcomes: ReadonlyMap<number, TestOutcome>,
): string {
  const passed = points.find(({ number }) => outcomes.get(number) === "Passed");
  const failed = points.findLast(({ number }) => outcomes.get(number) === "Failed" && number > (passed?.number ?? -1));
  return passed === undefined
    ? `no point was found that starts, back to point ${failed?.number ?? 0} of ${failed?.at ?? "unknown time"}`
    : `point ${passed.number} of ${passed.at} still starts, point ${failed?.number ?? 0} of ${failed?.at ?? ""} does not`;
}
