/** Compares wall-clock timestamps that may have been recorded under a wrong clock. */

/** The clocks of two healthy hosts differ by less than this. */
const CLOCK_SKEW_MS_MAX = 60_000;

/** Whether the timestamp cannot be right: the clock that recorded it was ahead, or this clock is behind. */
export const isFromFuture = (timestampMs: number, nowMs: number): boolean => timestampMs - nowMs > CLOCK_SKEW_MS_MAX;

/**
 * The time since a timestamp, for comparison with an interval or a timeout. A timestamp from the future is infinitely old, so it
 * neither delays a retry nor keeps a cached value valid. Do not use this for a grace period that protects data.
 */
export const elapsedSince = (timestampMs: number, nowMs: number): number =>
  isFromFuture(timestampMs, nowMs) ? Infinity : nowMs - timestampMs;
