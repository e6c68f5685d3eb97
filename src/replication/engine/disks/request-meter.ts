/** Request meter of a standby's disk: sums the durations of its requests, and finds one that has timed out. */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

/** The count and total duration of completed requests. */
export type DiskSample = { readonly count: number; readonly totalMs: number };

export class DiskRequestMeter {
  #totals: DiskSample = { count: 0, totalMs: 0 };
  #sampled = this.#totals;
  readonly #inFlight = new Set<{ readonly startedAtMs: number; readonly timeoutMs: number }>();

  get totals(): DiskSample {
    return this.#totals;
  }

  /** The totals since the last call. */
  takeSample(): DiskSample {
    const before = this.#sampled;
    this.#sampled = this.#totals;
    return { count: this.#totals.count - before.count, totalMs: this.#totals.totalMs - before.totalMs };
  }

  /** Returns the timeout that a request in flight has exceeded, if any. */
  findExceededMs(nowMs: number): number | undefined {
    return [...this.#inFlight].find(({ startedAtMs, timeoutMs }) => nowMs > startedAtMs + timeoutMs)?.timeoutMs;
  }

  /** When the oldest request in flight began; Infinity if there is none. */
  get oldestStartedAtMs(): number {
    return Math.min(...[...this.#inFlight].map(({ startedAtMs }) => startedAtMs));
  }

  /** Runs `request`, which counts as `count` requests. With 0, it is left out of the totals. */
  async measure(request: () => Promise<unknown>, timeoutMs: number, count: number): Promise<void> {
    const entry = { startedAtMs: monotonicMs(), timeoutMs };
    this.#inFlight.add(entry);
    try {
      await request();
    } finally {
      this.#inFlight.delete(entry);
      const ms = count === 0 ? 0 : monotonicMs() - entry.startedAtMs;
      this.#totals = { count: this.#totals.count + count, totalMs: this.#totals.totalMs + ms };
    }
  }
}
