/** Daily RPO statistics (UTC): the time for which a guest's latest point was older than its RPO. Pure. */

export type RpoDay = {
  /** The monitored part of the day's 86,400 seconds. */
  readonly watchedSeconds: number;
  readonly outsideSeconds: number;
  readonly worstAgeSeconds: number;
};
export type RpoDays = Readonly<Record<string, RpoDay>>;

export type AgeSample = {
  readonly nowMs: number;
  /** The time since the previous sample, which counts as monitored. */
  readonly sinceSeconds: number;
  readonly ageSeconds: number;
  readonly objectiveSeconds: number;
};

const DAYS_MAX = 400;
const EMPTY_DAY: RpoDay = { watchedSeconds: 0, outsideSeconds: 0, worstAgeSeconds: 0 };

export const dayOf = (nowMs: number): string => new Date(nowMs).toISOString().slice(0, 10);

export function addAgeSample(days: RpoDays, { nowMs, sinceSeconds, ageSeconds, objectiveSeconds }: AgeSample): RpoDays {
  const day = dayOf(nowMs);
  const before = days[day] ?? EMPTY_DAY;
  // It may have exceeded the RPO only a moment ago.
  const outsideSeconds = Math.min(sinceSeconds, Math.max(0, ageSeconds - objectiveSeconds));
  const next: RpoDay = {
    watchedSeconds: before.watchedSeconds + sinceSeconds,
    outsideSeconds: before.outsideSeconds + outsideSeconds,
    worstAgeSeconds: Math.max(before.worstAgeSeconds, ageSeconds),
  };
  const retained =
    before === EMPTY_DAY
      ? Object.fromEntries(
          Object.entries(days)
            .sort()
            .slice(1 - DAYS_MAX),
        )
      : days;
  return { ...retained, [day]: next };
}

/** Adds up the days from `from` to `to`. Days after today were recorded under a wrong clock. */
export function sumDays(days: RpoDays, from: string, to?: string): RpoDay {
  return Object.entries(days)
    .filter(([day]) => day >= from && day <= (to ?? day))
    .reduce(
      (sum, [, day]) => ({
        watchedSeconds: sum.watchedSeconds + day.watchedSeconds,
        outsideSeconds: sum.outsideSeconds + day.outsideSeconds,
        worstAgeSeconds: Math.max(sum.worstAgeSeconds, day.worstAgeSeconds),
      }),
      EMPTY_DAY,
    );
}
