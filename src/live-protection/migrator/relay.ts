/** Carries bytes between a QEMU's unix socket in its pod and a connection to the other node. */
import { createServer, type Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { ioctl } from "../../platform/memory/libc.ts";
import { findDescriptor } from "../../platform/net/socket-descriptor.ts";
import { listenPinned } from "../../platform/linux/pinned-files.ts";
import { dropConfiguration, splitReturnPath, SWITCHOVER_ACK } from "../core/switch/qemu-stream.ts";

const COLLECT_BYTES = 2 * 2 ** 20;
let uncollectedBytes = 0;

/**
 * Node gives every chunk a buffer of its own. Left to itself V8 frees those by full collections, which take a third of a migrator's
 * time and fall into the guest's pause too. A collection of the young generation takes 0.3 ms.
 */
function collectBuffers({ length }: Buffer): void {
  uncollectedBytes += length;
  if (uncollectedBytes >= COLLECT_BYTES) {
    uncollectedBytes = 0;
    globalThis.gc?.({ type: "minor" });
  }
}

/** Each socket gets what the other one sends, and ends with it. */
export function joinSockets(first: Socket, second: Socket): void {
  for (const [from, to] of [
    [first, second],
    [second, first],
  ] as const) {
    from.pipe(to);
    from.on("data", collectBuffers).on("error", () => to.destroy());
  }
}

/**
 * Lets a QEMU connect once at `name`, and resolves when it can. Everything ends when `signal` is aborted. The pod may connect there
 * itself, which breaks nothing but its own guest.
 */
export async function acceptOnce(name: string, signal: AbortSignal, onSocket: (local: Socket) => void): Promise<void> {
  const server = createServer();
  const pin = await listenPinned(server, name);
  const stopListening = (): void => {
    if (server.listening) {
      server.close();
      pin.close();
    }
  };
  server.once("connection", (local) => {
    stopListening();
    local.on("error", () => undefined);
    signal.addEventListener("abort", () => local.destroy());
    onSocket(local);
  });
  signal.addEventListener("abort", stopListening);
  if (signal.aborted) {
    stopListening();
  }
}

/** linux/sockios.h; for a unix socket it tells what the other end has not read yet. */
const SIOCOUTQ = 0x5411;
const DRAIN_POLL_MS = 2;

/** The target's end of the memory's connection. */
export class IncomingMemory {
  readonly #local: Socket;
  #receivedBytes = 0;

  constructor(local: Socket, remote: Socket) {
    this.#local = local;
    joinSockets(remote, local);
    remote.on("data", (chunk: Buffer) => (this.#receivedBytes += chunk.length));
  }

  /** Resolves when `bytes` have come and QEMU has read all that came, or when QEMU has disconnected. */
  async drain(bytes: number): Promise<void> {
    while (!this.#local.destroyed && (this.#receivedBytes < bytes || this.#hasUnreadBytes())) {
      await sleep(DRAIN_POLL_MS);
    }
  }

  #hasUnreadBytes(): boolean {
    const unread = new Int32Array(1);
    // SAFETY: an int that is alive until the call returns. A call that fails leaves its zero.
    ioctl(findDescriptor(this.#local) ?? -1, SIOCOUTQ, unread);
    return this.#local.writableLength > 0 || unread[0] !== 0;
  }
}

/** A real return path carries a few dozen bytes; what a pod sends beyond this would pile up in the migrator. */
const RETURN_PATH_BYTES_MAX = 64 * 1024;

/** The source's end of the memory's connection; live-protection/core/switch/qemu-stream.ts says what is changed on the way. */
export class MemoryRelay {
  readonly #local: Socket;
  #sentBytes = 0;
  #isPaused = false;
  #isShut = false;

  constructor(local: Socket, remote: Socket) {
    this.#local = local;
    // Node's pipe is not used, because it resumes the socket by itself while the relay is paused.
    const send = (chunk: Buffer): void => {
      this.#sentBytes += chunk.length;
      collectBuffers(chunk);
      if (!this.#isShut && !remote.write(chunk)) {
        local.pause();
      }
    };
    remote.on("drain", () => this.#resume());
    let head = Buffer.alloc(0);
    const onHeader = (chunk: Buffer): void => {
      head = Buffer.concat([head, chunk]);
      try {
        const parts = dropConfiguration(head);
        if (parts !== undefined) {
          local.off("data", onHeader).on("data", send);
          send(Buffer.concat(parts));
        }
      } catch (error) {
        local.destroy(error as Error);
      }
    };
    local.on("data", onHeader).on("close", () => remote.destroy());
    this.#passReturnPath(remote);
  }

  /**
   * Whether QEMU still waits for the end of its migration. It shuts this socket before it resumes the guest, so a guest whose
   * socket is open has not run since its state was sent.
   */
  get isWaiting(): boolean {
    return !this.#local.destroyed && !this.#local.readableEnded;
  }

  /** Takes nothing from QEMU while `drain` runs, which gets the number of bytes that were sent so far. */
  async pauseDuring<Result>(drain: (sentBytes: number) => Promise<Result>): Promise<Result> {
    this.#isPaused = true;
    this.#local.pause();
    const result = await drain(this.#sentBytes);
    this.#isPaused = false;
    this.#resume();
    return result;
  }

  /** Lets a QEMU with the capability switchover-ack stop its guest. */
  allowSwitch(): void {
    this.#local.write(SWITCHOVER_ACK);
  }

  #resume(): void {
    if (!this.#isPaused) {
      this.#local.resume();
    }
  }

  #passReturnPath(remote: Socket): void {
    const local = this.#local;
    let rest = Buffer.alloc(0);
    remote.on("data", (chunk: Buffer) => {
      if (remote.bytesRead > RETURN_PATH_BYTES_MAX) {
        remote.destroy();
      }
      if (this.#isShut || remote.destroyed) {
        return;
      }
      rest = Buffer.concat([rest, chunk]);
      const { passedBytes, isShut } = splitReturnPath(rest);
      local.write(rest.subarray(0, passedBytes));
      rest = rest.subarray(passedBytes);
      this.#isShut = isShut;
    });
    remote.on("close", () => {
      if (this.#isShut) {
        local.resume(); // Only a socket that is read shows its end.
      } else {
        local.destroy();
      }
    });
  }
}
