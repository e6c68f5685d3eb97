/** Readers-writer lock that blocks requests to a storage daemon while it rearranges its layers. */
export class RequestGate {
  readonly #running = new Set<Promise<unknown>>();
  #reopened: Promise<unknown> | undefined;

  /** Makes the request at once, or when the gate is open again. */
  async pass<Answer>(request: () => Promise<Answer>): Promise<Answer> {
    while (this.#reopened !== undefined) {
      await this.#reopened;
    }
    const answer = request();
    this.#running.add(answer);
    try {
      return await answer;
    } finally {
      this.#running.delete(answer);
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
