/**
 * Quorum network server: authentication, rate limits and request logging.
 *
 * Limits prevent one misbehaving node from blocking the failovers of others. Per connection: 16 calls in flight and 100
 * calls per second (bursts of 200), beyond which the server stops reading, and 16 KiB per message. Connection limits
 * are in platform/net/secure-listener.ts. A connection that is idle for a minute is closed, since clients send a health
 * check every few seconds.
 */
import { FrameConnection } from "../../platform/net/frame-connection.ts";
import { encodePeerUri } from "../../platform/net/peer-identity.ts";
import { ProblemLog } from "../../platform/net/problem-log.ts";
import {
  encodeQuorumMessage,
  parseCallMessage,
  QUORUM_WIRE_VERSION,
  QuorumMessageDecoder,
  QuorumWireFailure,
  type CallMessage,
  type QuorumResponse,
} from "./client/quorum-wire.ts";
import { SecureListener, type ListenLimits, type SecureListenerOptions } from "../../platform/net/secure-listener.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { PairStore } from "./pair/pair-store.ts";
import { PAIR_PROTOCOL } from "./pair/pair-wire.ts";
import { QuorumService } from "./quorum-service.ts";
import type { RecordStore } from "./record-store.ts";

export type QuorumServerOptions = {
  readonly hosts: readonly string[];
  readonly port: number;
  readonly credentials: TlsCredentials;
  readonly onRenewal?: SecureListenerOptions["onRenewal"];
  readonly store: RecordStore;
  readonly log: Log;
  readonly limits?: Partial<ListenLimits> | undefined;
  readonly recordsMax?: number | undefined;
  readonly idleTimeoutMs?: number | undefined;
};

const IN_FLIGHT_MAX = 16;
const CALLS_PER_SECOND = 100;
const CALLS_BURST = 200;
export const RESPONSE_BACKLOG_BYTES_MAX = 1024 * 1024;
const IDLE_TIMEOUT_MS = 60_000;
const STOP_GRACE_MS = 3_000;

export class QuorumServer {
  readonly #listener: SecureListener;
  readonly #callers: Set<QuorumCaller>;
  readonly #service: QuorumService;

  private constructor(listener: SecureListener, callers: Set<QuorumCaller>, service: QuorumService) {
    this.#listener = listener;
    this.#callers = callers;
    this.#service = service;
  }

  static async open(options: QuorumServerOptions): Promise<QuorumServer> {
    const { log, idleTimeoutMs } = options;
    const service = new QuorumService(options.store, options.recordsMax);
    const callers = new Set<QuorumCaller>();
    const problems = new ProblemLog(log);
    const pair = options.store instanceof PairStore ? options.store : undefined;
    const listener = await SecureListener.open({
      ...options,
      expected: { service: "node" },
      // The operator may read and remove records. Any other change is refused, because it is not a node.
      extraServices: pair === undefined ? ["operator"] : ["operator", "quorum"],
      protocols: pair === undefined ? undefined : [PAIR_PROTOCOL],
      onSocket: (socket, peer) => {
        if (pair !== undefined && (peer.service === "quorum" || socket.alpnProtocol === PAIR_PROTOCOL)) {
          pair.acceptLink(socket, peer);
          return;
        }
        const decoder = new QuorumMessageDecoder();
        const connection = new FrameConnection({ socket, peer, decoder, backlogBytesMax: RESPONSE_BACKLOG_BYTES_MAX });
        const caller = new QuorumCaller(connection, service, log, idleTimeoutMs);
        callers.add(caller);
        connection.onClosed = (reason) => {
          callers.delete(caller);
          caller.stop();
          if (reason.tag === "failed" && reason.failure.detail.code !== "ConnectionLost") {
            problems.write(reason.failure, { peer: encodePeerUri(peer) });
          }
        };
      },
      onProblem: (failure, remote) => problems.write(failure, { remote }),
    });
    log.info({ hosts: listener.hosts, port: listener.port }, "quorum listens");
    return new QuorumServer(listener, callers, service);
  }

  get port(): number {
    return this.#listener.port;
  }

  isStoreHealthy(): Promise<boolean> {
    return this.#service.isStoreHealthy();
  }

