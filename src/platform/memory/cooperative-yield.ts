/**
 * Cooperative scheduling: runs long work in small steps and yields to the event loop after each. An engine that blocks
 * for longer than its peer's timeout loses the link.
 */

/** A step takes some 20 ms at most, whatever the size of the guest. */
export type Steps = Generator<undefined, void>;

/** Resolves when the work is done, or early if `isOver` returns true after a step. */
export async function takeTurns(steps: Steps, isOver: () => boolean = () => false): Promise<void> {
  while (steps.next().done !== true) {
    await new Promise((resolve) => setImmediate(resolve));
    if (isOver()) {
      steps.return(undefined); // It may hold a file open.
      return;
    }
  }
}

/** Runs all steps without yielding to the event loop. */
export function takeAtOnce(steps: Steps): void {
  while (steps.next().done !== true) {
    // The condition does the work.
  }
}

/**
 * FIFO queue of stepwise tasks. If the queue is empty, a task's first step runs immediately, which usually completes
 * it. Remaining steps run in later iterations of the event loop.
 */
export class StepQueue {
  readonly #waiting: Steps[] = [];
  readonly #onFailed: (error: unknown) => void;
  #whenIdle: (() => void)[] = [];

  /** `onFailed` is called when a task throws. The tasks after it are dropped. */
  constructor(onFailed: (error: unknown) => void) {
    this.#onFailed = onFailed;
  }

  add(steps: Steps): void {
    this.#waiting.push(steps);
    if (this.#waiting.length === 1) {
      this.#advance();
    }
  }

  /** Resolves when all queued work is done or dropped. It is undefined if the queue is empty. */
  get idle(): Promise<void> | undefined {
    return this.#waiting.length === 0 ? undefined : new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  /** Runs all remaining work now. */
  finish(): void {
    while (this.#waiting.length > 0) {
      this.#take();
    }
  }

  /** Drops all queued work. The work itself must not call this. */
  clear(): void {
    for (const steps of this.#waiting.splice(0)) {
      steps.return(undefined); // It may hold a file open.
    }
    this.#tellIdle();
  }

  #advance(): void {
    this.#take();
    if (this.#waiting.length > 0) {
      setImmediate(() => {
        this.#advance();
      });
    }
  }

  #take(): void {
    try {
      if (this.#waiting[0]?.next().done === true) {
        this.#waiting.shift();
      }
    } catch (error) {
      this.#waiting.length = 0;
      this.#onFailed(error);
    }
    if (this.#waiting.length === 0) {
      this.#tellIdle();
    }
  }

  #tellIdle(): void {
    const waiting = this.#whenIdle;
    this.#whenIdle = [];
    for (const resolve of waiting) {
      resolve();
    }
  }
}
