/** Browser side of the protocol in src/ui/api/transfer-protocol.ts. */
import { CONSOLE_HEARTBEAT_MS } from "../../api/console-protocol.ts";
import {
  type TransferBlockRequest,
  CONTENT_PART_BYTES,
  type PageMessage,
  TRANSFER_PATH,
  TRANSFER_PROTOCOL,
  type TransferMessage,
  type TransferUpdate,
  type TransferRequest,
} from "../../api/transfer-protocol.ts";
import { joinBytes } from "../../../lib/join-bytes.ts";
import { openSocket, renewSession, ServerRefusal } from "../api-client.ts";
import { watchSocketLiveness } from "../stream-keepalive.ts";

export type TransferChannel = {
  readonly signal: AbortSignal;
  /** `content` is the block of a `write`. Requests arrive one at a time. */
  readonly respond: (blockRequest: TransferBlockRequest, content: Uint8Array) => Promise<Uint8Array>;
  readonly onUpdate: (update: TransferUpdate) => void;
};

/** The same request may succeed a moment later. */
export class TransientTransferError extends ServerRefusal {}

/** One attempt. Throws a ServerRefusal, what `respond` throws, or the reason of the signal. */
export async function requestTransfer<Result>(
  request: TransferRequest,
  channel: TransferChannel,
  missedCount = 0,
): Promise<Result> {
  await renewSession();
  const { signal } = channel;
  signal.throwIfAborted();
  const socket = openSocket(TRANSFER_PATH, TRANSFER_PROTOCOL);
  socket.binaryType = "arraybuffer";
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  let code = NEVER_OPEN;
  const onDisconnect = (): void => {
    reject(new TransientTransferError({ code, says: "lost the connection to the console server" }));
  };
  const stop = (): void => {
    reject(signal.reason);
  };
  let endWatch = watchSocketLiveness(socket, missedCount, onDisconnect);
  const session = new ProtocolSession(socket, channel, { resolve, reject });
  signal.addEventListener("abort", stop);
  socket.addEventListener("close", onDisconnect);
  socket.addEventListener("open", () => {
    code = "Away";
    if (request.step === "copy") {
      endWatch();
      endWatch = watchCopy(socket, onDisconnect);
    }
    socket.send(JSON.stringify(request));
  });
  socket.addEventListener("message", ({ data }: MessageEvent<string | ArrayBuffer>) => {
    session.onMessage(data);
  });
  try {
    return (await promise) as Result;
  } finally {
    endWatch();
    signal.removeEventListener("abort", stop);
    socket.close();
    // A block of this attempt must not be stored after the next attempt has begun to compare.
    await session.responding;
  }
}

/**
 * Longer than the VNC console's timeout, because a retry must compare the disk from the start. By then the server has
 * also dropped the dead socket and resumed a paused guest, so it does not conflict with the retry.
 */
const COPY_IDLE_TIMEOUT_MS = 45_000;

function watchCopy(socket: WebSocket, onTimeout: () => void): () => void {
  let lastSeenAtMs = performance.now();
  socket.addEventListener("message", () => (lastSeenAtMs = performance.now()));
  const timer = setInterval(() => {
    if (performance.now() - lastSeenAtMs > COPY_IDLE_TIMEOUT_MS) {
      onTimeout();
    }
  }, CONSOLE_HEARTBEAT_MS);
  return () => {
    clearInterval(timer);
  };
}

const NEVER_OPEN = "NeverOpen";
/** For some seconds after a node has died, connections still go to the replica that was on it. */
const CONNECT_ATTEMPTS_MAX = 10;

/** Sends a short interactive request, and retries only while no server has received it. Throws like `requestTransfer`. */
export async function requestUntilDelivered<Result>(
  request: TransferRequest,
  channel: TransferChannel,
): Promise<Result> {
  for (let missedCount = 0; ; missedCount += 1) {
    try {
      return await requestTransfer<Result>(request, channel, missedCount);
    } catch (error) {
      if (
        !(error instanceof TransientTransferError) ||
        error.code !== NEVER_OPEN ||
        missedCount + 1 >= CONNECT_ATTEMPTS_MAX
      ) {
        throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, CONSOLE_HEARTBEAT_MS / 2));
    }
  }
}

/** Sends a request that needs no blocks. */
export const requestTransferCheck = <Result>(request: TransferRequest, signal: AbortSignal): Promise<Result> =>
  requestUntilDelivered(request, {
    signal,
    onUpdate: () => undefined,
    respond: () => Promise.reject(new Error("a check has no blocks")),
  });

type Resolvers = { readonly resolve: (result: unknown) => void; readonly reject: (error: unknown) => void };

class ProtocolSession {
  /** Resolves when no response is in progress. */
  responding: Promise<void> = Promise.resolve();
  readonly #socket: WebSocket;
  readonly #channel: TransferChannel;
  readonly #resolvers: Resolvers;
  #parts: Uint8Array[] = [];
  #sentAtMs = performance.now();

  constructor(socket: WebSocket, channel: TransferChannel, resolvers: Resolvers) {
    this.#socket = socket;
    this.#channel = channel;
    this.#resolvers = resolvers;
  }

  onMessage(data: string | ArrayBuffer): void {
    // On a slow link the server's pings queue behind blocks. A timer would not work: browsers throttle timers in hidden tabs.
    if (performance.now() - this.#sentAtMs > 5 * CONSOLE_HEARTBEAT_MS) {
      this.#send({ tag: "beat" });
    }
    if (typeof data !== "string") {
      this.#parts.push(new Uint8Array(data));
      return;
    }
    const message = JSON.parse(data) as TransferMessage;
    if (message.tag === "done") {
      this.#resolvers.resolve(message.result);
    } else if (message.tag === "failed") {
      this.#resolvers.reject(message.isPassing ? new TransientTransferError(message) : new ServerRefusal(message));
    } else if ("disk" in message) {
      const content = joinBytes(this.#parts.splice(0));
      this.responding = this.responding.then(() => this.#respond(message, content)).catch(this.#resolvers.reject);
    } else {
      this.#channel.onUpdate(message);
    }
  }

  async #respond(blockRequest: TransferBlockRequest, received: Uint8Array): Promise<void> {
    if (this.#socket.readyState !== WebSocket.OPEN) {
      return;
    }
    const content = await this.#channel.respond(blockRequest, received);
    for (let at = 0; at < content.length; at += CONTENT_PART_BYTES) {
      this.#send(content.subarray(at, at + CONTENT_PART_BYTES));
    }
    this.#send({ tag: "answer" });
  }

  #send(message: PageMessage | Uint8Array): void {
    if (this.#socket.readyState === WebSocket.OPEN) {
      this.#socket.send("tag" in message ? JSON.stringify(message) : (message as Uint8Array<ArrayBuffer>));
      this.#sentAtMs = performance.now();
    }
  }
}
