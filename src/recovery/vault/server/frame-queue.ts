/**
 * Serial queue for the frames of a connection. Reading pauses while the queue is full, which applies backpressure to the peer.
 */
import type { FrameConnection } from "../../../platform/net/frame-connection.ts";
import type { VaultFrame } from "../../core/wire/vault-wire.ts";

const WAITING_BYTES_MAX = 8 * 1024 * 1024;
/** The size that is counted for a frame without blocks, such as a list of runs or a message. */
const SMALL_FRAME_BYTES = 4 * 1024;

export class FrameQueue {
  readonly #connection: FrameConnection<VaultFrame>;
  readonly #onFrame: (frame: VaultFrame) => Promise<void>;
  readonly #waiting: VaultFrame[] = [];
  #waitingBytes = 0;
  #running: Promise<void> | undefined;
  #isClosed = false;

  /** `onFrame` does not reject. */
  constructor(connection: FrameConnection<VaultFrame>, onFrame: (frame: VaultFrame) => Promise<void>) {
    this.#connection = connection;
    this.#onFrame = onFrame;
    connection.onFrame = (frame) => this.#add(frame);
  }

  /** Discards pending and later frames but keeps reading: the peer may not read our response until it has sent them. */
  async end(): Promise<void> {
    this.#isClosed = true;
    this.#waiting.length = 0;
    this.#connection.resume();
    await this.#running;
  }

  #add(frame: VaultFrame): void {
    if (this.#isClosed) {
      return;
    }
    this.#waiting.push(frame);
    this.#waitingBytes += sizeOf(frame);
    if (this.#waitingBytes > WAITING_BYTES_MAX) {
      this.#connection.pause();
    }
    this.#running ??= this.#run();
  }

  async #run(): Promise<void> {
    for (let frame = this.#waiting.shift(); frame !== undefined; frame = this.#waiting.shift()) {
      await this.#onFrame(frame);
      this.#waitingBytes -= sizeOf(frame);
      if (this.#waitingBytes <= WAITING_BYTES_MAX / 2) {
        this.#connection.resume();
      }
    }
    this.#running = undefined;
  }
}

const sizeOf = (frame: VaultFrame): number => (frame.tag === "blocks" ? frame.data.byteLength : SMALL_FRAME_BYTES);
