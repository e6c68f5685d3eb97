/** One HTTP request and response. Uses a shared HTTP/2 session if one has capacity, and HTTP/1.1 otherwise. */
import { type Agent, type ClientRequest, type IncomingHttpHeaders, request as requestHttp } from "node:http";
import type { ClientHttp2Stream } from "node:http2";
import { request as requestHttps } from "node:https";
import { type Readable } from "node:stream";
import { startLateTimer } from "../telemetry/late-timer.ts";
import { aborted, type KubeFailure, parseConnectionFailure, parseRefusal, timedOut } from "./kube-failure.ts";
import { type Access, resolvePath } from "./server-access.ts";

export type HttpRequest = {
  readonly method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  readonly path: string;
  readonly query?: Readonly<Record<string, string | number | boolean | undefined>> | undefined;
  readonly body?: string | undefined;
  readonly contentType?: string | undefined;
  /** The time limit of the whole request with all its attempts; for a stream, until it begins. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
};

/** A dead watch is found after this and ten seconds more (libuv sends ten probes, a second apart). */
const keepAliveAfterMs = 10_000;
const refusalLengthMax = 1024 * 1024;
/** An error code of HTTP/2 (RFC 9113, section 7). */
const REFUSED_STREAM = 7;

type Sent = ClientRequest | ClientHttp2Stream;
type Answer = { readonly status: number; readonly headers: IncomingHttpHeaders; readonly body: Readable };

export const nameRequest = ({ method, path }: Pick<HttpRequest, "method" | "path">): string => `${method} ${path}`;

export class Exchange {
  readonly #request: HttpRequest & { readonly silenceMs?: number };
  readonly #take: (part: string) => void;
  #stopTimer: (() => void) | undefined;
  #sent: Sent | undefined;

  /** If `take` throws, the exchange ends. */
  constructor(request: HttpRequest & { readonly silenceMs?: number }, take: (part: string) => void) {
    this.#request = request;
    this.#take = take;
  }

  get method(): HttpRequest["method"] {
    return this.#request.method;
  }

  /** True for a reused connection, which the server may have closed just as the request was written. */
  get isOnUsedSocket(): boolean {
    const sent = this.#sent;
    return sent !== undefined && (isShared(sent) || sent.reusedSocket);
  }

  /** True if the server reported that it did not process the request, as happens while a session closes. */
  get wasTurnedAway(): boolean {
    return this.#sent !== undefined && isShared(this.#sent) && this.#sent.rstCode === REFUSED_STREAM;
  }

  /** Ends the exchange if it is in a shared session. Others end with the agent of their connection. */
  leaveSession(): void {
    if (this.#sent !== undefined && isShared(this.#sent)) {
      this.#sent.destroy(aborted(nameRequest(this.#request)));
    }
  }

  async run(access: Access, agent: Agent): Promise<void> {
    const { signal, timeoutMs } = this.#request;
    if (signal?.aborted === true) {
      throw aborted(nameRequest(this.#request));
    }
    const sent = this.#open(access, agent);
    this.#sent = sent;
    const giveUp = (): void => {
      sent.destroy(aborted(nameRequest(this.#request)));
    };
    signal?.addEventListener("abort", giveUp);
    this.#setTimer(sent, timeoutMs);
    try {
      await this.#receive(sent);
    } catch (error) {
      throw error instanceof TakeFailed ? error.cause : parseConnectionFailure(error, access.server.host);
    } finally {
      this.#stopTimer?.();
      signal?.removeEventListener("abort", giveUp);
    }
  }

  #setTimer(sent: Sent, ms: number): void {
    this.#stopTimer?.();
    this.#stopTimer = startLateTimer(ms, () => {
      sent.destroy(timedOut(nameRequest(this.#request), ms));
    });
  }

  #open({ server, headers, sessions }: Access, agent: Agent): Sent {
    const { method, path, query, body, contentType } = this.#request;
    const url = withQuery(resolvePath(server, path), query);
    const ofBody = {
      "content-type": contentType ?? "application/json",
      "content-length": Buffer.byteLength(body ?? ""),
    };
    const all = {
      accept: "application/json",
      "user-agent": "twinrun",
      ...(headers as Record<string, string | string[]>),
      ...(body === undefined ? {} : ofBody),
    };
    const target = { ":method": method, ":authority": url.host, ":path": url.pathname + url.search };
    const shared = sessions?.request({ ...target, ...all }, body);
    if (shared !== undefined) {
      return shared;
    }
    const sent = (url.protocol === "https:" ? requestHttps : requestHttp)(url, { method, agent, headers: all });
    sent.on("socket", (socket) => {
      socket.setKeepAlive(true, keepAliveAfterMs);
    });
    return sent.end(body);
  }

  #receive(sent: Sent): Promise<void> {
    return new Promise((resolve, reject) => {
      const read = (answer: Answer): void => {
        this.#read(sent, answer, (failure) => {
          if (failure === undefined) {
            resolve();
          } else {
            reject(failure);
          }
        });
      };
      if (isShared(sent)) {
        sent.on("error", reject).on("close", () => {
          reject(new Error("the stream was closed before the end of its response"));
        });
        sent.on("response", (headers) => {
          read({ status: headers[":status"] ?? 0, headers, body: sent });
        });
      } else {
        sent.on("error", reject).on("response", (body) => {
          read({ status: body.statusCode ?? 0, headers: body.headers, body: body.on("error", reject) });
        });
      }
    });
  }

  #read(sent: Sent, answer: Answer, onEnd: (failure: KubeFailure | undefined) => void): void {
    const { status, body } = answer;
    this.#noteHeard(sent);
    const isGood = status >= 200 && status < 300;
    let refusal = "";
    body.setEncoding("utf8").on("data", (part: string) => {
      if (isGood) {
        this.#noteHeard(sent);
        this.#give(body, part);
      } else if (refusal.length < refusalLengthMax) {
        refusal += part;
      }
    });
    body.on("end", () => {
      // Node also ends the body of a stream that was cut off. Its `close` then fails the exchange.
      const isCutOff = isShared(sent) && sent.rstCode !== 0;
      if (!isCutOff) {
        onEnd(isGood ? undefined : this.#refuse(answer, refusal));
      }
    });
  }

  #noteHeard(sent: Sent): void {
    if (this.#request.silenceMs !== undefined) {
      this.#setTimer(sent, this.#request.silenceMs);
    }
  }

  #give(answer: Readable, part: string): void {
    try {
      this.#take(part);
    } catch (cause) {
      answer.destroy(new TakeFailed(cause));
    }
  }

  #refuse({ status, headers }: Answer, body: string): KubeFailure {
    const after = Number(headers["retry-after"]);
    return parseRefusal({
      request: nameRequest(this.#request),
      status,
      body,
      retryAfterSeconds: headers["retry-after"] === undefined || Number.isNaN(after) ? undefined : after,
    });
  }
}

function withQuery(url: URL, query: HttpRequest["query"] = {}): URL {
  for (const [name, value] of Object.entries(query)) {
    if (value !== undefined) {
      url.searchParams.set(name, String(value));
    }
  }
  return url;
}

const isShared = (sent: Sent): sent is ClientHttp2Stream => "rstCode" in sent;

/** Carries an error of the receiver past the translation of connection errors. */
class TakeFailed extends Error {
  constructor(cause: unknown) {
    super("the receiver failed", { cause });
  }
}
