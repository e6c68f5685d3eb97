/**
 * Converts between instants and the local time of an IANA time zone. An undefined zone is that of the process.
 *
 * A local time is a number too: the instant at which a UTC clock shows the same date and time. Every local day has 24 hours.
 */
import "./temporal.ts";

/** Excludes offsets such as +01:00, which Kubernetes does not accept for a CronJob either. */
export const TIME_ZONE_PATTERN = /^[A-Z][-+\w]*(\/[A-Z][-+\w]*){0,2}$/;
export const TIME_ZONE_HINT = "an IANA time zone such as Europe/Berlin";

export function isTimeZone(name: string): boolean {
  try {
    toZonedTime(0, name);
    return TIME_ZONE_PATTERN.test(name);
  } catch {
    return false;
  }
}

/** Temporal reports UTC or no zone for a TZ without an IANA name, such as `JST-9`. `Date` still has its offset. */
export function findOwnTimeZone(): string {
  const name = Temporal.Now.timeZoneId();
  return name === "UTC" || name === "Etc/Unknown" ? new Date(0).toTimeString().slice(12, 17) : name;
}

export const toZonedTime = (instantMs: number, timeZone = findOwnTimeZone()): Temporal.ZonedDateTime =>
  Temporal.Instant.fromEpochMilliseconds(Math.floor(instantMs)).toZonedDateTimeISO(timeZone);

export const toLocalMs = (instantMs: number, timeZone: string | undefined): number =>
  toZonedTime(instantMs, timeZone).toPlainDateTime().toZonedDateTime("UTC").epochMilliseconds;

/** A local time that occurs twice means the first occurrence. One that is skipped moves forward by the length of the gap. */
export const toInstantMs = (localMs: number, timeZone = findOwnTimeZone()): number =>
  toZonedTime(localMs, "UTC").toPlainDateTime().toZonedDateTime(timeZone).epochMilliseconds;

export function minuteOfDayAt(instantMs: number, timeZone: string | undefined): number {
  const { hour, minute } = toZonedTime(instantMs, timeZone);
  return hour * 60 + minute;
}

/** `time` is HH:MM. */
export function parseMinuteOfDay(time: string): number {
  const [hours = 0, minutes = 0] = time.split(":").map(Number);
  return hours * 60 + minutes;
}
