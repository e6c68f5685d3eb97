/** The prober's own scheduler stats, so that a starved prober is not mistaken for a slow guest. */
import { readFileSync } from "node:fs";
import type { ProbeResults } from "../api/prober-protocol.ts";
import { parseSchedstat, type ThreadSchedule } from "../../lib/schedstat.ts";
import { roundToMicroseconds } from "./stopwatch.ts";

type Totals = ThreadSchedule & { readonly atMs: number };

export class ProberSchedstat {
  #last = readTotals();

  /** Returns the increase since the last call; undefined if the kernel does not provide it. */
  take(): ProbeResults["own"] {
    const [last, now] = [this.#last, readTotals()];
    this.#last = now;
    if (last === undefined || now === undefined) {
      return undefined;
    }
    const since = (field: keyof Totals): number => roundToMicroseconds(now[field] - last[field]);
    return { waitMs: since("waitMs"), runMs: since("runMs"), sinceMs: since("atMs") };
  }
}

function readTotals(): Totals | undefined {
  try {
    const schedule = parseSchedstat(readFileSync("/proc/thread-self/schedstat", "utf8"));
    return schedule && { ...schedule, atMs: performance.now() };
  } catch {
    return undefined;
  }
}
