/** A range of local time that recurs every day, such as `22:00-05:00 Europe/Berlin`. */
import { isTimeZone, minuteOfDayAt, parseMinuteOfDay } from "./time-zone.ts";

export type DailyWindow = { readonly fromMinute: number; readonly lengthMinutes: number; readonly timeZone: string };

const DAY_MINUTES = 1_440;
const TIME = "((?:[01][0-9]|2[0-3]):[0-5][0-9])";

/** Undefined for a missing, malformed or empty range, or an unknown zone. */
export function parseDailyWindow(text = ""): DailyWindow | undefined {
  const [, from = "", to = "", timeZone = ""] = new RegExp(`^${TIME}-${TIME} (.+)$`).exec(text) ?? [];
  if (from === to || !isTimeZone(timeZone)) {
    return undefined;
  }
  const fromMinute = parseMinuteOfDay(from);
  return { fromMinute, lengthMinutes: (parseMinuteOfDay(to) - fromMinute + DAY_MINUTES) % DAY_MINUTES, timeZone };
}

/** Returns for how many whole minutes the window has been open, or undefined while it is closed. */
export function countOpenMinutes(
  { fromMinute, lengthMinutes, timeZone }: DailyWindow,
  nowMs: number,
): number | undefined {
  const minutes = (minuteOfDayAt(nowMs, timeZone) - fromMinute + DAY_MINUTES) % DAY_MINUTES;
  return minutes < lengthMinutes ? minutes : undefined;
}
