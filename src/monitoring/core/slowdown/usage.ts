/**
 * Daily resource usage of a guest (UTC), accumulated from the rounds. advice.ts reads it.
 *
 * A round's stats are totals, so two rounds define a window. Time counts as unmeasured where rounds are missing or the
 * totals were reset by a role change or a new QEMU. A new leader continues from the days in the status.
 */
import { type Layer, type MonitoringStatus, USAGE_DAYS_MAX, type UsageDay } from "../../../api/monitoring-status.ts";
import { encodeTime } from "../../../lib/encode-time.ts";
import type { MeasuredSide, MonitoringRound } from "./monitoring-round.ts";
import { missesSloDueToBuffering, measureUsage, type UsageWindow, WINDOW_MS_MIN } from "./usage-window.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
/** The 99th percentile of an hour is the demand that the guest sustained for at least this long. */
const PEAK_MS = HOUR_MS / 100;
/** Each new list is a write of the status, and a new leader loses what came after the last list. */
const PUBLISH_INTERVAL_MS = 10 * 60_000;

type Peak = Pick<UsageWindow, "ms" | "demandVcpus">;
type OngoingSlowdown = { readonly since: string; readonly causes: readonly Layer[] };

export type UsageRecord = {
  /** The latest first, and not rounded. */
  readonly days: readonly UsageDay[];
  readonly published: readonly UsageDay[];
  readonly publishedAtMs?: number | undefined;
  /** Time of the previous round. */
  readonly atMs?: number | undefined;
  /** The totals with which the next window begins. */
  readonly before?: MeasuredSide | undefined;
  /** The busiest windows of this hour, the busiest first; no more of them than fill PEAK_MS. */
  readonly peaks: readonly Peak[];
  readonly ongoing?: OngoingSlowdown | undefined;
};

/** Restores a record from `status.monitoring.usage`. */
export const resumeUsage = (days: readonly UsageDay[] = []): UsageRecord => ({ days, published: days, peaks: [] });

/** The days for the status, the latest first. They change every ten minutes at most. */
export const listUsageDays = ({ published }: UsageRecord): UsageDay[] => [...published];

/** `status` has the findings of the same round. */
export function recordUsage(record: UsageRecord, round: MonitoringRound, status: MonitoringStatus): UsageRecord {
  const counted = countSlowdown(addWindow(advanceTime(record, round.atMs), round, status), round.atMs, status);
  const { publishedAtMs = round.atMs } = counted;
  return Math.abs(round.atMs - publishedAtMs) < PUBLISH_INTERVAL_MS
    ? { ...counted, publishedAtMs }
    : { ...counted, publishedAtMs: round.atMs, published: counted.days.map(roundDay) };
}

/** The day in UTC, such as 2026-01-31. */
export const usageDayOf = (atMs: number): string => encodeTime(atMs).slice(0, 10);

function advanceTime(record: UsageRecord, atMs: number): UsageRecord {
  const { atMs: beforeMs = atMs, ongoing } = record;
  const hasPassed = (unitMs: number): boolean => Math.floor(beforeMs / unitMs) !== Math.floor(atMs / unitMs);
  // A slowdown is counted when it ends, so one that never ends is counted for each day that it fills.
  const fillsDay =
    hasPassed(DAY_MS) && ongoing !== undefined && Date.parse(ongoing.since) <= beforeMs - (beforeMs % DAY_MS);
  const days = fillsDay ? addCauses(record.days, beforeMs, ongoing.causes) : record.days;
  return { ...record, atMs, days, peaks: hasPassed(HOUR_MS) ? [] : record.peaks };
}

