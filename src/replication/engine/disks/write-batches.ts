/**
 * Disk writes of a guest of HighAvailability that wait for the standby: those of one turn of the event loop are a batch, which is an
 * epoch of the session; each is answered when its epoch is acknowledged.
 */
import { monotonicMs } from "../../../platform/telemetry/clock.ts";

type Batch = {
  readonly epoch: number;
  readonly startedAtMs: number;
  readonly acknowledged: Promise<void>;
  readonly answer: () => void;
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

  /** The time since which the oldest write has been waiting. */
  get oldestMs(): number | undefined {
    return this.#batches[0]?.startedAtMs;
  }

  begin(epoch: number): void {
    let answer = (): void => undefined;
    const acknowledged = new Promise<void>((resolve) => (answer = resolve));
    this.#open = { epoch, startedAtMs: monotonicMs(), acknowledged, answer };
    this.#batches.push(this.#open);
  }

  /** Closes the open batch and returns its epoch; undefined if none was open. */
  end(): number | undefined {
    const epoch = this.#open?.epoch;
    this.#open = undefined;
    return epoch;
  }

  /** Answers the guest's writes of all epochs up to `throughEpoch`; Infinity answers all that wait. */
  answer(throughEpoch: number): void {
    for (let [first] = this.#batches; first !== undefined && first.epoch <= throughEpoch; [first] = this.#batches) {
      this.#batches.shift();
      first.answer();
    }
  }
}
