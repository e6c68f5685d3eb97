/**
 * Leaky-bucket rate limiter with an adjustable rate. A frame passes once the previous ones have drained, so the burst
 * size is one frame.
 */
import { type Clock, monotonicClock } from "./clock.ts";
import { sleep } from "./sleep.ts";

/** The longest delay before a rate change takes effect. */
const POLL_MS = 250;

export class Throttle {
  readonly #clock: Clock;
  #bytesPerSecond: number | undefined;
  #bucketBytes = 0;
  #drainedAtMs: number;

  constructor(clock: Clock = monotonicClock) {
    this.#clock = clock;
    this.#drainedAtMs = clock.nowMs();
  }

  /** An undefined rate means no limit. */
  setRate(bytesPerSecond: number | undefined): void {
    this.#drain();
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Milliseconds until the next frame may leave. */
  get waitMs(): number {
    this.#drain();
    return this.#bytesPerSecond === undefined ? 0 : (this.#bucketBytes / this.#bytesPerSecond) * 1000;
  }

  /** Resolves when `bytes` may be sent, or the signal is aborted. */
  async acquire(bytes: number, signal: AbortSignal): Promise<void> {
    for (let waitMs = this.waitMs; waitMs > 0 && !signal.aborted; waitMs = this.waitMs) {
      await sleep(Math.min(Math.ceil(waitMs), POLL_MS), signal);
    }
    this.#bucketBytes += bytes;
  }

  #drain(): void {
    const nowMs = this.#clock.nowMs();
    const rate = this.#bytesPerSecond;
    const drainedBytes = rate === undefined ? this.#bucketBytes : ((nowMs - this.#drainedAtMs) / 1000) * rate;
    this.#bucketBytes = Math.max(0, this.#bucketBytes - drainedBytes);
    this.#drainedAtMs = nowMs;
  }
}