function addWindow(record: UsageRecord, round: MonitoringRound, status: MonitoringStatus): UsageRecord {
  const { primary } = round;
  if (primary === undefined) {
    return record;
  }
  const window = record.before && measureUsage(record.before, primary);
  if (window === undefined) {
    return { ...record, before: primary };
  }
  if (window.ms < WINDOW_MS_MIN) {
    return record;
  }
  const day = usageDayOf(round.atMs);
  const known = record.days.find((each) => each.day === day);
  // Usage at a different size does not apply to the current size, so the day is reset.
  const isSameSize = known?.vcpusCount === window.vcpusCount && known.limitCores === window.limitCores;
  const peaks = addPeak(isSameSize ? record.peaks : [], window);
  const heldMs = missesSloDueToBuffering(round, status, window) ? window.ms : 0;
  const today = addToDay(isSameSize ? known : startDay(day, window), window, { peaks, heldMs });
  const days = [today, ...record.days.filter((each) => each !== known)]
    .sort((one, other) => (one.day < other.day ? 1 : -1))
    .slice(0, USAGE_DAYS_MAX);
  return { ...record, before: primary, peaks, days };
}

const startDay = (day: string, { vcpusCount, limitCores }: UsageWindow): UsageDay => ({
  day,
  minutesCount: 0,
  vcpusCount,
  ...omitUndefined({ limitCores }),
  busiestHourVcpus: 0,
  busySeconds: 0,
  throttledSeconds: 0,
});

function addToDay(
  day: UsageDay,
  window: UsageWindow,
  { peaks, heldMs }: { readonly peaks: readonly Peak[]; readonly heldMs: number },
): UsageDay {
  const hourVcpus = sumMs(peaks) < PEAK_MS ? 0 : (peaks.at(-1)?.demandVcpus ?? 0);
  return {
    ...day,
    minutesCount: day.minutesCount + window.ms / 60_000,
    busiestHourVcpus: Math.max(day.busiestHourVcpus, hourVcpus),
    busySeconds: day.busySeconds + window.runMs / 1_000,
    throttledSeconds: day.throttledSeconds + window.throttledMs / 1_000,
    heldOverObjectiveMinutes: (day.heldOverObjectiveMinutes ?? 0) + heldMs / 60_000,
  };
}

const sumMs = (peaks: readonly Peak[]): number => peaks.reduce((sum, { ms }) => sum + ms, 0);

function addPeak(peaks: readonly Peak[], { ms, demandVcpus }: Peak): readonly Peak[] {
  const sorted = [...peaks, { ms, demandVcpus }].sort((one, other) => other.demandVcpus - one.demandVcpus);
  return sorted.filter((_peak, index) => sumMs(sorted.slice(0, index)) < PEAK_MS);
}

/** Only a slowdown that this record has seen end is counted, so that two leaders never count the same one. */
function countSlowdown(record: UsageRecord, atMs: number, { slowdown }: MonitoringStatus): UsageRecord {
  const { ongoing: before } = record;
  const isOngoing = slowdown !== undefined && slowdown.until === undefined;
  const ongoing = isOngoing ? { since: slowdown.since, causes: slowdown.causes } : undefined;
  if (before === undefined || before.since === ongoing?.since) {
    return { ...record, ongoing };
  }
  const { causes } = slowdown?.since === before.since ? slowdown : before;
  return { ...record, ongoing, days: addCauses(record.days, atMs, causes) };
}

/** A day on which the guest was not measured has no entry, and gets none for a slowdown. */
function addCauses(days: readonly UsageDay[], atMs: number, causes: readonly Layer[]): readonly UsageDay[] {
  const add = ({ slowdowns = [], ...day }: UsageDay): UsageDay => {
    const countOf = (cause: Layer): number => slowdowns.find(({ layer }) => layer === cause)?.count ?? 0;
    const others = slowdowns.filter(({ layer }) => !causes.includes(layer));
    return { ...day, slowdowns: [...others, ...causes.map((layer) => ({ layer, count: countOf(layer) + 1 }))] };
  };
  return days.map((day) => (day.day === usageDayOf(atMs) && causes.length > 0 ? add(day) : day));
}

function roundDay({ heldOverObjectiveMinutes = 0, ...day }: UsageDay): UsageDay {
  const heldMinutes = Math.round(heldOverObjectiveMinutes);
  return {
    ...day,
    minutesCount: Math.round(day.minutesCount),
    busiestHourVcpus: Math.round(day.busiestHourVcpus * 100) / 100,
    busySeconds: Math.round(day.busySeconds),
    throttledSeconds: Math.round(day.throttledSeconds),
    ...(heldMinutes === 0 ? {} : { heldOverObjectiveMinutes: heldMinutes }),
  };
}
