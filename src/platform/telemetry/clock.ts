/**
 * Monotonic time in fractional milliseconds.
 *
 * It counts from the host's boot (CLOCK_MONOTONIC), so times are comparable between processes of one host. Twinrun
 * never compares them between hosts.
 */
import { startLateTimer } from "./late-timer.ts";

const CLOCK_STEP_MS_MIN = 2_000;
const originMs = Number(process.hrtime.bigint()) / 1e6 - performance.now();

export function monotonicMs(): number {
  return originMs + performance.now();
}

/** Returns a function that reports how far the wall clock has been set since this call: forward if positive, 0 for less than 2 s. */
export function watchClockStep(): () => number {
  const offsetMs = Date.now() - monotonicMs();
  return () => {
    const stepMs = Math.round(Date.now() - monotonicMs() - offsetMs);
    return Math.abs(stepMs) < CLOCK_STEP_MS_MIN ? 0 : stepMs;
  };
}

/** An injectable clock, for tests. */
export type Clock = { readonly nowMs: () => number };

export const monotonicClock: Clock = { nowMs: monotonicMs };

/** The clock and the timers of a process, for parts that also run in simulated ones (test/sim). */
export type ProcessTime = Clock & {
  /** Calls `run` once, after the delay; returns a function that cancels it. */
  readonly after: (delayMs: number, run: () => void) => () => void;
  /** Like `after`, but input that has arrived by then is read before `run` is called. */
  readonly afterReading: (delayMs: number, run: () => void) => () => void;
};

export const processTime: ProcessTime = {
  nowMs: monotonicMs,
  after: (delayMs, run) => {
    const timer = setTimeout(run, delayMs);
    return () => clearTimeout(timer);
  },
  afterReading: startLateTimer,
};

export function pause({ after }: Pick<ProcessTime, "after">, delayMs: number): Promise<void> {
  return new Promise((resolve) => after(delayMs, resolve));
}
