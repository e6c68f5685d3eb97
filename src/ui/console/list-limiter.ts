/**
 * Limits how many pages of lists of one cluster the server has in its memory. All tabs list at once after the loss of
 * the other replica, and memory that was needed once is seldom given back.
 */

const TURNS_MAX = 2;
/** One user's slow list must not keep those of the others waiting. */
const TURN_MS_MAX = 250;

export class ListLimiter {
  readonly #waiting: (() => void)[] = [];
  #freeCount = TURNS_MAX;

  /** Resolves in the order of the calls, with the function that ends the turn. A turn that takes long ends by itself. */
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
