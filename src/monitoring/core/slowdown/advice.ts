/**
 * Sizing and placement advice for a guest, from the daily usage (usage.ts). It needs two weeks of data and gives one
 * step at a time.
 */
import type { UsageDay } from "../../../api/monitoring-status.ts";
import {
  ADVICE_RULES,
  type AdviceStep,
  type AdvisedGuest,
  adviseLessReplication,
  countQuietMonthEnds,
  formatPeakUsage,
} from "./advice-rules.ts";
import { usageDayOf } from "./usage.ts";

/** Two weeks have every day of the week twice. */
const ADVICE_DAYS = 14;
/** A guest that runs only in office hours is advised, too. */
const DAY_MINUTES_MIN = 6 * 60;

export type Advice =
  | { readonly tag: "tooEarly"; readonly says: string; readonly missingDaysCount: number }
  | { readonly tag: "fits"; readonly says: string }
  /** The steps in `later` also apply, but may be unnecessary after `step`. */
  | { readonly tag: "step"; readonly says: string; readonly step: AdviceStep; readonly later: readonly AdviceStep[] };

export function decideAdvice(guest: AdvisedGuest, nowMs: number): Advice {
  const today = usageDayOf(nowMs);
  const stored = (guest.status?.usage ?? [])
    .filter(({ day }) => day <= today)
    .sort((one, other) => (one.day < other.day ? 1 : -1));
  const all = takeSameSize(stored);
  const complete = all.filter(({ day, minutesCount }) => day < today && minutesCount >= DAY_MINUTES_MIN);
  const ceiling = adviseLessReplication(guest);
  if (complete.length < ADVICE_DAYS && ceiling === undefined) {
    const missingDaysCount = ADVICE_DAYS - complete.length;
    const since = all.length < stored.length ? " since its vCPUs or its CPU limit were changed" : "";
    const missing = missingDaysCount === 1 ? "1 is missing" : `${missingDaysCount} are missing`;
    const message = `Advice needs ${ADVICE_DAYS} measured days. ${guest.name} has ${complete.length}${since}; ${missing}.`;
    return { tag: "tooEarly", says: message, missingDaysCount };
  }
  const evidence = { guest, all, recent: complete.slice(0, ADVICE_DAYS) };
  const rules = complete.length < ADVICE_DAYS ? [] : ADVICE_RULES;
  const [step, ...later] = [ceiling, ...rules.map((rule) => rule(evidence))].filter((each) => each !== undefined);
  return step === undefined
    ? { tag: "fits", says: formatFit(guest, all) }
    : { tag: "step", says: step.says, step, later };
}

/** Usage at a different size does not apply to the current size. `days` are ordered latest first. */
function takeSameSize(days: readonly UsageDay[]): readonly UsageDay[] {
  const [latest] = days;
  const end = days.findIndex((day) => day.vcpusCount !== latest?.vcpusCount || day.limitCores !== latest.limitCores);
  return end < 0 ? days : days.slice(0, end);
}

function formatFit({ name }: AdvisedGuest, days: readonly UsageDay[]): string {
  const seen = countQuietMonthEnds(days);
  const caveat =
    seen === undefined || seen >= 2
      ? ""
      : ` Fewer are advised only after two quiet month-ends, and ${seen === 0 ? "none" : "only one"} was seen.`;
  return `Leave ${name} as it is. ${formatPeakUsage(days)}${caveat}`;
}
