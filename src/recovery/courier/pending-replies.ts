/** Those who wait for the next answers of the other end, in the order in which they asked. */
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

  /** Hands the answer to the caller that has waited longest. Returns false if none is waiting. */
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
