/**
 * Long work in small steps, with a turn of the event loop for others after each: an engine that is deaf for longer than its peer
 * bears silence loses the link, whatever it was busy with.
 */

/** A step takes some 20 ms at most, whatever the size of the guest. */
export type Steps = Generator<undefined, void>;

/** Resolves when the work is done; sooner when `isOver` says after a step that nobody needs it any more. */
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
    // Nobody else gets a turn.
  }
}

/**
 * Work that has to be done in its order. Each piece gets its first step at once when nothing is before it, which is all of it
 * most of the time; what is left is done step by step in later turns.
 */
export class StepQueue {
  readonly #waiting: Steps[] = [];
  readonly #onFailed: (error: unknown) => void;
  #whenIdle: (() => void)[] = [];

  /** `onFailed` is called when a piece of work throws; the pieces queued after it are given up. */
  constructor(onFailed: (error: unknown) => void) {
    this.#onFailed = onFailed;
  }

  add(steps: Steps): void {
    this.#waiting.push(steps);
    if (this.#waiting.length === 1) {
      this.#advance();
    }
  }

  /** Resolves when all queued work is done or given up. It is undefined if the queue is empty. */
  get idle(): Promise<void> | undefined {
    return this.#waiting.length === 0 ? undefined : new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  /** Runs all remaining work now. */
  finish(): void {
    while (this.#waiting.length > 0) {
      this.#take();
    }
  }

  /** Gives up all queued work. The work itself must not call this. */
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
