/** Carries bytes between a QEMU's unix socket in its pod and a connection to the other node. */
import { createServer, type Socket } from "node:net";
import { listenPinned } from "../pod/pinned-files.ts";
import { dropConfiguration, splitReturnPath } from "../protocol/migration/qemu-stream.ts";

/** Each socket gets what the other one sends, and ends with it. */
export function joinSockets(one: Socket, other: Socket): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    from.pipe(to);
    from.on("error", () => to.destroy());
  }
}

/**
 * Lets a QEMU connect once at `name`, and resolves when it can. Everything ends when `signal` is aborted. The pod may connect there
 * itself, which breaks nothing but its own guest.
 */
export async function acceptOnce(name: string, signal: AbortSignal, onSocket: (near: Socket) => void): Promise<void> {
  const server = createServer();
  const pin = await listenPinned(server, name);
  const stopListening = (): void => {
    if (server.listening) {
      server.close();
      pin.close();
    }
  };
  server.once("connection", (near) => {
    stopListening();
    near.on("error", () => undefined);
    signal.addEventListener("abort", () => near.destroy());
    onSocket(near);
  });
  signal.addEventListener("abort", stopListening);
  if (signal.aborted) {
    stopListening();
  }
}

/** A real return path carries a few dozen bytes; what a pod sends beyond this would pile up in the migrator. */
const RETURN_PATH_BYTES_MAX = 64 * 1024;

/** The source's end of the memory's connection; protocol/migration/qemu-stream.ts says what is changed on the way. */
export class MemoryRelay {
  readonly #near: Socket;
  #isShut = false;

  constructor(near: Socket, far: Socket) {
    this.#near = near;
    let head = Buffer.alloc(0);
    const takeHead = (chunk: Buffer): void => {
      head = Buffer.concat([head, chunk]);
      try {
        const parts = dropConfiguration(head);
        if (parts !== undefined) {
          far.write(Buffer.concat(parts));
          near.off("data", takeHead).pipe(far);
        }
      } catch (error) {
        near.destroy(error as Error);
      }
    };
    near.on("data", takeHead).on("close", () => far.destroy());
    this.#passReturnPath(far);
  }

  /**
   * Whether QEMU still waits for the end of its migration. It shuts this socket before it lets the guest go on, so a guest whose
   * socket is open has not run since its state was sent.
   */
  get isWaiting(): boolean {
    return !this.#near.destroyed && !this.#near.readableEnded;
  }

  #passReturnPath(far: Socket): void {
    const near = this.#near;
    let rest = Buffer.alloc(0);
    far.on("data", (chunk: Buffer) => {
      if (far.bytesRead > RETURN_PATH_BYTES_MAX) {
        far.destroy();
      }
      if (this.#isShut || far.destroyed) {
        return;
      }
      rest = Buffer.concat([rest, chunk]);
      const { passedBytes, isShut } = splitReturnPath(rest);
      near.write(rest.subarray(0, passedBytes));
      rest = rest.subarray(passedBytes);
      this.#isShut = isShut;
    });
    far.on("close", () => {
      if (this.#isShut) {
        near.unpipe(far).resume(); // Only a socket that is read shows its end.
      } else {
        near.destroy();
      }
    });
  }
}
