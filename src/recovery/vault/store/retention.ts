/**
 * Retention policy for recovery points.
 *
 * A point's tier is fixed at its creation: the first one in a day is the daily one, whatever comes later. So its lock
 * duration is known at once, and no later point, request or configuration change shortens it.
 *
 * If a guest's file systems are frozen for one point an hour, its hourly and daily points are chosen from those, after
 * a bounded wait. The guests of a group retain hourly and daily points of the same instants.
 *
 * Age is measured in the vault host's run time, not by the wall clock: a wrong clock expires no point, nor does a month
 * of downtime. Nor does a pause erase the history: unless the volume is full, a point expires only when it is too old
 * and enough newer points of its period have replaced it.
 *
 * Weekly and monthly points are the first daily points of calendar weeks and months. They are derived and have no
 * stored tier.
 */
import type { PointGroup, PointKind } from "../../../replication/core/journal/recovery-spec.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";
import { toLocalMs } from "../../../lib/time-zone.ts";
import { PERIOD_MS, type Retention, RETENTION_PERIODS, type RetentionPeriod } from "../../api/retention-policy.ts";
import { anEnum, type ParsedBy } from "../../../lib/message-parsers.ts";

export type { Retention };

/** `spaced` points are evenly spaced recent ones. `passing` points are the transient ones between the other tiers. */
export type PointTier = ParsedBy<typeof aPointTier>;
export const aPointTier = anEnum("daily", "hourly", "spaced", "passing");

export type AgedPoint = {
  readonly number: number;
  readonly kind: PointKind;
  readonly group?: PointGroup | undefined;
  /** The instant that the point shows, by the source's clock; ISO 8601. */
  readonly at: string;
  /** When it was stored, by the vault's clock; ISO 8601. */
  readonly keptAt?: string;
  /** The host's run time from the store's creation to this point's commit. */
  readonly ranMs: number;
  readonly tier: PointTier;
  /** The lock duration from the commit; 0 if the point is not locked. */
  readonly lockedForMs: number;
};

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;
/** The margin by which a frozen point may be early, because transfer times vary. */
const EARLY_MS = 5 * MINUTE_MS;
/** A gap of this many hours or days between two consecutive points is a pause. */
const PAUSE_STEPS = 2;
/** A daily point without a neighbor within this share of a week or month represents one, whatever the calendar says. */
const ISOLATED_STEPS = 0.75;
/** The time that the choice of an hourly or daily point waits for a frozen one, or one of the whole group. */
const WAIT_FOR_BETTER_MS = { daily: HOUR_MS, hourly: 20 * MINUTE_MS } as const;
/** After so many hours or days a group's next point is due by the vault's run time. The quarter is for slow transfers. */
const OVERDUE_STEPS = 1.25;
/**
 * The number of expired points that may wait to be merged together. That costs less than merging them one by one, but more would
 * slow down reading.
 */
const MERGE_BATCH_MAX = 16;
const DURATION_FIELDS = { hourly: "hourlyMs", daily: "dailyMs", weekly: "weeklyMs", monthly: "monthlyMs" } as const;

const durationOf = (period: RetentionPeriod, retention: Retention): number => retention[DURATION_FIELDS[period]] ?? 0;
const countOf = (period: RetentionPeriod, retention: Retention): number =>
  Math.ceil(durationOf(period, retention) / PERIOD_MS[period]);
const isLongTerm = ({ tier }: AgedPoint): boolean => tier === "daily" || tier === "hourly";

/** Throws a {@link VaultStoreFailure} that names the field. */
export function checkRetention(retention: Retention): void {
  for (const [field, value] of Object.entries(retention)) {
    if (typeof value === "number" && (!Number.isSafeInteger(value) || value < 0)) {
      throw badOption(`retention.${field} is ${value}; use a non-negative integer`);
    }
  }
  if (retention.recentMax < 2) {
    throw badOption(`retention.recentMax is ${retention.recentMax}; use 2 or more`);
  }
  const points = RETENTION_PERIODS.reduce((sum, period) => sum + countOf(period, retention), retention.recentMax);
  if (points > retention.layersMax) {
    throw badOption(
      `retention requires ${points} points, and retention.layersMax is ${retention.layersMax}; keep hourly or daily points for a shorter time`,
    );
  }
}

