/**
 * Write queue of one disk. Writes run concurrently, but overlapping ones run in order, so the last one wins.
 *
 * After a failed write the later ones are dropped, until `clearFailure`.
 */
import type { DiskPart } from "./disk-parts.ts";

export type OrderedWrite = DiskPart & {
  /** The memory that it holds until it is done. */
  readonly bufferedBytes: number;
  readonly run: () => Promise<void>;
};
type Barrier = { readonly reached: () => void };

/** Matches the number of requests that QEMU executes at a time. */
const CONCURRENCY = 16;
const BUFFERED_BYTES_MAX = 16 * 1024 * 1024;

export class OrderedWrites {
  #waiting: (OrderedWrite | Barrier)[] = [];
  #running = new Set<OrderedWrite>();
  #bufferedBytes = 0;
  #failure: unknown;
  #waiters: (() => void)[] = [];

  get failure(): unknown {
    return this.#failure;
  }

  add(write: OrderedWrite): void {
    if (this.#failure === undefined) {
      this.#bufferedBytes += write.bufferedBytes;
      this.#waiting.push(write);
      this.#startNext();
    }
  }

  async awaitCapacity(): Promise<void> {
    while (this.#bufferedBytes > BUFFERED_BYTES_MAX) {
      await new Promise<void>((resolve) => {
        this.#waiters.push(resolve);
      });
    }
  }

  /**
   * Resolves when all earlier writes are done. Later writes wait until the function that it resolves with is called.
   */
  barrier(): Promise<() => void> {
    return new Promise((resolve) => {
      const barrier = {
        reached: () => {
          resolve(() => {
            this.#waiting = this.#waiting.filter((step) => step !== barrier);
            this.#startNext();
          });
        },
      };
      this.#waiting.push(barrier);
      this.#startNext();
    });
  }

  clearFailure(): void {
    this.#failure = undefined;
  }

  #startNext(): void {
    while (this.#running.size < CONCURRENCY) {
      const [next] = this.#waiting;
      if (next === undefined) {
        return;
      }
      if ("reached" in next) {
        if (this.#running.size === 0) {
          next.reached();
        }
        return;
      }
      if (this.#overlapsRunning(next)) {
        return;
      }
      this.#waiting.shift();
      void this.#execute(next);
    }
  }

  #overlapsRunning({ offset, bytes }: DiskPart): boolean {
    for (const other of this.#running) {
      if (offset < other.offset + other.bytes && other.offset < offset + bytes) {
        return true;
      }
    }
    return false;
  }

  async #execute(write: OrderedWrite): Promise<void> {
    this.#running.add(write);
    try {
      await write.run();
    } catch (error) {
      this.#fail(error);
    }
    this.#running.delete(write);
    this.#release(write.bufferedBytes);
    this.#startNext();
  }

  #fail(error: unknown): void {
    this.#failure ??= error;
    const dropped = this.#waiting.filter((step) => "run" in step);
    this.#waiting = this.#waiting.filter((step) => !("run" in step));
    this.#release(dropped.reduce((sum, { bufferedBytes }) => sum + bufferedBytes, 0));
  }

  #release(bytes: number): void {
    this.#bufferedBytes -= bytes;
    if (this.#bufferedBytes <= BUFFERED_BYTES_MAX) {
      for (const wakeUp of this.#waiters.splice(0)) {
        wakeUp();
      }
    }
  }
}
