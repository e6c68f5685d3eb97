/**
 * Write batches in HighAvailability, where disk writes wait for the standby. The writes of one event loop turn form a
 * batch, which is one epoch of the session. They complete when that epoch is acknowledged.
 */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

type Batch = {
  readonly epoch: number;
  readonly startedAtMs: number;
  readonly acknowledged: Promise<void>;
  readonly complete: () => void;
};

export class WriteBatches {
  /** Oldest first; the last one may still be open. */
  readonly #batches: Batch[] = [];
  #open: Batch | undefined;

  get isOpen(): boolean {
    return this.#open !== undefined;
  }

  /** Resolves when the standby has the writes of the open batch; undefined if no batch is open. */
  get acknowledged(): Promise<void> | undefined {
    return this.#open?.acknowledged;
  }

  /** The start time of the oldest unacknowledged batch. */
  get oldestStartedAtMs(): number | undefined {
    return this.#batches[0]?.startedAtMs;
  }

  begin(epoch: number): void {
    let complete = (): void => undefined;
    const acknowledged = new Promise<void>((resolve) => (complete = resolve));
    this.#open = { epoch, startedAtMs: monotonicMs(), acknowledged, complete };
    this.#batches.push(this.#open);
  }

  /** Closes the open batch and returns its epoch; undefined if none was open. */
  end(): number | undefined {
    const epoch = this.#open?.epoch;
    this.#open = undefined;
    return epoch;
  }

  /** Completes the guest's writes of all epochs up to `throughEpoch`; Infinity completes all of them. */
  complete(throughEpoch: number): void {
    for (let [first] = this.#batches; first !== undefined && first.epoch <= throughEpoch; [first] = this.#batches) {
      this.#batches.shift();
      first.complete();
    }
  }
}
