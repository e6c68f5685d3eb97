/**
 * Semaphore that limits how many list pages of one cluster the server holds in memory. All tabs relist at once when the
 * other replica fails, and peak memory is rarely returned to the OS.
 */

const SLOTS_MAX = 2;
/** One user's slow list must not keep those of the others waiting. */
const SLOT_TIMEOUT_MS = 250;

export class ListLimiter {
  readonly #waiting: (() => void)[] = [];
  #freeCount = SLOTS_MAX;

  /** Resolves in FIFO order with a function that releases the slot. The slot is also released after a timeout. */
  async acquire(): Promise<() => void> {
    if (this.#freeCount === 0) {
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    } else {
      this.#freeCount -= 1;
    }
    let isReleased = false;
    const release = (): void => {
      clearTimeout(timer);
      if (!isReleased) {
        isReleased = true;
        this.#releaseSlot();
      }
    };
    const timer = setTimeout(release, SLOT_TIMEOUT_MS);
    return release;
  }

  #releaseSlot(): void {
    const next = this.#waiting.shift();
    if (next === undefined) {
      this.#freeCount += 1;
    } else {
      next();
    }
  }
}