/** The tier and lock of a new point; `points` are those before it, the oldest first. */
export function decideTier(
  points: readonly AgedPoint[],
  point: TieringInput,
  retention: Retention,
): Pick<AgedPoint, "tier" | "lockedForMs"> {
  const { dailyMs, hourlyMs, lockedForMs } = retention;
  const daily = points.findLast(({ tier }) => tier === "daily");
  const hourly = points.findLast(isLongTerm);
  const isFirstFrozen = point.kind === "Application" && hourly?.kind === "Crash";
  if (dailyMs > 0 && isDue("daily", point, daily, hourly)) {
    const begun = (["weekly", "monthly"] as const).filter((period) => beginsPeriod(period, point, daily, retention));
    const retainedForMs = Math.max(hourlyMs, dailyMs, ...begun.map((period) => durationOf(period, retention)));
    return { tier: "daily", lockedForMs: Math.min(retainedForMs, lockedForMs) };
  }
  if (hourlyMs > 0 && (isFirstFrozen || isDue("hourly", point, hourly, hourly))) {
    return { tier: "hourly", lockedForMs: Math.min(hourlyMs, lockedForMs) };
  }
  const spacingMs = retention.recentMs / (retention.recentMax - 1);
  const spaced = points.findLast(({ tier }) => tier !== "passing");
  return { tier: sinceMs(point, spaced) >= spacingMs ? "spaced" : "passing", lockedForMs: 0 };
}

type Step = "daily" | "hourly";
type TieringInput = Pick<AgedPoint, "ranMs" | "kind" | "group" | "at" | "keptAt">;
type CalendarPeriod = Exclude<RetentionPeriod, Step>;

const sinceMs = ({ ranMs }: TieringInput, before: TieringInput | undefined): number =>
  ranMs - (before?.ranMs ?? -Infinity);

/** True if this point should become the next daily or hourly one. */
function isDue(
  step: Step,
  point: TieringInput,
  last: TieringInput | undefined,
  reference: TieringInput | undefined,
): boolean {
  const isWorse = qualityOf(point) < qualityOf(reference);
  const waitMs = isWorse ? WAIT_FOR_BETTER_MS[step] : 0;
  if (point.group === undefined || last === undefined) {
    const earlyMs = point.kind === "Application" && !isWorse ? EARLY_MS : 0;
    return sinceMs(point, last) >= PERIOD_MS[step] + waitMs - earlyMs;
  }
  // All guests of a group have to keep the same instants, so they go by the one clock that they share, their source's.
  // That clock alone makes nothing due: half a step must also have passed in the vault's run time.
  // Nor does it delay a point for long if it is stuck or was ahead at the last point.
  const passedSteps = sinceMs(point, last) / PERIOD_MS[step];
  const isOverdue = passedSteps >= OVERDUE_STEPS + waitMs / PERIOD_MS[step];
  const countSteps = (at: string, lessMs: number): number => Math.floor((Date.parse(at) - lessMs) / PERIOD_MS[step]);
  return isOverdue || (countSteps(point.at, waitMs) > countSteps(last.at, 0) && passedSteps >= 1 / 2);
}

/** An hourly or daily point should be as good as the last one: frozen, and consistent with its group. */
const qualityOf = (point: TieringInput | undefined): number =>
  (point?.kind === "Application" ? 2 : 0) + (point?.group === undefined ? 0 : 1);

/** True if a daily point is the first of its week or month; `previous` is the daily point before it. */
function beginsPeriod(
  period: CalendarPeriod,
  point: TieringInput,
  previous: TieringInput | undefined,
  { timeZone }: Retention,
): boolean {
  return previous === undefined || calendarIndex(period, point, timeZone) !== calendarIndex(period, previous, timeZone);
}

function calendarIndex(
  period: CalendarPeriod,
  { at, keptAt = at }: TieringInput,
  timeZone: string | undefined,
): number {
  // The VMs of a group share only the source's time. It counts if the vault's clock confirms it.
  const isPlausible = Math.abs(Date.parse(at) - Date.parse(keptAt)) < DAY_MS;
  const local = new Date(toLocalMs(Date.parse(isPlausible ? at : keptAt), timeZone));
  const firstMondayMs = 4 * DAY_MS;
  return period === "weekly"
    ? Math.floor((local.getTime() - firstMondayMs) / PERIOD_MS.weekly)
    : local.getUTCFullYear() * 12 + local.getUTCMonth();
}

/** A point that represents its hour, day, week or month, and the run time from which its age counts. */
type Representative = { readonly point: AgedPoint; readonly fromMs: number };

function listRepresentatives(
  period: RetentionPeriod,
  points: readonly AgedPoint[],
  retention: Retention,
): readonly Representative[] {
  if (period === "weekly" || period === "monthly") {
    const daily = points.filter(({ tier }) => tier === "daily");
    // A change of the time zone may move two monthly points into one month, which must not expire the second.
    const isIsolated = (point: AgedPoint, index: number): boolean =>
      Math.min(sinceMs(point, daily[index - 1]), sinceMs(daily[index + 1] ?? point, point)) >=
      ISOLATED_STEPS * PERIOD_MS[period];
    return daily
      .filter((point, index) => isIsolated(point, index) || beginsPeriod(period, point, daily[index - 1], retention))
      .map((point) => ({ point, fromMs: point.ranMs }));
  }
  const found: Representative[] = [];
  points.forEach((point, index) => {
    const next = points[index + 1];
    // The last point before a pause is the best one of the whole pause, so its age counts from the pause's end.
    if (next?.number === point.number + 1 && sinceMs(next, point) >= PAUSE_STEPS * PERIOD_MS[period]) {
      found.push({ point, fromMs: next.ranMs });
    } else if (point.tier === "daily" || point.tier === period) {
      found.push({ point, fromMs: point.ranMs });
    }
  });
  return found;
}

