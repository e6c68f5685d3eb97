/**
 * Persistent connection to one quorum endpoint, with reconnection and periodic health checks.
 *
 * It is up only after a first response. In TLS 1.3 a client is connected before the server has verified its
 * certificate, and a request sent in that window would end as unknown although it was definitely not applied. A
 * response timeout closes the connection.
 */
import { Failure } from "../../../lib/failure.ts";
import { startLateTimer } from "../../../platform/telemetry/late-timer.ts";
import { FrameConnection } from "../../../platform/net/frame-connection.ts";
import { NetFailure, parseNetFailure } from "../../../platform/net/net-failure.ts";
import {
  encodeQuorumMessage,
  parseResponseMessage,
  QUORUM_WIRE_VERSION,
  QuorumMessageDecoder,
  QuorumWireFailure,
  type NotDoneCode,
  type QuorumResponse,
  type QuorumCall,
} from "./quorum-wire.ts";
import type { PeerService } from "../../../platform/net/peer-identity.ts";
import { connectSecurely, type SecureSocket } from "../../../platform/net/secure-connect.ts";
import type { TlsCredentials } from "../../../platform/net/tls.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import type { PairStoreReport } from "../../core/pair-store-report.ts";
import type { Endpoint } from "../../../lib/endpoint.ts";

export type QuorumFailureDetail =
  | { readonly code: "QuorumUnreachable"; readonly endpoints: readonly string[] }
  | { readonly code: NotDoneCode }
  | { readonly code: "QuorumClosed" };
export class QuorumFailure extends Failure<QuorumFailureDetail> {}

export type QuorumTiming = {
  /** Timeout of a request across all endpoints. */
  readonly requestTimeoutMs: number;
  /** Timeout of one response on one connection, after which the connection is considered dead. */
  readonly responseTimeoutMs: number;
  readonly connectTimeoutMs: number;
  /** After this time without a response, the request is also sent to the next endpoint. */
  readonly hedgeMs: number;
  readonly healthIntervalMs: number;
};

export type QuorumReply =
  | { readonly tag: "answered"; readonly response: QuorumResponse }
  /** The request was sent, and then the connection closed or timed out. */
  | { readonly tag: "lost" }
  | { readonly tag: "notSent" };

export type QuorumLinkOptions = {
  readonly endpoint: Endpoint;
  readonly credentials: TlsCredentials;
  readonly timing: QuorumTiming;
  /** The role in the server's certificate. Default: quorum. */
  readonly service?: PeerService;
  /** Called when `isUp`, `isHealthy` or `failure` has changed. */
  readonly onChanged: () => void;
};

type PendingCall = { readonly atMs: number; readonly settle: (reply: QuorumReply) => void };

const BACKOFF_FIRST_MS = 50;
const BACKOFF_MAX_MS = 1_000;
const STABLE_AFTER_MS = 2_000;
/** Timers count whole milliseconds of a coarser clock, so a request can be hedged this much too early. */
const TIMER_ERROR_MS = 2;

export class QuorumLink {
  readonly #options: QuorumLinkOptions;
  readonly #stop = new AbortController();
  readonly #calls = new Map<number, PendingCall>();
  readonly #healthTimer: NodeJS.Timeout;
  #connection: FrameConnection<unknown> | undefined;
  #isUp = false;
  #isHealthy = false;
  #failure: QuorumFailure | NetFailure | undefined;
  #latencyMs: number | undefined;
  #store: string | undefined;
  #pair: PairStoreReport | undefined;
  #nextId = 1;

  constructor(options: QuorumLinkOptions) {
    this.#options = options;
    this.#healthTimer = setInterval(() => void this.#checkHealth(), options.timing.healthIntervalMs);
    void this.#reconnectLoop();
  }

  get endpoint(): Endpoint {
    return this.#options.endpoint;
  }

  /** True if requests can be sent. */
  get isUp(): boolean {
    return this.#isUp;
  }

  /** True if the link is up and its store responds. */
  get isHealthy(): boolean {
    return this.#isHealthy;
  }

  /** True if a response is overdue, so that another endpoint should be tried first. */
  get isLate(): boolean {
    const [oldest] = this.#calls.values();
    return oldest !== undefined && performance.now() - oldest.atMs + TIMER_ERROR_MS >= this.#options.timing.hedgeMs;
  }

  /** The reason that the link is unhealthy, once known. */
  get failure(): QuorumFailure | NetFailure | undefined {
    return this.#failure;
  }

  /** Duration of the last health check, including the store. */
  get latencyMs(): number | undefined {
    return this.#isHealthy ? this.#latencyMs : undefined;
  }

  /** The identity of the server's store, while the link is healthy. */
  get store(): string | undefined {
    return this.#isHealthy ? this.#store : undefined;
  }

  /** The status of the server's pair store, while the link is up. */
  get pair(): PairStoreReport | undefined {
    return this.#isUp ? this.#pair : undefined;
  }

  call(call: QuorumCall, timeoutMs: number): Promise<QuorumReply> {
    return this.#isUp ? this.#exchange(call, timeoutMs) : Promise.resolve({ tag: "notSent" });
  }

