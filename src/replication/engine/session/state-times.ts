/**
 * Estimates when, on this host's clock, a device state was taken at the other side. The time since then is what the
 * guest's clocks would lose at a takeover.
 *
 * Both hosts' clocks run at the same pace, and so does the guest's, whose reading is in each state. So a state's
 * arrival time minus the guest's clock is a constant plus the state's transit time, and the smallest recent value is
 * taken for the constant. The remaining error is the transit time of the quickest state. No two hosts' clocks are
 * compared.
 *
 * A manual pause changes the constant. While the old one is remembered, a state seems to have been in transit
 * longer than it was; `ON_ITS_WAY_MS_MAX` limits that error.
 */
export type StateTimes = {
  /**
   * The smallest arrival time minus the guest's clock since `sinceMs`; `leastBeforeMs` is that of the period before.
   */
  readonly leastMs: number;
  readonly leastBeforeMs: number;
  readonly sinceMs: number;
};
export type ArrivedState = {
  /** The guest's clock reading; undefined if the state has none. */
  readonly clockMs: number | undefined;
  readonly atMs: number;
};

const REMEMBERED_MS = 5_000;
const ON_ITS_WAY_MS_MAX = 2_000;

export const noStateTimes: StateTimes = { leastMs: Infinity, leastBeforeMs: Infinity, sinceMs: -Infinity };

export function noteState(
  times: StateTimes,
  { clockMs, atMs }: ArrivedState,
): { readonly times: StateTimes; readonly takenAtMs: number } {
  if (clockMs === undefined) {
    return { times, takenAtMs: atMs };
  }
  const aheadMs = atMs - clockMs;
  const isOver = atMs - times.sinceMs >= REMEMBERED_MS;
  const noted = isOver
    ? { leastMs: aheadMs, leastBeforeMs: times.leastMs, sinceMs: atMs }
    : { ...times, leastMs: Math.min(times.leastMs, aheadMs) };
  const takenAtMs = clockMs + Math.min(noted.leastMs, noted.leastBeforeMs);
  return { times: noted, takenAtMs: Math.max(takenAtMs, atMs - ON_ITS_WAY_MS_MAX) };
}
