/**
 * Run time: the accumulated uptime of a vault's host since a store was created. Setting the clock does not affect it.
 *
 * It is exact within one boot, also across restarts of the vault. The time from the last point to a shutdown is not
 * counted, nor is downtime.
 */
import { readFileSync } from "node:fs";
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** The clocks of a store; tests inject their own. */
export type StoreTime = {
  /** Milliseconds since 1970; for display only. */
  readonly wallMs: () => number;
  /** Milliseconds since this host booted. */
  readonly uptimeMs: () => number;
  /** An id that changes with each boot. */
  readonly bootId: string;
  /** The uptime at which this process started. If omitted, nothing is counted before the first point after a boot. */
  readonly startedAtMs?: number | undefined;
};

/** A stored reading of the run time. */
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
  // After a reboot, time counts from the start of this process and not from the boot: the store may have been moved to
  // a host that has run for months.
  const fromMs = last.bootId === bootId ? last.uptimeMs : Math.ceil(startedAtMs ?? nowMs);
  return { ranMs: last.ranMs + Math.max(0, nowMs - fromMs), bootId, uptimeMs: nowMs };
}
