/**
 * Resync rate limiter. A copy stays within its configured rate, and runs at most half of the time while the guest
 * writes to its disks.
 *
 * The copy checks before each chunk whether it has to wait, and records the chunk's size afterwards. Unused time may be
 * made up, but only up to CATCH_UP_MS.
 */
export type ResyncPace = {
  /** The next chunk may not be copied before this time. */
  readonly nextAtMs: number;
  readonly copiedAtMs: number;
};

export type CopiedChunk = {
  readonly bytes: number;
  /** The limit of the copy's rate; undefined if there is none. */
  readonly bytesPerSecondMax: number | undefined;
  /** Whether the guest has written to its disks since the previous chunk. */
  readonly hasGuestWritten: boolean;
};

const CATCH_UP_MS = 50;
const YIELD_MS_MAX = 20;

export const initialResyncPace: ResyncPace = { nextAtMs: 0, copiedAtMs: 0 };

export function chargeResyncPace(pace: ResyncPace, chunk: CopiedChunk, nowMs: number): ResyncPace {
  const { bytes, bytesPerSecondMax, hasGuestWritten } = chunk;
  const limitMs = bytesPerSecondMax === undefined ? 0 : (bytes * 1000) / bytesPerSecondMax;
  const tookMs = nowMs - Math.max(pace.copiedAtMs, pace.nextAtMs);
  const yieldMs = hasGuestWritten ? Math.min(YIELD_MS_MAX, Math.max(0, tookMs)) : 0;
  const allowedAtMs = Math.max(pace.nextAtMs, nowMs - CATCH_UP_MS) + limitMs;
  return { nextAtMs: Math.max(allowedAtMs, nowMs + yieldMs), copiedAtMs: nowMs };
}
