/** Daily RPO statistics (UTC): the time for which a guest's latest point was older than its RPO. Pure. */

export type ObjectiveDay = {
  /** The monitored part of the day's 86,400 seconds. */
  readonly watchedSeconds: number;
  readonly outsideSeconds: number;
  readonly worstAgeSeconds: number;
};
export type ObjectiveDays = Readonly<Record<string, ObjectiveDay>>;

export type AgeSample = {
  readonly nowMs: number;
  /** The time since the previous sample, which counts as monitored. */
  readonly sinceSeconds: number;
  readonly ageSeconds: number;
  readonly objectiveSeconds: number;
};

const DAYS_MAX = 400;
const NO_DAY: ObjectiveDay = { watchedSeconds: 0, outsideSeconds: 0, worstAgeSeconds: 0 };

export const dayOf = (nowMs: number): string => new Date(nowMs).toISOString().slice(0, 10);

export function noteAge(
  days: ObjectiveDays,
  { nowMs, sinceSeconds, ageSeconds, objectiveSeconds }: AgeSample,
): ObjectiveDays {
  const day = dayOf(nowMs);
  const before = days[day] ?? NO_DAY;
  // It may have exceeded the RPO only a moment ago.
  const outsideSeconds = Math.min(sinceSeconds, Math.max(0, ageSeconds - objectiveSeconds));
  const next: ObjectiveDay = {
    watchedSeconds: before.watchedSeconds + sinceSeconds,
    outsideSeconds: before.outsideSeconds + outsideSeconds,
    worstAgeSeconds: Math.max(before.worstAgeSeconds, ageSeconds),
  };
  const kept =
    before === NO_DAY
      ? Object.fromEntries(
          Object.entries(days)
            .sort()
            .slice(1 - DAYS_MAX),
        )
      : days;
  return { ...kept, [day]: next };
}

/** Adds up the days from `from` to `to`. Days after today were recorded under a wrong clock. */
export function sumDays(days: ObjectiveDays, from: string, to?: string): ObjectiveDay {
  return Object.entries(days)
    .filter(([day]) => day >= from && day <= (to ?? day))
    .reduce(
      (sum, [, day]) => ({
        watchedSeconds: sum.watchedSeconds + day.watchedSeconds,
        outsideSeconds: sum.outsideSeconds + day.outsideSeconds,
        worstAgeSeconds: Math.max(sum.worstAgeSeconds, day.worstAgeSeconds),
      }),
      NO_DAY,
    );
}
