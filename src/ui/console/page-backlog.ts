/** The send backlog of a tab's WebSocket. Feeds wait for a slow tab, which would otherwise fill the server's memory. */
import type { WebSocket } from "ws";

/** In addition to the kernel's socket buffer. */
const HIGH_WATER_BYTES = 64 * 1024;

export class PageBacklog {
  readonly #socket: WebSocket;
  readonly #waiting: (() => void)[] = [];

  constructor(socket: WebSocket) {
    this.#socket = socket;
    socket.once("close", this.#wake);
  }

  get isBehind(): boolean {
    return this.#socket.readyState === this.#socket.OPEN && this.#socket.bufferedAmount > HIGH_WATER_BYTES;
  }

  send(text: string): void {
    this.#socket.send(text, this.#wake);
  }

  /** Also resolves when the tab is gone. */
  whenCaughtUp(): Promise<void> {
    return this.isBehind ? new Promise((resolve) => this.#waiting.push(resolve)) : Promise.resolve();
  }

  readonly #wake = (): void => {
    if (!this.isBehind) {
      for (const resolve of this.#waiting.splice(0)) {
        resolve();
      }
    }
  };
}
