/**
 * Work queue scheduling. Pure: the caller passes the time.
 *
 * Invariants: a key has at most one worker. A key added during its run is processed once more afterwards. A key is
 * queued only once, with its earliest due time. Every run cancels the pending requeue of an earlier run.
 */
import { type Backoff, backOff } from "../../lib/backoff.ts";

export type WorkOutcome =
  { readonly tag: "done"; readonly requeueAfterMs: number | undefined } | { readonly tag: "failed" };

export class QueueState {
  readonly #backoff: Backoff;
  /** The keys that are ready, in order. */
  readonly #ready = new Set<string>();
  readonly #dueAtMs = new Map<string, number>();
  readonly #active = new Set<string>();
  readonly #failures = new Map<string, number>();

  constructor(backoff: Backoff) {
    this.#backoff = backoff;
  }

  get activeCount(): number {
    return this.#active.size;
  }

  /** The number of ready and delayed keys. */
  get waitingCount(): number {
    return this.#ready.size + this.#dueAtMs.size;
  }

  /** The number of keys that failed and have not succeeded since. */
  get failingCount(): number {
    return this.#failures.size;
  }

  /** A change makes a key ready at once, though it may be backing off after a failure: the change may be the remedy. */
  add(key: string, nowMs: number, afterMs = 0): void {
    if (this.#ready.has(key)) {
      return;
    }
    if (afterMs <= 0) {
      this.#dueAtMs.delete(key);
      this.#ready.add(key);
      return;
    }
    this.#dueAtMs.set(key, Math.min(nowMs + afterMs, this.#dueAtMs.get(key) ?? Infinity));
  }

  /** The key to work on now, which is then active. */
  take(nowMs: number): string | undefined {
    for (const [key, dueAtMs] of this.#dueAtMs) {
      if (dueAtMs <= nowMs) {
        this.#dueAtMs.delete(key);
        this.#ready.add(key);
      }
    }
    for (const key of this.#ready) {
      if (!this.#active.has(key)) {
        this.#ready.delete(key);
        this.#dueAtMs.delete(key);
        this.#active.add(key);
        return key;
      }
    }
    return undefined;
  }

  /** Returns how long the key waits after a failure. */
  finish(key: string, outcome: WorkOutcome, nowMs: number): number {
    this.#active.delete(key);
    if (outcome.tag === "done") {
      this.#failures.delete(key);
      if (outcome.requeueAfterMs !== undefined) {
        // A zero delay would starve other keys.
        this.add(key, nowMs, Math.max(1, outcome.requeueAfterMs));
      }
      return 0;
    }
    const failures = this.#failures.get(key) ?? 0;
    this.#failures.set(key, failures + 1);
    const delayMs = backOff(this.#backoff, failures);
    this.add(key, nowMs, delayMs);
    return delayMs;
  }

  /** The time at which the next delayed key is due. */
  nextDueAtMs(): number | undefined {
    let next: number | undefined;
    for (const dueAtMs of this.#dueAtMs.values()) {
      next = Math.min(dueAtMs, next ?? Infinity);
    }
    return next;
  }

  /** Forgets a key whose object was deleted. */
  forget(key: string): void {
    this.#ready.delete(key);
    this.#dueAtMs.delete(key);
    this.#failures.delete(key);
  }
}
