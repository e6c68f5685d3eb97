/** Server side of the protocol in transfer-protocol.ts. It presents the page to the transfer code as a block store. */
import { type WebSocket } from "ws";
import { BEAT_MS } from "../../api/console-protocol.ts";
import { type BlockQuestion, CONTENT_PART_BYTES, type TransferMessage } from "../../api/transfer-protocol.ts";
import { usageWrong } from "../../../lib/cli-failure.ts";
import { readText } from "../../../lib/json-merge.ts";
import { VOLUME_BLOCK_BYTES, VOLUME_HASH_BYTES } from "../../../transfer/core/volume-frames.ts";
import type { BlockStore } from "../../../transfer/steps/block-copy.ts";

type Waiting = {
  /** The expected length of the response. */
  readonly bytes: number;
  readonly resolve: (content: Buffer) => void;
  readonly reject: (error: unknown) => void;
};

/** A browser answers pings even for a page that hangs, and a guest may be paused meanwhile. */
const ANSWER_MS_MAX = 120_000;
const REQUEST_MS_MAX = 30_000;

export class PageSocket {
  readonly #socket: WebSocket;
  readonly #ending = new AbortController();
  readonly #request = Promise.withResolvers<unknown>();
  readonly #waiting: Waiting[] = [];
  #hasRequest = false;
  /** The partially received response. */
  #answer: { readonly content: Buffer; bytes: number } | undefined;
  #silence: NodeJS.Timeout | undefined;

  constructor(socket: WebSocket) {
    this.#socket = socket;
    const beat = setInterval(() => {
      this.tell({ tag: "beat" });
    }, BEAT_MS);
    this.#silence = setTimeout(() => {
      socket.terminate();
    }, REQUEST_MS_MAX);
    socket.on("message", (data: Buffer, isBinary) => {
      try {
        this.#take(data, isBinary);
      } catch (error) {
        this.#end(error);
      }
    });
    socket.once("close", () => {
      clearInterval(beat);
      this.#end(usageWrong("the page disconnected"));
    });
  }

  /** The page's first message, not yet validated. */
  get request(): Promise<unknown> {
    return this.#request.promise;
  }

  /** Aborted when the page disconnects or violates the protocol. The reason is a CliFailure. */
  get signal(): AbortSignal {
    return this.#ending.signal;
  }

  tell(message: TransferMessage): void {
    this.#socket.send(JSON.stringify(message));
  }

  /** Opens a block store that is backed by the page. */
  openDisk(disk: string, diskBytes: number): BlockStore {
    return {
      bytes: diskBytes,
      isEmpty: false,
      hash: async (offset, wanted) => {
        const count = Math.min(wanted, Math.ceil((diskBytes - offset) / VOLUME_BLOCK_BYTES));
        const all = await this.#ask({ tag: "hash", disk, diskBytes, offset, count }, count * VOLUME_HASH_BYTES);
        return Array.from({ length: count }, (_, index) =>
          all.subarray(index * VOLUME_HASH_BYTES, (index + 1) * VOLUME_HASH_BYTES),
        );
      },
      read: (offset, bytes) => this.#ask({ tag: "read", disk, diskBytes, offset, bytes }, bytes),
      write: async (offset, content) => {
        for (let at = 0; at < content.length; at += CONTENT_PART_BYTES) {
          this.#socket.send(content.subarray(at, at + CONTENT_PART_BYTES));
        }
        await this.#ask({ tag: "write", disk, diskBytes, offset }, 0);
      },
      // A page acknowledges a write only when the block is stored.
      flush: () => Promise.resolve(),
    };
  }

  #ask(question: BlockQuestion, bytes: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      this.signal.throwIfAborted();
      if (this.#waiting.push({ bytes, resolve, reject }) === 1) {
        this.#listen();
      }
      this.tell(question);
    });
  }

  #listen(): void {
    clearTimeout(this.#silence);
    if (this.#waiting.length > 0) {
      this.#silence = setTimeout(() => {
        this.#socket.terminate();
      }, ANSWER_MS_MAX);
    }
  }

  #take(data: Buffer, isBinary: boolean): void {
    if (isBinary) {
      this.#takeContent(data);
      return;
    }
    const message = parseJson(data);
    if (!this.#hasRequest) {
      this.#hasRequest = true;
      this.#listen();
      this.#request.resolve(message);
    } else if (readText(message, "tag") !== "beat") {
      this.#takeAnswer();
    }
  }

  #takeContent(part: Buffer): void {
    const answer = (this.#answer ??= { content: Buffer.allocUnsafe(this.#waiting[0]?.bytes ?? 0), bytes: 0 });
    if (part.length === 0 || answer.bytes + part.length > answer.content.length) {
      throw usageWrong("the page sent unrequested content; reload it");
    }
    answer.bytes += part.copy(answer.content, answer.bytes);
    this.#listen();
  }

  #takeAnswer(): void {
    const { content, bytes } = this.#answer ?? { content: Buffer.alloc(0), bytes: 0 };
    if (this.#waiting[0]?.bytes !== bytes) {
      throw usageWrong("the page's response does not match the request; reload it");
    }
    this.#answer = undefined;
    this.#waiting.shift()?.resolve(content);
    this.#listen();
  }

  #end(reason: unknown): void {
    clearTimeout(this.#silence);
    this.#ending.abort(reason);
    this.#request.reject(reason);
    for (const { reject } of this.#waiting.splice(0)) {
      reject(reason);
    }
  }
}

function parseJson(data: Buffer): unknown {
  try {
    return JSON.parse(data.toString());
  } catch {
    throw usageWrong("a message must be JSON");
  }
}
