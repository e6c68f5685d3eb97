/** FIFO queue of callers that wait for the peer's replies. */
type Waiter<Reply> = { readonly resolve: (reply: Reply) => void; readonly reject: (failure: unknown) => void };

export class PendingReplies<Reply> {
  #waiting: Waiter<Reply>[] = [];

  get isAwaited(): boolean {
    return this.#waiting.length > 0;
  }

  next(): Promise<Reply> {
    const reply = new Promise<Reply>((resolve, reject) => this.#waiting.push({ resolve, reject }));
    reply.catch(() => undefined); // The caller may no longer be waiting when the connection ends.
    return reply;
  }

  /** Resolves the oldest waiter. Returns false if there is none. */
  resolveNext(reply: Reply): boolean {
    const first = this.#waiting.shift();
    first?.resolve(reply);
    return first !== undefined;
  }

  rejectAll(failure: unknown): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    waiting.forEach(({ reject }) => reject(failure));
  }
}
