/**
 * How long a vault's computer has run since a store was made: time that nobody sets.
 *
 * Between two starts of the computer it is exact, also over restarts of the vault. What was since the last point before the
 * computer went down is not counted, nor is the time in which it was off.
 */
import { readFileSync } from "node:fs";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** The clocks of a store; tests turn them by hand. */
export type StoreTime = {
  /** Milliseconds since 1970; only shown to people. */
  readonly wallMs: () => number;
  /** Milliseconds since this computer was started. */
  readonly uptimeMs: () => number;
  /** An id that changes with each start of the computer. */
  readonly bootId: string;
  /** The uptime at which this program was started; left out: nothing is counted before the first point after a start. */
  readonly startedAtMs?: number | undefined;
};

/** A reading that was kept. */
export type RunMark = { readonly ranMs: number; readonly bootId: string; readonly uptimeMs: number };

export const systemTime = (): StoreTime => ({
  wallMs: Date.now,
  uptimeMs: monotonicMs,
  bootId: readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim(),
  startedAtMs: monotonicMs() - process.uptime() * 1_000,
});

export function readRunTime({ uptimeMs, bootId, startedAtMs }: StoreTime, last: RunMark | undefined): RunMark {
  const nowMs = Math.floor(uptimeMs());
  if (last === undefined) {
    return { ranMs: 0, bootId, uptimeMs: nowMs };
  }
  // After a reboot, time counts from this program's start and not from the computer's: the store may have been brought
  // to a computer that has run for months.
  const fromMs = last.bootId === bootId ? last.uptimeMs : Math.ceil(startedAtMs ?? nowMs);
  return { ranMs: last.ranMs + Math.max(0, nowMs - fromMs), bootId, uptimeMs: nowMs };
}
