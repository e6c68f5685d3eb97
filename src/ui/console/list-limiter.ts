/**
 * Semaphore that limits how many list pages of one cluster the server holds in memory. All tabs relist at once when the
 * other replica fails, and peak memory is rarely returned to the OS.
 */

const TURNS_MAX = 2;
/** One user's slow list must not keep those of the others waiting. */
const TURN_MS_MAX = 250;

export class ListLimiter {
  readonly #waiting: (() => void)[] = [];
  #freeCount = TURNS_MAX;

  /** Resolves in FIFO order with a function that releases the slot. The slot is also released after a timeout. */
  async take(): Promise<() => void> {
    if (this.#freeCount === 0) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    } else {
      this.#freeCount -= 1;
    }
    let isOver = false;
    const end = (): void => {
      clearTimeout(timer);
      if (!isOver) {
        isOver = true;
        this.#passOn();
      }
    };
    const timer = setTimeout(end, TURN_MS_MAX);
    return end;
  }

  #passOn(): void {
    const next = this.#waiting.shift();
    if (next === undefined) {
      this.#freeCount += 1;
    } else {
      next();
    }
  }
}
