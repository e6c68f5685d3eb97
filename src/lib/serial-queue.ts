/** Runs asynchronous tasks one at a time, in the order in which they were added. A task that fails does not stop the later ones. */
export class SerialQueue {
  #settled: Promise<void> = Promise.resolve();

  /** Resolves when every task that was added so far has ended. It never rejects. */
  get settled(): Promise<void> {
    return this.#settled;
  }

  /** The caller must handle a failure, because Node does not report it as an unhandled rejection. */
  run<Result>(task: () => Result | Promise<Result>): Promise<Result> {
    const result = this.#settled.then(task);
    this.#settled = result.then(ignore, ignore);
    return result;
  }
}

const ignore = (): void => undefined;
