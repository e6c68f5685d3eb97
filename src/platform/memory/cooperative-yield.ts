/**
 * Cooperative scheduling: runs long work in small steps and yields to the event loop after each. An engine that blocks
 * for longer than its peer's timeout loses the link.
 */

/** A step takes some 20 ms at most, whatever the size of the guest. */
export type Steps = Generator<undefined, void>;

/** Resolves when the work is done, or early if `isCancelled` returns true after a step. */
export async function runCooperatively(steps: Steps, isCancelled: () => boolean = () => false): Promise<void> {
  while (steps.next().done !== true) {
    await new Promise((resolve) => setImmediate(resolve));
    if (isCancelled()) {
      steps.return(undefined); // It may hold a file open.
      return;
    }
  }
}

/** Runs all steps without yielding to the event loop. */
export function runStepsSync(steps: Steps): void {
  while (steps.next().done !== true) {
    // The condition does the work.
  }
}

/**
 * FIFO queue of stepwise tasks. If the queue is empty, a task's first step runs immediately, which usually completes
 * it. Remaining steps run in later iterations of the event loop.
 */
export class StepQueue {
  readonly #tasks: Steps[] = [];
  readonly #onFailed: (error: unknown) => void;
  #idleWaiters: (() => void)[] = [];

  /** `onFailed` is called when a task throws. The tasks after it are dropped. */
  constructor(onFailed: (error: unknown) => void) {
    this.#onFailed = onFailed;
  }

  add(steps: Steps): void {
    this.#tasks.push(steps);
    if (this.#tasks.length === 1) {
      this.#advance();
    }
  }

  /** Resolves when all queued work is done or dropped. It is undefined if the queue is empty. */
  get idle(): Promise<void> | undefined {
    return this.#tasks.length === 0 ? undefined : new Promise((resolve) => this.#idleWaiters.push(resolve));
  }

  /** Runs all remaining work now. */
  finish(): void {
    while (this.#tasks.length > 0) {
      this.#runStep();
    }
  }

  /** Drops all queued work. The work itself must not call this. */
  clear(): void {
    for (const steps of this.#tasks.splice(0)) {
      steps.return(undefined); // It may hold a file open.
    }
    this.#notifyIdle();
  }

  #advance(): void {
    this.#runStep();
    if (this.#tasks.length > 0) {
      setImmediate(() => this.#advance());
    }
  }

  #runStep(): void {
    try {
      if (this.#tasks[0]?.next().done === true) {
        this.#tasks.shift();
      }
    } catch (error) {
      this.#tasks.length = 0;
      this.#onFailed(error);
    }
    if (this.#tasks.length === 0) {
      this.#notifyIdle();
    }
  }

  #notifyIdle(): void {
    const waiters = this.#idleWaiters;
    this.#idleWaiters = [];
    for (const resolve of waiters) {
      resolve();
    }
  }
}