  /** Calls in flight end as lost. */
  close(): void {
    clearInterval(this.#healthTimer);
    this.#stop.abort();
    this.#connection?.destroy();
    this.#onClosed();
  }

  #exchange(call: QuorumCall, timeoutMs: number): Promise<QuorumReply> {
    const connection = this.#connection;
    if (connection === undefined) {
      return Promise.resolve({ tag: "notSent" });
    }
    return new Promise((resolve) => {
      const id = this.#nextId;
      this.#nextId += 1;
      const stopTimer = startLateTimer(timeoutMs, () => {
        settle({ tag: "lost" });
        if (timeoutMs >= this.#options.timing.responseTimeoutMs) {
          connection.destroy(timeoutFailure(this.endpoint, timeoutMs));
        }
      });
      const settle = (reply: QuorumReply): void => {
        stopTimer();
        this.#calls.delete(id);
        resolve(reply);
      };
      this.#calls.set(id, { atMs: performance.now(), settle });
      connection.send([encodeQuorumMessage({ version: QUORUM_WIRE_VERSION, id, call })]);
    });
  }

  async #reconnectLoop(): Promise<void> {
    let backoffMs = BACKOFF_FIRST_MS;
    while (!this.#stop.signal.aborted) {
      const startedMs = performance.now();
      try {
        await this.#runConnection(await this.#connect());
      } catch (error) {
        this.#setState(false, false, parseNetFailure(error, this.endpoint));
      }
      const wasStable = performance.now() - startedMs > STABLE_AFTER_MS;
      backoffMs = wasStable ? BACKOFF_FIRST_MS : Math.min(backoffMs * 2, BACKOFF_MAX_MS);
      await sleep(backoffMs, this.#stop.signal);
    }
  }

  #connect(): Promise<SecureSocket> {
    const { endpoint, credentials, timing, service = "quorum" } = this.#options;
    const timeoutMs = timing.connectTimeoutMs;
    return connectSecurely({
      target: endpoint,
      credentials,
      expected: { service },
      timeoutMs,
      signal: this.#stop.signal,
    });
  }

  /** Resolves when the connection has ended. */
  async #runConnection({ socket, peer }: SecureSocket): Promise<void> {
    const connection = new FrameConnection({ socket, peer, decoder: new QuorumMessageDecoder() });
    this.#connection = connection;
    connection.onFrame = (message) => this.#onResponse(connection, message);
    const ended = new Promise<void>((resolve) => {
      connection.onClosed = (reason) => {
        const closedFailure = new NetFailure(
          { code: "ConnectionLost", reason: "closed" },
          "the quorum closed the connection",
        );
        this.#onClosed(reason.tag === "failed" ? reason.failure : closedFailure);
        resolve();
      };
    });
    await this.#checkHealth();
    await ended;
  }

  /** Checks the endpoint's health. The first response marks the link as up. */
  async #checkHealth(): Promise<void> {
    const connection = this.#connection;
    const sentAtMs = performance.now();
    const reply = await this.#exchange({ tag: "health" }, this.#options.timing.responseTimeoutMs);
    if (reply.tag === "answered" && connection === this.#connection) {
      this.#latencyMs = performance.now() - sentAtMs;
      const health = reply.response.tag === "health" ? reply.response : undefined;
      const isStoreHealthy = health?.storeAnswers === true;
      this.#store = health?.store;
      this.#pair = health?.pair;
      this.#setState(true, isStoreHealthy, isStoreHealthy ? undefined : healthFailure(reply.response));
    }
  }

  #onResponse(connection: FrameConnection<unknown>, message: unknown): void {
    try {
      const { id, answer: response } = parseResponseMessage(message);
      this.#calls.get(id)?.settle({ tag: "answered", response });
    } catch (error) {
      if (!(error instanceof QuorumWireFailure)) {
        throw error;
      }
      connection.destroy(parseNetFailure(error, this.endpoint));
    }
  }

  #onClosed(failure?: NetFailure): void {
    this.#connection = undefined;
    for (const { settle } of [...this.#calls.values()]) {
      settle({ tag: "lost" });
    }
    this.#setState(false, false, failure);
  }

  #setState(isUp: boolean, isHealthy: boolean, failure: QuorumFailure | NetFailure | undefined): void {
    this.#isUp = isUp;
    this.#isHealthy = isHealthy;
    this.#failure = failure;
    if (!this.#stop.signal.aborted) {
      this.#options.onChanged();
    }
  }
}

function timeoutFailure({ host, port }: Endpoint, afterMs: number): NetFailure {
  return new NetFailure(
    { code: "ConnectTimedOut", host, port, afterMs },
    `the quorum at ${host} port ${port} has not responded for ${afterMs} ms: check whether it is overloaded or its host is down`,
  );
}

function healthFailure(response: QuorumResponse): QuorumFailure {
  if (response.tag === "notDone") {
    return new QuorumFailure({ code: response.code }, `the quorum refuses this client: ${response.why}`);
  }
  const cause = (response.tag === "health" ? response.pair?.problem : undefined) ?? "check its etcd or its disk";
  const message = `the quorum responds but its store does not: ${cause}`;
  return new QuorumFailure({ code: "StoreUnavailable" }, message);
}
