/** The operator's client for polling probers and agents: JSON over one persistent mutual TLS connection to each. */
import { Agent, type ClientRequest, type IncomingMessage, request } from "node:http";
import type { Duplex } from "node:stream";
import { Failure, hasErrorCode } from "../../lib/failure.ts";
import type { Endpoint } from "../../lib/endpoint.ts";
import { startLateTimer } from "../../platform/telemetry/late-timer.ts";
import { readBoundedBody } from "../../platform/net/bounded-body.ts";
import { parseNetFailure } from "../../platform/net/net-failure.ts";
import { connectSecurely, type ExpectedPeer } from "../../platform/net/secure-connect.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";

export type KeepAliveClientOptions = {
  readonly endpoint: Endpoint;
  readonly credentials: TlsCredentials;
  /** `{ service: "prober", name: NAMESPACE }` or `{ service: "node", name: NODE }`. Nothing is sent to anybody else. */
  readonly expected: ExpectedPeer;
  /** Timeout of a request, including any connection setup. Default: 4 s. */
  readonly timeoutMs?: number | undefined;
  /** Default: 4 MiB. */
  readonly responseBytesMax?: number | undefined;
};

type ResponseProblem =
  | { readonly code: "AnswerLate" | "AnswerTooLong" | "AnswerNotJson" }
  | { readonly code: "AnswerRefused"; readonly status: number };

/** The message quotes nothing of the response, because a tenant can run anything with a prober's certificate. */
export class PeerResponseFailure extends Failure<ResponseProblem> {}

const TIMEOUT_MS = 4_000;
const RESPONSE_BYTES_MAX = 4 * 1024 * 1024;

/** Requests reject with a {@link PeerResponseFailure}, or with a NetFailure if the connection fails. They run sequentially. */
export class KeepAliveClient {
  readonly #options: KeepAliveClientOptions;
  readonly #agent = new Agent({ keepAlive: true, maxSockets: 1 });
  readonly #closing = new AbortController();

  constructor(options: KeepAliveClientOptions) {
    this.#options = options;
    const { endpoint: target, credentials, expected, timeoutMs = TIMEOUT_MS } = options;
    this.#agent.createConnection = (_request, done?: (error: Error | null, socket: Duplex) => void) => {
      const fail = done as (error: unknown) => void;
      const { signal } = this.#closing;
      connectSecurely({ target, credentials, expected, timeoutMs, signal }).then(
        ({ socket }) => done?.(null, socket),
        fail,
      );
      return undefined;
    };
  }

  /** Sends `body` as JSON, and resolves with the parsed response. */
  post(path: string, body: unknown): Promise<unknown> {
    return this.#request(path, JSON.stringify(body));
  }

  /** Resolves with the parsed response. */
  get(path: string): Promise<unknown> {
    return this.#request(path, undefined);
  }

  /** Closes the connection; pending and later requests are rejected. */
  close(): void {
    this.#closing.abort();
    this.#agent.destroy();
  }

  async #request(path: string, body: string | undefined): Promise<unknown> {
    const { endpoint, timeoutMs = TIMEOUT_MS } = this.#options;
    let sending = this.#send(path, body);
    const timeout = Promise.withResolvers<never>();
    const stopTimer = startLateTimer(timeoutMs, () => {
      timeout.reject(this.#failure({ code: "AnswerLate" }, `has not responded within ${timeoutMs} ms`));
    });
    try {
      const response = await Promise.race([awaitResponse(sending), timeout.promise]).catch((error: unknown) => {
        // The peer may have closed the idle connection just as the request was sent.
        if (!sending.reusedSocket || !hasErrorCode(error, "ECONNRESET")) {
          throw error;
        }
        sending = this.#send(path, body);
        return Promise.race([awaitResponse(sending), timeout.promise]);
      });
      return await Promise.race([this.#read(response), timeout.promise]);
    } catch (error) {
      sending.destroy();
      throw error instanceof PeerResponseFailure ? error : parseNetFailure(error, endpoint);
    } finally {
      stopTimer();
    }
  }

  #send(path: string, body: string | undefined): ClientRequest {
    const { host, port } = this.#options.endpoint;
    const [method, headers] = body === undefined ? ["GET", {}] : ["POST", { "content-type": "application/json" }];
    return request({ host, port, path, method, headers, agent: this.#agent }).end(body);
  }

  async #read(response: IncomingMessage): Promise<unknown> {
    const { responseBytesMax = RESPONSE_BYTES_MAX } = this.#options;
    const { statusCode: status = 0 } = response;
    if (status !== 200) {
      throw this.#failure({ code: "AnswerRefused", status }, `responds with status ${status}`);
    }
    const body = await readBoundedBody(response, responseBytesMax);
    if (body === undefined) {
      throw this.#failure({ code: "AnswerTooLong" }, `responds with more than ${responseBytesMax} bytes`);
    }
    try {
      return JSON.parse(body);
    } catch {
      throw this.#failure({ code: "AnswerNotJson" }, "responds with invalid JSON");
    }
  }

  #failure(problem: ResponseProblem, message: string): PeerResponseFailure {
    const { endpoint, expected } = this.#options;
    const peer = `the ${expected.service === "node" ? "agent" : expected.service} at ${endpoint.host} port ${endpoint.port}`;
    return new PeerResponseFailure(problem, `${peer} ${message}: see its log`);
  }
}

function awaitResponse(sending: ClientRequest): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    sending.once("response", resolve).on("error", reject);
  });
}
