/** Browser side of the protocol in src/ui/api/transfer-protocol.ts. */
import { BEAT_MS } from "../../api/console-protocol.ts";
import {
  type BlockQuestion,
  CONTENT_PART_BYTES,
  type PageMessage,
  TRANSFER_PATH,
  TRANSFER_PROTOCOL,
  type TransferMessage,
  type TransferNews,
  type TransferRequest,
} from "../../api/transfer-protocol.ts";
import { joinBytes } from "../../../lib/join-bytes.ts";
import { openSocket, renewSession, ServerRefusal } from "../api-client.ts";
import { watchSilence } from "../stream-keepalive.ts";

export type TransferChannel = {
  readonly signal: AbortSignal;
  /** `content` is the block of a `write`. Requests arrive one at a time. */
  readonly answer: (question: BlockQuestion, content: Uint8Array) => Promise<Uint8Array>;
  readonly onNews: (news: TransferNews) => void;
};

/** The same request may succeed a moment later. */
export class PassingTrouble extends ServerRefusal {}

/** One attempt. Throws a ServerRefusal, what `answer` throws, or the reason of the signal. */
export async function askForTransfer<Result>(
  request: TransferRequest,
  talk: TransferChannel,
  missedCount = 0,
): Promise<Result> {
  await renewSession();
  const { signal } = talk;
  signal.throwIfAborted();
  const socket = openSocket(TRANSFER_PATH, TRANSFER_PROTOCOL);
  socket.binaryType = "arraybuffer";
  const { promise, resolve, reject } = Promise.withResolvers<unknown>();
  let code = NEVER_OPEN;
  const breakOff = (): void => {
    reject(new PassingTrouble({ code, says: "lost the connection to the console server" }));
  };
  const stop = (): void => {
    reject(signal.reason);
  };
  let endWatch = watchSilence(socket, missedCount, breakOff);
  const conversation = new Conversation(socket, talk, { resolve, reject });
  signal.addEventListener("abort", stop);
  socket.addEventListener("close", breakOff);
  socket.addEventListener("open", () => {
    code = "Away";
    if (request.step === "copy") {
      endWatch();
      endWatch = watchCopy(socket, breakOff);
    }
    socket.send(JSON.stringify(request));
  });
  socket.addEventListener("message", ({ data }: MessageEvent<string | ArrayBuffer>) => {
    conversation.take(data);
  });
  try {
    return (await promise) as Result;
  } finally {
    endWatch();
    signal.removeEventListener("abort", stop);
    socket.close();
    // A block of this attempt must not be stored after the next attempt has begun to compare.
    await conversation.answering;
  }
}

/**
 * Longer than the VNC console's timeout, because a retry must compare the disk from the start. By then the server has
 * also dropped the dead socket and resumed a paused guest, so it does not conflict with the retry.
 */
const COPY_SILENCE_MS = 45_000;

function watchCopy(socket: WebSocket, onSilence: () => void): () => void {
  let heardAtMs = performance.now();
  socket.addEventListener("message", () => (heardAtMs = performance.now()));
  const timer = setInterval(() => {
    if (performance.now() - heardAtMs > COPY_SILENCE_MS) {
      onSilence();
    }
  }, BEAT_MS);
  return () => {
    clearInterval(timer);
  };
}

const NEVER_OPEN = "NeverOpen";
/** For some seconds after a node has died, connections still go to the replica that was on it. */
const OPENINGS_MAX = 10;

/** Sends a short interactive request, and retries only while no server has received it. Throws like `askForTransfer`. */
export async function askUntilHeard<Result>(request: TransferRequest, talk: TransferChannel): Promise<Result> {
  for (let missedCount = 0; ; missedCount += 1) {
    try {
      return await askForTransfer<Result>(request, talk, missedCount);
    } catch (error) {
      if (!(error instanceof PassingTrouble) || error.code !== NEVER_OPEN || missedCount + 1 >= OPENINGS_MAX) {
        throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, BEAT_MS / 2));
    }
  }
}

/** Sends a request that needs no blocks. */
export const askForCheck = <Result>(request: TransferRequest, signal: AbortSignal): Promise<Result> =>
  askUntilHeard(request, {
    signal,
    onNews: () => undefined,
    answer: () => Promise.reject(new Error("a check has no blocks")),
  });

type Ending = { readonly resolve: (result: unknown) => void; readonly reject: (error: unknown) => void };

class Conversation {
  /** Resolves when no response is in progress. */
  answering: Promise<void> = Promise.resolve();
  readonly #socket: WebSocket;
  readonly #talk: TransferChannel;
  readonly #ending: Ending;
  #parts: Uint8Array[] = [];
  #sentAtMs = performance.now();

  constructor(socket: WebSocket, talk: TransferChannel, ending: Ending) {
    this.#socket = socket;
    this.#talk = talk;
    this.#ending = ending;
  }

  take(data: string | ArrayBuffer): void {
    // On a slow link the server's pings queue behind blocks. A timer would not work: browsers throttle timers in hidden tabs.
    if (performance.now() - this.#sentAtMs > 5 * BEAT_MS) {
      this.#send({ tag: "beat" });
    }
    if (typeof data !== "string") {
      this.#parts.push(new Uint8Array(data));
      return;
    }
    const message = JSON.parse(data) as TransferMessage;
    if (message.tag === "done") {
      this.#ending.resolve(message.result);
    } else if (message.tag === "failed") {
      this.#ending.reject(message.isPassing ? new PassingTrouble(message) : new ServerRefusal(message));
    } else if ("disk" in message) {
      const content = joinBytes(this.#parts.splice(0));
      this.answering = this.answering.then(() => this.#answer(message, content)).catch(this.#ending.reject);
    } else {
      this.#talk.onNews(message);
    }
  }

  async #answer(question: BlockQuestion, given: Uint8Array): Promise<void> {
    if (this.#socket.readyState !== WebSocket.OPEN) {
      return;
    }
    const content = await this.#talk.answer(question, given);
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
