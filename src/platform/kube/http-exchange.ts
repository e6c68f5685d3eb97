/** One HTTP request and response. Uses a shared HTTP/2 session if one has capacity, and HTTP/1.1 otherwise. */
import { type Agent, type ClientRequest, type IncomingHttpHeaders, request as requestHttp } from "node:http";
import type { ClientHttp2Stream } from "node:http2";
import { request as requestHttps } from "node:https";
import type { Readable } from "node:stream";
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

/** A dead watch is detected ten seconds after this delay (libuv sends ten probes, a second apart). */
const keepAliveAfterMs = 1_000;
/** TCP would repeat its first packet now, to the same server. A new connection can reach another one. */
const balancedConnectMs = 1_000;
const refusalLengthMax = 1024 * 1024;
/** An error code of HTTP/2 (RFC 9113, section 7). */
const REFUSED_STREAM = 7;

type Outgoing = ClientRequest | ClientHttp2Stream;
type IncomingResponse = { readonly status: number; readonly headers: IncomingHttpHeaders; readonly body: Readable };

export const formatRequestLine = ({ method, path }: Pick<HttpRequest, "method" | "path">): string =>
  `${method} ${path}`;

export class Exchange {
  readonly #request: HttpRequest & { readonly idleTimeoutMs?: number };
  readonly #onData: (chunk: string) => void;
  #stopTimer: (() => void) | undefined;
  #outgoing: Outgoing | undefined;
  #wasUnanswered = false;

  /** If `onData` throws, the exchange ends. */
  constructor(request: HttpRequest & { readonly idleTimeoutMs?: number }, onData: (chunk: string) => void) {
    this.#request = request;
    this.#onData = onData;
  }

  get method(): HttpRequest["method"] {
    return this.#request.method;
  }

  /** True for a reused connection, which the server may have closed just as the request was written. */
  get isOnReusedSocket(): boolean {
    const outgoing = this.#outgoing;
    return outgoing !== undefined && (isShared(outgoing) || outgoing.reusedSocket);
  }

  /** True if the server reported that it did not process the request, as happens while a session closes. */
  get wasStreamRefused(): boolean {
    return this.#outgoing !== undefined && isShared(this.#outgoing) && this.#outgoing.rstCode === REFUSED_STREAM;
  }

  /** True if the attempt to connect was given up in favor of another server. Nothing was sent. */
  get wasUnanswered(): boolean {
    return this.#wasUnanswered;
  }

  /** Aborts the exchange if it uses a shared session. Other exchanges end when their HTTP agent is destroyed. */
  abortIfShared(): void {
    if (this.#outgoing !== undefined && isShared(this.#outgoing)) {
      this.#outgoing.destroy(aborted(formatRequestLine(this.#request)));
    }
  }

