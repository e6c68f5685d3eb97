/** Epoch throttle: slows a guest whose epochs grow faster than the standby receives them (convergence.ts). */
import { type EpochStrain, observeSends, planEpochHold } from "./convergence.ts";
import { type GuestThrottle } from "./guest-throttle.ts";

type Brake = Pick<GuestThrottle, "hold" | "slowdown" | "stoodMs">;

export class EpochThrottle {
  readonly #brake: Brake;
  readonly #slowdownMax: () => number;
  #sendsPerMs = 0;
  #resumedAtMs = 0;
  /** The throttle's `stoodMs` at `#resumedAtMs`. */
  #stoodMs = 0;
  #acknowledgedAtMs = 0;

  constructor(brake: Brake, slowdownMax: () => number) {
    this.#brake = brake;
    this.#slowdownMax = slowdownMax;
  }

  /** Epochs begin; the copy before them went at `sendsPerMs`, and the guest may still be slowed down for it. */
  begin(sendsPerMs: number): void {
    this.#sendsPerMs = sendsPerMs;
  }

  /** Call when the guest resumes after a checkpoint. */
  noteResumed(atMs: number): void {
    this.#resumedAtMs = atMs;
    this.#stoodMs = this.#brake.stoodMs;
  }

  noteCaptured(pageCount: number, stoppedAtMs: number): void {
    const ranMs = stoppedAtMs - this.#resumedAtMs - (this.#brake.stoodMs - this.#stoodMs);
    const strain: EpochStrain = { slowdown: this.#brake.slowdown, sendsPerMs: this.#sendsPerMs };
    this.#brake.hold(planEpochHold(strain, { pageCount, ranMs }, this.#slowdownMax()));
  }

  noteAcknowledged(pageCount: number, capturedAtMs: number, nowMs: number): void {
    const tookMs = nowMs - Math.max(this.#acknowledgedAtMs, capturedAtMs);
    this.#acknowledgedAtMs = nowMs;
    this.#sendsPerMs = observeSends(this.#sendsPerMs, pageCount, tookMs);
  }
}
