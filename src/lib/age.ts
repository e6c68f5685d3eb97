/** Ages in kubectl's format. */

const SECOND_MS = 1_000;
const MINUTE_MS = 60 * SECOND_MS;
const HOUR_MS = 60 * MINUTE_MS;
const DAY_MS = 24 * HOUR_MS;

type Scale = {
  readonly belowMs: number;
  readonly unitMs: number;
  readonly unit: string;
  /** The secondary unit, omitted when its count is zero. */
  readonly rest?: { readonly unitMs: number; readonly unit: string };
};

const seconds = { unitMs: SECOND_MS, unit: "s" };
const minutes = { unitMs: MINUTE_MS, unit: "m" };
const hours = { unitMs: HOUR_MS, unit: "h" };
const days = { unitMs: DAY_MS, unit: "d" };
/** kubectl's thresholds (apimachinery, HumanDuration): two units where one would be too coarse. */
const SCALES: readonly Scale[] = [
  { belowMs: 2 * MINUTE_MS, ...seconds },
  { belowMs: 10 * MINUTE_MS, ...minutes, rest: seconds },
  { belowMs: 3 * HOUR_MS, ...minutes },
  { belowMs: 8 * HOUR_MS, ...hours, rest: minutes },
  { belowMs: 2 * DAY_MS, ...hours },
  { belowMs: 8 * DAY_MS, ...days, rest: hours },
  { belowMs: 2 * 365 * DAY_MS, ...days },
  { belowMs: 8 * 365 * DAY_MS, unitMs: 365 * DAY_MS, unit: "y", rest: days },
  { belowMs: Infinity, unitMs: 365 * DAY_MS, unit: "y" },
];

/** `119s`, `5m12s`, `47h`, `3d4h`, as in kubectl's AGE column. A slightly negative age (clock skew) becomes 0s. */
export function formatAge(durationMs: number): string {
  if (Number.isNaN(durationMs) || durationMs < -2 * SECOND_MS) {
    return "<invalid>";
  }
  const { unitMs, unit, rest } = SCALES.find(({ belowMs }) => durationMs < belowMs) ?? { unitMs: DAY_MS, unit: "d" };
  const count = Math.floor(Math.max(durationMs, 0) / unitMs);
  const remainder = rest === undefined ? 0 : Math.floor((durationMs % unitMs) / rest.unitMs);
  return rest === undefined || remainder === 0 ? `${count}${unit}` : `${count}${unit}${remainder}${rest.unit}`;
}

/** The age of a moment such as metadata.creationTimestamp. */
export function formatAgeOf(time: string | undefined, nowMs: number): string {
  return time === undefined ? "<unknown>" : formatAge(nowMs - Date.parse(time));
}
