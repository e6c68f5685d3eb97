/** Epoch throttle: slows a guest whose epochs grow faster than the standby receives them (convergence.ts). */
import { type EpochLoad, observeSends, planEpochSlowdown } from "./convergence.ts";
import type { GuestThrottle } from "./guest-throttle.ts";

type Throttle = Pick<GuestThrottle, "setSlowdown" | "slowdown" | "pausedMs">;

export class EpochThrottle {
  readonly #throttle: Throttle;
  readonly #slowdownMax: () => number;
  #sendsPerMs = 0;
  #resumedAtMs = 0;
  /** The throttle's `pausedMs` at `#resumedAtMs`. */
  #pausedMs = 0;
  #acknowledgedAtMs = 0;

  constructor(throttle: Throttle, slowdownMax: () => number) {
    this.#throttle = throttle;
    this.#slowdownMax = slowdownMax;
  }

  /** Call when epochs start. `sendsPerMs` is the rate of the initial copy, for which the guest may still be throttled. */
  begin(sendsPerMs: number): void {
    this.#sendsPerMs = sendsPerMs;
  }

  /** Call when the guest resumes after a checkpoint. */
  recordResumed(atMs: number): void {
    this.#resumedAtMs = atMs;
    this.#pausedMs = this.#throttle.pausedMs;
  }

  recordCaptured(pageCount: number, stoppedAtMs: number): void {
    const ranMs = stoppedAtMs - this.#resumedAtMs - (this.#throttle.pausedMs - this.#pausedMs);
    const load: EpochLoad = { slowdown: this.#throttle.slowdown, sendsPerMs: this.#sendsPerMs };
    this.#throttle.setSlowdown(planEpochSlowdown(load, { pageCount, ranMs }, this.#slowdownMax()));
  }

  recordAcknowledged(pageCount: number, capturedAtMs: number, nowMs: number): void {
    const tookMs = nowMs - Math.max(this.#acknowledgedAtMs, capturedAtMs);
    this.#acknowledgedAtMs = nowMs;
    this.#sendsPerMs = observeSends(this.#sendsPerMs, pageCount, tookMs);
  }
}
