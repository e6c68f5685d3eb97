/**
 * Long-lived TCP connection to a guest, with exactly one reply per request.
 *
 * Both missing and unsolicited replies are faults: `exchange` fails on a broken connection or timeout, and replies
 * outside an exchange go to `unsolicited`. It never reconnects, because connection survival is under test.
 */
import { connect, type Socket } from "node:net";

/** Parses the first complete reply in the buffer, or returns undefined if there is none yet. */
export type ReplyParser<Reply> = (
  received: Buffer,
) => { readonly reply: Reply; readonly lengthBytes: number } | undefined;

export type ConnectionBreak = { readonly tag: "broken"; readonly detail: string };
export type ExchangeResult<Reply> =
  | { readonly tag: "reply"; readonly reply: Reply }
  | ConnectionBreak
  | { readonly tag: "stalled"; readonly afterMs: number };

type Waiting<Reply> = { readonly resolve: (result: ExchangeResult<Reply>) => void; readonly timer: NodeJS.Timeout };

export class ReplyConnection<Reply> {
  readonly unsolicited: Reply[] = [];
  readonly #socket: Socket;
  readonly #parseReply: ReplyParser<Reply>;
  #received: Buffer = Buffer.alloc(0);
  #waiting: Waiting<Reply> | undefined;
  #break: ConnectionBreak | undefined;
  #closing = false;
  /** The reply to an abandoned request may still arrive, and is no duplicate. */
  #isReplyAbandoned = false;

  constructor(socket: Socket, parseReply: ReplyParser<Reply>) {
    this.#socket = socket;
    this.#parseReply = parseReply;
    socket.setNoDelay(true);
    socket.on("data", (data: Buffer) => {
      this.#onData(data);
    });
    socket.on("error", (error: NodeJS.ErrnoException) => {
      this.#markBroken(error.code ?? error.message);
    });
    socket.on("end", () => {
      this.#markBroken("closed by the guest");
    });
  }

  /** Set once the connection has failed. */
  get broken(): ConnectionBreak | undefined {
    return this.#break;
  }

  exchange(request: string | Buffer, stallMs: number): Promise<ExchangeResult<Reply>> {
    if (this.#break !== undefined) {
      return Promise.resolve(this.#break);
    }
    return new Promise((resolve) => {
      const timer = setTimeout(() => {
        this.#settle({ tag: "stalled", afterMs: stallMs });
      }, stallMs);
      this.#waiting = { resolve, timer };
      this.#socket.write(request);
    });
  }

  /** Gives up the reply that is awaited. */
  abandon(): void {
    this.#isReplyAbandoned ||= this.#waiting !== undefined;
    this.#markBroken("abandoned by the client");
  }

  close(): void {
    this.#closing = true;
    this.#socket.destroy();
  }

  #onData(data: Buffer): void {
    this.#received = this.#received.length === 0 ? data : Buffer.concat([this.#received, data]);
    for (
      let parsed = this.#parseReply(this.#received);
      parsed !== undefined;
      parsed = this.#parseReply(this.#received)
    ) {
      this.#received = this.#received.subarray(parsed.lengthBytes);
      if (this.#isReplyAbandoned) {
        this.#isReplyAbandoned = false;
      } else if (this.#waiting === undefined) {
        this.unsolicited.push(parsed.reply);
      } else {
        this.#settle({ tag: "reply", reply: parsed.reply });
      }
    }
  }

  #markBroken(detail: string): void {
    if (!this.#closing) {
      this.#break ??= { tag: "broken", detail };
      this.#settle(this.#break);
    }
  }

  #settle(result: ExchangeResult<Reply>): void {
    const waiting = this.#waiting;
    this.#waiting = undefined;
    clearTimeout(waiting?.timer);
    waiting?.resolve(result);
  }
}

/** Allows for a guest that boots during a resync on a busy host. Speed is checked by the benchmark, not here. */
export const GUEST_TIMEOUT_MS = 180_000;
/** The kernel retransmits a SYN after 1, 3, 7, 15 and 31 s, so one long attempt could connect half a minute late. */
const ATTEMPT_MS = 2_000;
/** Later attempts last this fraction of the elapsed time, because short ones fail when epochs take seconds. */
const ATTEMPT_FRACTION = 1 / 4;

/** Connects, trying again while the guest still boots; gives up after `timeoutMs` with the last error. */
export async function connectToGuest(
  host: string,
  port: number,
  timeoutMs: number = GUEST_TIMEOUT_MS,
): Promise<Socket> {
  const startedAtMs = Date.now();
  const deadlineMs = startedAtMs + timeoutMs;
  for (;;) {
    try {
      const attemptMs = Math.max(ATTEMPT_MS, (Date.now() - startedAtMs) * ATTEMPT_FRACTION);
      return await tryConnect(host, port, Math.max(1, Math.min(attemptMs, deadlineMs - Date.now())));
    } catch (cause) {
      if (Date.now() >= deadlineMs) {
        throw new Error(`no connection to ${host}:${port} within ${timeoutMs} ms`, { cause });
      }
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
  }
}

function tryConnect(host: string, port: number, timeoutMs: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host, port });
    const timer = setTimeout(() => {
      socket.destroy(new Error("no answer"));
    }, timeoutMs);
    socket.once("error", (cause) => {
      clearTimeout(timer);
      reject(cause);
    });
    socket.once("connect", () => {
      clearTimeout(timer);
      socket.removeAllListeners("error");
      resolve(socket);
    });
  });
}

export const parseLine: ReplyParser<string> = (received) => {
  const end = received.indexOf(0x0a);
  return end === -1 ? undefined : { reply: received.toString("latin1", 0, end), lengthBytes: end + 1 };
};
