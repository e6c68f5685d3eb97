/** Acknowledgement delay on a standby, used while the guests of a consistency group capture a common recovery point. */
export class DelayedAcknowledgements {
  /** The queued sends; undefined while acknowledgements are not delayed. */
  #waiting: (() => void)[] | undefined;

  /** Calls `send` now, or once acknowledgements are no longer delayed. */
  pass(send: () => void): void {
    if (this.#waiting === undefined) {
      send();
    } else {
      this.#waiting.push(send);
    }
  }

  readonly delay = (isDelayed: boolean): void => {
    const waiting = this.#waiting;
    this.#waiting = isDelayed ? (waiting ?? []) : undefined;
    if (!isDelayed) {
      waiting?.forEach((send) => {
        send();
      });
    }
  };
}