  async run(access: Access, agent: Agent): Promise<void> {
    const { signal, timeoutMs } = this.#request;
    if (signal?.aborted === true) {
      throw aborted(formatRequestLine(this.#request));
    }
    const outgoing = this.#open(access, agent);
    this.#outgoing = outgoing;
    const abort = (): void => {
      outgoing.destroy(aborted(formatRequestLine(this.#request)));
    };
    signal?.addEventListener("abort", abort);
    this.#setTimer(outgoing, timeoutMs);
    try {
      await this.#receive(outgoing);
    } catch (error) {
      throw error instanceof ReceiverError ? error.cause : parseConnectionFailure(error, access.server.host);
    } finally {
      this.#stopTimer?.();
      signal?.removeEventListener("abort", abort);
    }
  }

  #setTimer(outgoing: Outgoing, ms: number): void {
    this.#stopTimer?.();
    this.#stopTimer = startLateTimer(ms, () => {
      outgoing.destroy(timedOut(formatRequestLine(this.#request), ms));
    });
  }

  #open({ server, headers, sessions, isBalanced }: Access, agent: Agent): Outgoing {
    const { method, path, query, body, contentType } = this.#request;
    const url = withQuery(resolvePath(server, path), query);
    const bodyHeaders = {
      "content-type": contentType ?? "application/json",
      "content-length": Buffer.byteLength(body ?? ""),
    };
    const requestHeaders = {
      // KubeVirt's actions, such as pause, declare no response type, and respond with 406 unless any type is accepted.
      accept: "application/json, */*",
      "user-agent": "twinrun",
      ...(headers as Record<string, string | string[]>),
      ...(body === undefined ? {} : bodyHeaders),
    };
    const target = { ":method": method, ":authority": url.host, ":path": url.pathname + url.search };
    const shared = sessions?.request({ ...target, ...requestHeaders }, body);
    if (shared !== undefined) {
      return shared;
    }
    const outgoing = (url.protocol === "https:" ? requestHttps : requestHttp)(url, {
      method,
      agent,
      headers: requestHeaders,
    });
    outgoing.on("socket", (socket) => {
      socket.setKeepAlive(true, keepAliveAfterMs);
      if (isBalanced === true && socket.connecting) {
        const stop = startLateTimer(balancedConnectMs, () => {
          this.#wasUnanswered = true;
          outgoing.destroy(timedOut(formatRequestLine(this.#request), balancedConnectMs));
        });
        socket.once("connect", stop).once("close", stop);
      }
    });
    return outgoing.end(body);
  }

  #receive(outgoing: Outgoing): Promise<void> {
    return new Promise((resolve, reject) => {
      const read = (response: IncomingResponse): void => {
        this.#read(outgoing, response, (failure) => {
          if (failure === undefined) {
            resolve();
          } else {
            reject(failure);
          }
        });
      };
      if (isShared(outgoing)) {
        outgoing.on("error", reject).on("close", () => {
          reject(new Error("the stream was closed before the end of its response"));
        });
        outgoing.on("response", (headers) => read({ status: headers[":status"] ?? 0, headers, body: outgoing }));
      } else {
        outgoing.on("error", reject).on("response", (body) => {
          read({ status: body.statusCode ?? 0, headers: body.headers, body: body.on("error", reject) });
        });
      }
    });
  }

  #read(outgoing: Outgoing, response: IncomingResponse, onEnd: (failure: KubeFailure | undefined) => void): void {
    const { status, body } = response;
    this.#resetIdleTimer(outgoing);
    const isSuccess = status >= 200 && status < 300;
    let refusal = "";
    body.setEncoding("utf8").on("data", (chunk: string) => {
      if (isSuccess) {
        this.#resetIdleTimer(outgoing);
        this.#deliver(body, chunk);
      } else if (refusal.length < refusalLengthMax) {
        refusal += chunk;
      }
    });
    body.on("end", () => {
      // Node also ends the body of a stream that was cut off. Its `close` then fails the exchange.
      const isTruncated = isShared(outgoing) && outgoing.rstCode !== 0;
      if (!isTruncated) {
        onEnd(isSuccess ? undefined : this.#toFailure(response, refusal));
      }
    });
  }

  #resetIdleTimer(outgoing: Outgoing): void {
    if (this.#request.idleTimeoutMs !== undefined) {
      this.#setTimer(outgoing, this.#request.idleTimeoutMs);
    }
  }

  #deliver(response: Readable, chunk: string): void {
    try {
      this.#onData(chunk);
    } catch (cause) {
      response.destroy(new ReceiverError(cause));
    }
  }

  #toFailure({ status, headers }: IncomingResponse, body: string): KubeFailure {
    const after = Number(headers["retry-after"]);
    return parseRefusal({
      request: formatRequestLine(this.#request),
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

const isShared = (outgoing: Outgoing): outgoing is ClientHttp2Stream => "rstCode" in outgoing;

/** Carries an error of the receiver past the translation of connection errors. */
class ReceiverError extends Error {
  constructor(cause: unknown) {
    super("the receiver failed", { cause });
  }
}
