/** FIFO queue of callers that wait for the peer's replies. */
type Waiting<Answer> = { readonly resolve: (answer: Answer) => void; readonly reject: (failure: unknown) => void };

export class Answers<Answer> {
  #waiting: Waiting<Answer>[] = [];

  get isAwaited(): boolean {
    return this.#waiting.length > 0;
  }

  next(): Promise<Answer> {
    const answer = new Promise<Answer>((resolve, reject) => this.#waiting.push({ resolve, reject }));
    answer.catch(() => undefined); // The caller may no longer be waiting when the connection ends.
    return answer;
  }

  /** Resolves the oldest waiter. Returns false if there is none. */
  take(answer: Answer): boolean {
    const first = this.#waiting.shift();
    first?.resolve(answer);
    return first !== undefined;
  }

  end(failure: unknown): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    waiting.forEach(({ reject }) => {
      reject(failure);
    });
  }
}
