import type { ProbePhase, ProbeSample } from "../api/prober-protocol.ts";

/** A sample before it is sent. `endedAtMs` is of `performance.now()`. */
export type TimedSample = Omit<ProbeSample, "ageMs"> & { readonly endedAtMs: number };

/** Microseconds are enough, and keep a response short. */
export const roundToMicroseconds = (ms: number): number => Math.round(ms * 1_000) / 1_000;

/** Times one request. Every moment belongs to one phase, so the phases add up to the whole. */
export class Stopwatch {
  readonly startedAtMs = performance.now();
  roundTripsCount = 0;
  readonly #phases: ProbeSample["phases"] = {};
  #phase: ProbePhase | undefined;
  #sinceMs = 0;

  get phase(): ProbePhase | undefined {
    return this.#phase;
  }

  /** Ends the running phase. Without a next one, the time is the prober's own and does not count. */
  enter(phase: ProbePhase | undefined): void {
    const nowMs = performance.now();
    this.#addRunning(this.#phases, nowMs);
    this.#phase = phase;
    this.#sinceMs = nowMs;
  }

  /** Returns the measurement so far; the stopwatch keeps running. */
  read(failure?: ProbeSample["failure"]): TimedSample {
    const endedAtMs = performance.now();
    const phases = { ...this.#phases };
    this.#addRunning(phases, endedAtMs);
    const ms = roundToMicroseconds(Object.values(phases).reduce((sum, part) => sum + part, 0));
    const measured = { endedAtMs, ms, phases, roundTripsCount: this.roundTripsCount };
    return failure === undefined ? measured : { ...measured, failure };
  }

  #addRunning(phases: ProbeSample["phases"], nowMs: number): void {
    if (this.#phase !== undefined) {
      phases[this.#phase] = roundToMicroseconds((phases[this.#phase] ?? 0) + nowMs - this.#sinceMs);
    }
  }
}
