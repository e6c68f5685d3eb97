/** Readers-writer lock that blocks requests to a storage daemon while it rearranges its layers. */
export class RequestGate {
  readonly #running = new Set<Promise<unknown>>();
  #reopened: Promise<unknown> | undefined;

  /** Makes the request at once, or when the gate is open again. */
  async pass<Result>(request: () => Promise<Result>): Promise<Result> {
    while (this.#reopened !== undefined) {
      await this.#reopened;
    }
    const response = request();
    this.#running.add(response);
    try {
      return await response;
    } finally {
      this.#running.delete(response);
    }
  }

  /** Runs `change` when no request and no other change is in progress, and lets none begin before its end. */
  async whileClosed(change: () => Promise<unknown>): Promise<void> {
    while (this.#reopened !== undefined) {
      await this.#reopened;
    }
    const changed = Promise.allSettled(this.#running)
      .then(change)
      .finally(() => {
        this.#reopened = undefined;
      });
    this.#reopened = changed.catch(() => undefined);
    await changed;
  }
}