  /** Shuts down gracefully: completes pending calls, refuses new ones, then closes every connection. */
  async close(): Promise<void> {
    const endMs = performance.now() + STOP_GRACE_MS;
    for (const caller of this.#callers) {
      caller.refuseNewCalls();
    }
    while ([...this.#callers].some((caller) => caller.isBusy) && performance.now() < endMs) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    for (const caller of this.#callers) {
      caller.end();
    }
    while (this.#callers.size > 0 && performance.now() < endMs) {
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    await this.#listener.close();
  }
}

/** One client's connection. */
export class QuorumCaller {
  readonly #connection: FrameConnection<unknown>;
  readonly #service: Pick<QuorumService, "respond">;
  readonly #log: Log;
  readonly #idleTimer: NodeJS.Timeout;
  readonly #queue: CallMessage[] = [];
  #inFlight = 0;
  #tokens = CALLS_BURST;
  #tokensAtMs = performance.now();
  #refill: NodeJS.Timeout | undefined;
  #isStopping = false;

  constructor(
    connection: FrameConnection<unknown>,
    service: Pick<QuorumService, "respond">,
    log: Log,
    idleTimeoutMs = IDLE_TIMEOUT_MS,
  ) {
    this.#connection = connection;
    this.#service = service;
    this.#log = log.child({ peer: connection.peer.name });
    this.#idleTimer = setTimeout(() => connection.close(), idleTimeoutMs);
    connection.onFrame = (message) => {
      this.#idleTimer.refresh();
      this.#accept(message);
    };
  }

  get isBusy(): boolean {
    return this.#inFlight > 0;
  }

  refuseNewCalls(): void {
    this.#isStopping = true;
  }

  end(): void {
    this.#connection.close();
  }

  stop(): void {
    clearTimeout(this.#idleTimer);
    clearTimeout(this.#refill);
    this.#queue.length = 0;
  }

  #accept(message: unknown): void {
    try {
      this.#queue.push(parseCallMessage(message));
    } catch (error) {
      if (!(error instanceof QuorumWireFailure)) {
        throw error;
      }
      // The id may be wrong too, so this connection cannot continue.
      this.#log.warn({ error }, "bad message");
      this.#send(0, { tag: "notDone", code: "BadRequest", why: error.message });
      this.#connection.close();
      return;
    }
    this.#dispatch();
  }

  #dispatch(): void {
    while (this.#queue.length > 0 && this.#inFlight < IN_FLIGHT_MAX && this.#takeToken()) {
      const message = this.#queue.shift();
      if (message !== undefined) {
        void this.#response(message);
      }
    }
    if (this.#queue.length > 0) {
      this.#connection.pause();
    } else {
      this.#connection.resume();
    }
  }

  #takeToken(): boolean {
    const nowMs = performance.now();
    this.#tokens = Math.min(CALLS_BURST, this.#tokens + ((nowMs - this.#tokensAtMs) * CALLS_PER_SECOND) / 1000);
    this.#tokensAtMs = nowMs;
    if (this.#tokens >= 1) {
      this.#tokens -= 1;
      return true;
    }
    this.#refill ??= setTimeout(() => {
      this.#refill = undefined;
      this.#dispatch();
    }, 1000 / CALLS_PER_SECOND);
    return false;
  }

  /** Any error other than a StoreFailure is a bug: it is not caught, and the process exits. */
  async #response(message: CallMessage): Promise<void> {
    const startedMs = performance.now();
    this.#inFlight += 1;
    const response: QuorumResponse = this.#isStopping
      ? { tag: "notDone", code: "Stopping", why: "this quorum process is stopping: retry, or use another replica" }
      : await this.#service.respond(this.#connection.peer, message);
    this.#inFlight -= 1;
    this.#send(message.id, response);
    this.#logCall(message, response, performance.now() - startedMs);
    if (!this.#connection.isClosed) {
      this.#dispatch();
    }
  }

  #send(id: number, response: QuorumResponse): void {
    this.#connection.send([encodeQuorumMessage({ version: QUORUM_WIRE_VERSION, id, answer: response })]);
  }

  #logCall({ call }: CallMessage, response: QuorumResponse, tookMs: number): void {
    const fields = { call: call.tag, answer: response, tookMs: Math.round(tookMs * 100) / 100 };
    // Engines poll the health constantly, and report failures themselves.
    if (call.tag !== "health" && (response.tag === "notDone" || response.tag === "unknown")) {
      this.#log.warn({ ...fields, ...(call.tag === "change" ? call : {}) }, "call failed");
    } else if (call.tag === "change") {
      const { guest, by, change, requestId, expectedVersion } = call.request;
      this.#log.info({ ...fields, guest, by, change, requestId, expectedVersion }, `${change.tag} ${response.tag}`);
    } else if (call.tag === "claim") {
      this.#log.info({ ...fields, view: call.view }, "claim decided");
    } else {
      this.#log.debug(fields, "answered");
    }
  }
}
