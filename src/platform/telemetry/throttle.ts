/**
 * Leaky-bucket rate limiter with an adjustable rate. A frame passes once the previous ones have drained, so the burst
 * size is one frame.
 */
import { type Clock, monotonicClock } from "./clock.ts";
import { sleep } from "./sleep.ts";

/** The longest delay before a rate change takes effect. */
const LOOK_MS = 250;

export class Throttle {
  readonly #clock: Clock;
  #bytesPerSecond: number | undefined;
  #debtBytes = 0;
  #paidAtMs: number;

  constructor(clock: Clock = monotonicClock) {
    this.#clock = clock;
    this.#paidAtMs = clock.nowMs();
  }

  /** An undefined rate means no limit. */
  setRate(bytesPerSecond: number | undefined): void {
    this.#pay();
    this.#bytesPerSecond = bytesPerSecond;
  }

  /** Milliseconds until the next frame may leave. */
  get waitMs(): number {
    this.#pay();
    return this.#bytesPerSecond === undefined ? 0 : (this.#debtBytes / this.#bytesPerSecond) * 1000;
  }

  /** Resolves when `bytes` may be sent, or the signal is aborted. */
  async pass(bytes: number, signal: AbortSignal): Promise<void> {
    for (let waitMs = this.waitMs; waitMs > 0 && !signal.aborted; waitMs = this.waitMs) {
      await sleep(Math.min(Math.ceil(waitMs), LOOK_MS), signal);
    }
    this.#debtBytes += bytes;
  }

  #pay(): void {
    const nowMs = this.#clock.nowMs();
    const rate = this.#bytesPerSecond;
    const paidBytes = rate === undefined ? this.#debtBytes : ((nowMs - this.#paidAtMs) / 1000) * rate;
    this.#debtBytes = Math.max(0, this.#debtBytes - paidBytes);
    this.#paidAtMs = nowMs;
  }
}
