/** Parsing and formatting of past times. */
import { parseDurationWithUnit } from "./duration.ts";
import { findOwnTimeZone, toZonedTime } from "./time-zone.ts";

type Timed = { readonly at: string };

const DAY_MS = 86_400_000;
const DATE_TIME = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(?:(:[0-5]\d)([.]\d+)?)?(Z|[-+]\d\d:\d\d)?$/i;

/**
 * Parses `14:05` (its latest occurrence), `10m` (that long ago) or any {@link parseDateTime} format into Unix
 * milliseconds. Returns undefined for anything else, and for future times.
 */
export function parsePastTime(text: string, nowMs: number): number | undefined {
  const agoMs = parseDurationWithUnit(text);
  if (agoMs !== undefined) {
    return nowMs - agoMs;
  }
  if (/^\d\d?:/.test(text)) {
    const time = text.replace(/^\d:/, "0$&");
    const now = toZonedTime(nowMs).toPlainDateTime();
    const isYesterday = time.slice(0, 8) > now.toPlainTime().toString({ smallestUnit: "second" });
    const day = now.toPlainDate().subtract({ days: isYesterday ? 1 : 0 });
    return parseDateTime(`${day.toString()} ${time}`);
  }
  // Listed times have seconds, and come from the clock of another host, which may be ahead.
  const toleranceMs = /[T ]\d\d:\d\d:\d\d/i.test(text) ? DAY_MS : 0;
  const ms = parseDateTime(text);
  return ms !== undefined && ms <= nowMs + toleranceMs ? ms : undefined;
}

/**
 * Parses `2026-01-31 14:05` (local time) or `2026-01-31T08:30:07Z`. Whole seconds include their last millisecond, because lists omit
 * the fraction. Undefined for a day that does not exist, and for a local time that daylight saving time skips or repeats.
 */
export function parseDateTime(text: string): number | undefined {
  const [whole, second, fraction, zone] = DATE_TIME.exec(text) ?? [];
  if (whole === undefined) {
    return undefined;
  }
  const restMs = second !== undefined && fraction === undefined ? 999 : 0;
  try {
    const time = zone === undefined ? toOnlyOccurrence(Temporal.PlainDateTime.from(text)) : Temporal.Instant.from(text);
    return time.epochMilliseconds + restMs;
  } catch {
    return undefined;
  }
}

/** Throws a RangeError for a local time that is skipped or repeated. */
const toOnlyOccurrence = (local: Temporal.PlainDateTime): Temporal.ZonedDateTime =>
  local.toZonedDateTime(findOwnTimeZone(), { disambiguation: "reject" });

/** `day` is YYYY-MM-DD. `Date` alone takes February 30 for a day in March. */
export function isExistingDay(day: string): boolean {
  return new Date(`${day}T00:00Z`).getUTCDate() === Number(day.slice(-2));
}

/**
 * The items that a time can select: those up to that time, in the given order. A time as it is listed selects only its own item,
 * even if a clock was set back and newer items have earlier times.
 */
export function listUpTo<Item extends Timed>(items: readonly Item[], atMs: number): readonly Item[] {
  const earlier = items.filter(({ at }) => Date.parse(at) <= atMs);
  const [listed] = earlier
    .filter(({ at }) => secondOf(at) === secondOf(atMs))
    .sort((a, b) => Date.parse(b.at) - Date.parse(a.at));
  return listed === undefined ? earlier : [listed];
}

/**
 * `2026-01-31 14:05:00`, local time. The UTC offset follows if daylight saving time repeats that hour, and the milliseconds if
 * several of `listed` share the second.
 */
export function formatLocalTime(time: string | number, listed: readonly Timed[] = []): string {
  const ms = new Date(time).getTime();
  if (Number.isNaN(ms)) {
    return String(time); // One bad time from another host must not hide the rest of a list.
  }
  const zoned = toZonedTime(ms);
  const isShared = listed.filter(({ at }) => secondOf(at) === secondOf(time)).length > 1;
  const local = zoned.toPlainDateTime().toString({ smallestUnit: isShared ? "millisecond" : "second" });
  return `${local.replace("T", " ")}${isRepeated(zoned) ? zoned.offset : ""}`;
}

const secondOf = (time: string | number): number => Math.floor(new Date(time).getTime() / 1_000);

function isRepeated(zoned: Temporal.ZonedDateTime): boolean {
  const resolve = (disambiguation: "earlier" | "later"): Temporal.ZonedDateTime =>
    zoned.toPlainDateTime().toZonedDateTime(zoned.timeZoneId, { disambiguation });
  return !resolve("earlier").equals(resolve("later"));
}