/** The points that the hourly, daily, weekly and monthly schedules keep. */
function findScheduled(
  points: readonly AgedPoint[],
  retention: Retention,
  nowMs: number,
  isFull: boolean,
): ReadonlySet<AgedPoint> {
  const select = (period: RetentionPeriod, countedFromNumber = 0): readonly AgedPoint[] => {
    const durationMs = durationOf(period, retention);
    const all = durationMs === 0 ? [] : listRepresentatives(period, points, retention);
    const firstCounted = isFull ? all.length : all.length - countOf(period, retention);
    return all
      .filter(
        ({ point, fromMs }, index) =>
          nowMs - fromMs < durationMs || (index >= firstCounted && point.number >= countedFromNumber),
      )
      .map(({ point }) => point);
  };
  const daily = select("daily");
  // With one point a day, 24 hourly points would otherwise outlast 10 daily ones. A longer lock must not expire them.
  const endsWithDaily = retention.dailyMs > retention.hourlyMs && retention.isDailyLongerByLock !== true;
  const hourly = select("hourly", endsWithDaily ? daily[0]?.number : 0);
  return new Set([...hourly, ...daily, ...select("weekly"), ...select("monthly")]);
}

/**
 * Batches of consecutive expired points. Each is merged into the next newer point, which stays and is never the newest.
 *
 * `points` are all points, the oldest first; `nowMs` is the vault's run time as in `ranMs`. Points up to `inUseNumber`
 * are being read and must not change. A batch directly below the newest point waits until a retained point follows it,
 * or until it is long, unless the volume `isFull`.
 */
export function listExpired(
  points: readonly AgedPoint[],
  retention: Retention,
  { nowMs, inUseNumber, isFull }: { readonly nowMs: number; readonly inUseNumber: number; readonly isFull: boolean },
): readonly (readonly number[])[] {
  const older = points.slice(0, -1);
  const scheduled = findScheduled(points, retention, nowMs, isFull);
  const isRetained = (point: AgedPoint): boolean => nowMs - point.ranMs < point.lockedForMs || scheduled.has(point);
  const isRecent = ({ ranMs }: AgedPoint): boolean => nowMs - ranMs < retention.recentMs;
  const spare = older.filter((point) => isRecent(point) && !isRetained(point));
  const tooMany = points.filter(isRecent).length - retention.recentMax;
  const thinned = new Set(
    [...spare.filter(({ tier }) => tier === "passing"), ...spare.filter(({ tier }) => tier !== "passing")].slice(
      0,
      Math.max(0, tooMany),
    ),
  );
  const isExpired = (point: AgedPoint): boolean =>
    point.number > inUseNumber && !isRetained(point) && (thinned.has(point) || !isRecent(point));
  const firstWaiting = older.findLastIndex((point) => !isExpired(point)) + 1;
  const waiting = older.slice(firstWaiting);
  const isLong = isFull || waiting.length > MERGE_BATCH_MAX || points.length > retention.layersMax;
  // The last one of a long batch stays, for the others to be merged into.
  const settled = isLong ? older.slice(0, -1) : older.slice(0, firstWaiting);
  return listBatches(settled, isExpired);
}

/**
 * The hourly and daily points into which no recent ones will be merged any more, the oldest first. Their layers stay as they are
 * for long.
 */
export function listSettled<Point extends AgedPoint>(
  points: readonly Point[],
  { recentMs }: Retention,
): readonly Point[] {
  const nowMs = points.at(-1)?.ranMs ?? 0;
  return points.filter(
    (point, index) =>
      isLongTerm(point) && (nowMs - point.ranMs >= recentMs || points.slice(0, index).every(isLongTerm)),
  );
}

function listBatches(
  points: readonly AgedPoint[],
  isExpired: (point: AgedPoint) => boolean,
): readonly (readonly number[])[] {
  const batches: number[][] = [[]];
  for (const point of points) {
    if (isExpired(point)) {
      batches.at(-1)?.push(point.number);
    } else {
      batches.push([]);
    }
  }
  return batches.filter((batch) => batch.length > 0);
}

function badOption(problem: string): VaultStoreFailure {
  return new VaultStoreFailure("StoreOptions", problem);
}
