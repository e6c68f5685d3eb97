/** Scheduler statistics of a thread: time spent running, and time spent waiting for a CPU. */
export type ThreadSchedule = { readonly runMs: number; readonly waitMs: number };

/**
 * Parses /proc/PID/task/TID/schedstat: run time (ns), wait time (ns) and the number of timeslices. Undefined for any
 * other text, and for the three zeros of a kernel without scheduler statistics.
 */
export function parseSchedstat(text: string): ThreadSchedule | undefined {
  const found = /^([1-9]\d*) (\d+) /.exec(text);
  return found === null ? undefined : { runMs: Number(found[1]) / 1e6, waitMs: Number(found[2]) / 1e6 };
}
