/** Server side of the protocol in transfer-protocol.ts. It presents the page to the transfer code as a block store. */
import type { WebSocket } from "ws";
import { CONSOLE_HEARTBEAT_MS } from "../../api/console-protocol.ts";
import { type TransferBlockRequest, CONTENT_PART_BYTES, type TransferMessage } from "../../api/transfer-protocol.ts";
import { usageError } from "../../../lib/cli-failure.ts";
import { readText } from "../../../lib/json-merge.ts";
import { VOLUME_BLOCK_BYTES, VOLUME_HASH_BYTES } from "../../../transfer/core/volume-frames.ts";
import type { BlockStore } from "../../../transfer/steps/block-copy.ts";

type PendingRequest = {
  /** The expected length of the response. */
  readonly bytes: number;
  readonly resolve: (content: Buffer) => void;
  readonly reject: (error: unknown) => void;
};

/** A browser answers pings even for a page that hangs, and a guest may be paused meanwhile. */
const RESPONSE_TIMEOUT_MS = 120_000;
const REQUEST_TIMEOUT_MS = 30_000;

export class PageSocket {
  readonly #socket: WebSocket;
  readonly #abort = new AbortController();
  readonly #request = Promise.withResolvers<unknown>();
  readonly #pending: PendingRequest[] = [];
  #hasRequest = false;
  /** The partially received response. */
  #response: { readonly content: Buffer; bytes: number } | undefined;
  #idleTimer: NodeJS.Timeout | undefined;

  constructor(socket: WebSocket) {
    this.#socket = socket;
    const heartbeat = setInterval(() => this.send({ tag: "beat" }), CONSOLE_HEARTBEAT_MS);
    this.#idleTimer = setTimeout(() => {
      socket.terminate();
    }, REQUEST_TIMEOUT_MS);
    socket.on("message", (data: Buffer, isBinary) => {
      try {
        this.#onMessage(data, isBinary);
      } catch (error) {
        this.#end(error);
      }
    });
    socket.once("close", () => {
      clearInterval(heartbeat);
      this.#end(usageError("the page disconnected"));
    });
  }

  /** The page's first message, not yet validated. */
  get request(): Promise<unknown> {
    return this.#request.promise;
  }

  /** Aborted when the page disconnects or violates the protocol. The reason is a CliFailure. */
  get signal(): AbortSignal {
    return this.#abort.signal;
  }

  send(message: TransferMessage): void {
    this.#socket.send(JSON.stringify(message));
  }

  /** Opens a block store that is backed by the page. */
  openDisk(disk: string, diskBytes: number): BlockStore {
    return {
      bytes: diskBytes,
      isEmpty: false,
      hash: async (offset, maxCount) => {
        const count = Math.min(maxCount, Math.ceil((diskBytes - offset) / VOLUME_BLOCK_BYTES));
        const all = await this.#sendRequest({ tag: "hash", disk, diskBytes, offset, count }, count * VOLUME_HASH_BYTES);
        return Array.from({ length: count }, (_, index) =>
          all.subarray(index * VOLUME_HASH_BYTES, (index + 1) * VOLUME_HASH_BYTES),
        );
      },
      read: (offset, bytes) => this.#sendRequest({ tag: "read", disk, diskBytes, offset, bytes }, bytes),
      write: async (offset, content) => {
        for (let at = 0; at < content.length; at += CONTENT_PART_BYTES) {
          this.#socket.send(content.subarray(at, at + CONTENT_PART_BYTES));
        }
        await this.#sendRequest({ tag: "write", disk, diskBytes, offset }, 0);
      },
      // A page acknowledges a write only when the block is stored.
      flush: () => Promise.resolve(),
    };
  }

  #sendRequest(request: TransferBlockRequest, bytes: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.signal.throwIfAborted();
      if (this.#pending.push({ bytes, resolve, reject }) === 1) {
        this.#resetIdleTimer();
      }
      this.send(request);
    });
  }

  #resetIdleTimer(): void {
    clearTimeout(this.#idleTimer);
    if (this.#pending.length > 0) {
      this.#idleTimer = setTimeout(() => {
        this.#socket.terminate();
      }, RESPONSE_TIMEOUT_MS);
    }
  }

  #onMessage(data: Buffer, isBinary: boolean): void {
    if (isBinary) {
      this.#onContent(data);
      return;
    }
    const message = parseJson(data);
    if (!this.#hasRequest) {
      this.#hasRequest = true;
      this.#resetIdleTimer();
      this.#request.resolve(message);
    } else if (readText(message, "tag") !== "beat") {
      this.#onResponse();
    }
  }

  #onContent(part: Buffer): void {
    const response = (this.#response ??= { content: Buffer.allocUnsafe(this.#pending[0]?.bytes ?? 0), bytes: 0 });
    if (part.length === 0 || response.bytes + part.length > response.content.length) {
      throw usageError("the page sent unrequested content; reload it");
    }
    response.bytes += part.copy(response.content, response.bytes);
    this.#resetIdleTimer();
  }

  #onResponse(): void {
    const { content, bytes } = this.#response ?? { content: Buffer.alloc(0), bytes: 0 };
    if (this.#pending[0]?.bytes !== bytes) {
      throw usageError("the page's response does not match the request; reload it");
    }
    this.#response = undefined;
    this.#pending.shift()?.resolve(content);
    this.#resetIdleTimer();
  }

  #end(reason: unknown): void {
    clearTimeout(this.#idleTimer);
    this.#abort.abort(reason);
    this.#request.reject(reason);
    for (const { reject } of this.#pending.splice(0)) {
      reject(reason);
    }
  }
}

function parseJson(data: Buffer): unknown {
  try {
    return JSON.parse(data.toString());
  } catch {
    throw usageError("a message must be JSON");
  }
}
