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
 * longer than it was; `TRANSIT_MS_MAX` limits that error.
 */
export type StateTimes = {
  /**
   * The smallest arrival time minus the guest's clock since `sinceMs`; `previousMinOffsetMs` is that of the period before.
   */
  readonly minOffsetMs: number;
  readonly previousMinOffsetMs: number;
  readonly sinceMs: number;
};
export type ArrivedState = {
  /** The guest's clock reading; undefined if the state has none. */
  readonly clockMs: number | undefined;
  readonly atMs: number;
};

const WINDOW_MS = 5_000;
const TRANSIT_MS_MAX = 2_000;

export const noStateTimes: StateTimes = { minOffsetMs: Infinity, previousMinOffsetMs: Infinity, sinceMs: -Infinity };

export function estimateStateTime(
  times: StateTimes,
  { clockMs, atMs }: ArrivedState,
): { readonly times: StateTimes; readonly takenAtMs: number } {
  if (clockMs === undefined) {
    return { times, takenAtMs: atMs };
  }
  const offsetMs = atMs - clockMs;
  const isWindowOver = atMs - times.sinceMs >= WINDOW_MS;
  const updated = isWindowOver
    ? { minOffsetMs: offsetMs, previousMinOffsetMs: times.minOffsetMs, sinceMs: atMs }
    : { ...times, minOffsetMs: Math.min(times.minOffsetMs, offsetMs) };
  const takenAtMs = clockMs + Math.min(updated.minOffsetMs, updated.previousMinOffsetMs);
  return { times: updated, takenAtMs: Math.max(takenAtMs, atMs - TRANSIT_MS_MAX) };
}
