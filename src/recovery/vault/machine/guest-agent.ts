/** Probe of the QEMU guest agent's channel. */
import { connect, type Socket } from "node:net";
import { randomInt } from "node:crypto";

const PROBE_INTERVAL_MS = 2_000;
const RECEIVED_LENGTH_MAX = 4_096;

export class GuestAgentProbe {
  /** A random id, so that earlier output of the agent is ignored. */
  readonly #id = randomInt(1, 2 ** 31);
  readonly #socket: Socket;
  readonly #timer: NodeJS.Timeout;
  #received = "";
  #hasResponded = false;

  constructor(path: string) {
    this.#socket = connect(path);
    this.#socket.on("error", () => undefined);
    this.#socket.on("data", (chunk: Buffer) => {
      this.#received = (this.#received + chunk.toString("latin1")).slice(-RECEIVED_LENGTH_MAX);
      this.#hasResponded ||= new RegExp(`"return": *${this.#id}\\b`).test(this.#received);
    });
    this.#timer = setInterval(() => {
      // QEMU reads the socket only once the guest has opened the channel; until then no requests may pile up.
      if (!this.#hasResponded && this.#socket.writableLength === 0) {
        this.#socket.write(`{"execute":"guest-sync","arguments":{"id":${this.#id}}}\n`);
      }
    }, PROBE_INTERVAL_MS);
  }

  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  close(): void {
    clearInterval(this.#timer);
    this.#socket.destroy();
  }
}
