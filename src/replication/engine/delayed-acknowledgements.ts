/** Acknowledgement delay on a standby, used while the guests of a consistency group capture a common recovery point. */
export class DelayedAcknowledgements {
  /** The queued sends; undefined while acknowledgements are not delayed. */
  #queued: (() => void)[] | undefined;

  /** Calls `send` now, or once acknowledgements are no longer delayed. */
  sendOrQueue(send: () => void): void {
    if (this.#queued === undefined) {
      send();
    } else {
      this.#queued.push(send);
    }
  }

  readonly setDelayed = (isDelayed: boolean): void => {
    const queued = this.#queued;
    this.#queued = isDelayed ? (queued ?? []) : undefined;
    if (!isDelayed) {
      queued?.forEach((send) => {
        send();
      });
    }
  };
}
