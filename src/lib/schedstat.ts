/** For how long a thread has run, and for how long it was ready but without a processor. */
export type ThreadSchedule = { readonly runMs: number; readonly waitMs: number };

/**
 * Reads the text of /proc/PID/task/TID/schedstat: nanoseconds run, nanoseconds waited and a count of turns. Undefined for any other
 * text, and for the three zeros of a kernel that does not keep these figures.
 */
export function parseSchedstat(text: string): ThreadSchedule | undefined {
  const found = /^([1-9]\d*) (\d+) /.exec(text);
  return found === null ? undefined : { runMs: Number(found[1]) / 1e6, waitMs: Number(found[2]) / 1e6 };
}
