/**
 * Converts between instants and the local time of an IANA time zone. An undefined zone is that of the process.
 *
 * A local time is a number too: the instant at which a UTC clock shows the same date and time. Every local day has 24 hours.
 */

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** Excludes offsets such as +01:00, which Kubernetes does not accept for a CronJob either. */
export const TIME_ZONE_PATTERN = /^[A-Z][-+\w]*(\/[A-Z][-+\w]*){0,2}$/;
export const TIME_ZONE_HINT = "an IANA time zone such as Europe/Berlin";

/** Creating a format takes far longer than using it. */
const formats = new Map<string, Intl.DateTimeFormat>();

function formatOf(timeZone: string): Intl.DateTimeFormat {
  const format = formats.get(timeZone) ?? new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  formats.set(timeZone, format);
  return format;
}

export function isTimeZone(name: string): boolean {
  try {
    formatOf(name);
    return TIME_ZONE_PATTERN.test(name);
  } catch {
    return false;
  }
}

function offsetMs(instantMs: number, timeZone: string | undefined): number {
  if (timeZone === undefined) {
    return -new Date(instantMs).getTimezoneOffset() * MINUTE_MS;
  }
  const [, sign, offset = "00:00"] = /GMT([-+])(\d\d:\d\d)/.exec(formatOf(timeZone).format(instantMs)) ?? [];
  return (sign === "-" ? -1 : 1) * parseMinuteOfDay(offset) * MINUTE_MS;
}

export const toLocalMs = (instantMs: number, timeZone: string | undefined): number =>
  instantMs + offsetMs(instantMs, timeZone);

/** A local time that occurs twice means the first occurrence. One that is skipped moves forward by the length of the gap. */
export function toInstantMs(localMs: number, timeZone: string | undefined): number {
  const withOldOffset = localMs - offsetMs(localMs - DAY_MS, timeZone);
  const withNewOffset = localMs - offsetMs(localMs + DAY_MS, timeZone);
  return [withOldOffset, withNewOffset].find((ms) => toLocalMs(ms, timeZone) === localMs) ?? withOldOffset;
}

export const minuteOfDayAt = (instantMs: number, timeZone: string | undefined): number =>
  Math.floor((toLocalMs(instantMs, timeZone) % DAY_MS) / MINUTE_MS);

/** `time` is HH:MM. */
export function parseMinuteOfDay(time: string): number {
  const [hours = 0, minutes = 0] = time.split(":").map(Number);
  return hours * 60 + minutes;
}
