/**
 * Console stream proxy: connects a client's WebSocket to that of the guest's primary. It runs the effects of
 * src/operator/streams/core/stream-state.ts when the primary changes or a connection drops.
 */
import type { RawData, WebSocket } from "ws";
import { STREAM_CLOSES, type StreamClose, type StreamKind } from "../../api/guest-streams.ts";
import {
  stepConsoleStream,
  initConsoleStream,
  type ConsoleStreamState,
  type StreamEffect,
  type StreamEvent,
  type StreamSide,
} from "./core/stream-state.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { startKeepalive } from "../../platform/kube/keepalive.ts";
import { truncateCloseReason, relayMessage } from "../../platform/kube/socket-relay.ts";
import type { ClaimResult } from "./stream-claims.ts";

export type GuestStreamOptions = {
  readonly kind: StreamKind;
  readonly client: WebSocket;
  /** The connection to the first side, already open and paused. */
  readonly first: { readonly upstream: StreamSide; readonly socket: WebSocket };
  /** Opens the stream of another side; the WebSocket is paused. */
  readonly openSide: (upstream: StreamSide, signal: AbortSignal) => Promise<WebSocket>;
  /** The side that runs the guest now; undefined while none does. */
  readonly findSide: () => StreamSide | undefined;
  /** Calls back when the result of {@link findSide} may have changed. Returns an unsubscribe function. */
  readonly onSideChange: (checkSide: () => void) => () => void;
  readonly renewClaim: () => Promise<ClaimResult>;
  readonly releaseClaim: () => Promise<void>;
  readonly isAuthorized: () => Promise<boolean>;
  readonly log: Log;
};

const CLAIM_EVERY_MS = 10_000;
const AUTHORIZE_EVERY_MS = 60_000;
/** Limit for input that is buffered while a serial console changes sides. */
const PENDING_INPUT_BYTES_MAX = 64 * 1024;
/** Timeout for the client's close handshake. */
const CLOSE_TIMEOUT_MS = 3_000;

export class GuestStream {
  readonly #options: GuestStreamOptions;
  readonly #timers: readonly NodeJS.Timeout[];
  readonly #unsubscribe: () => void;
  #state: ConsoleStreamState;
  /** The stream of the side; undefined while there is none. */
  #upstream: WebSocket | undefined;
  /** The latest attempt to open a stream. */
  #opening: AbortController | undefined;
  #timer: NodeJS.Timeout | undefined;
  #pendingInput: RawData[] = [];
  #pendingInputBytes = 0;
  #isClosed = false;
  #renewing: Promise<void> = Promise.resolve();
  #releasing: Promise<void> | undefined;
  /** Resolves when the client is gone and the claim is released. */
  readonly ended: Promise<void>;
  #resolveEnded: () => void = () => undefined;

  constructor(options: GuestStreamOptions) {
    const { kind, client, first } = options;
    this.#options = options;
    this.#state = initConsoleStream(kind, first.upstream);
    this.ended = new Promise((resolve) => {
      this.#resolveEnded = resolve;
    });
    client.on("error", () => undefined); // A close event follows every error.
    client.on("close", () => void this.#end());
    client.on("message", (data, isBinary) => this.#onInput(data, isBinary));
    startKeepalive(client);
    this.#attach(first.socket);
    this.#timers = [
      setInterval(() => void this.#renewClaim(), CLAIM_EVERY_MS),
      setInterval(() => void this.#checkPermission(), AUTHORIZE_EVERY_MS),
    ];
    this.#unsubscribe = options.onSideChange(() => this.#checkSide());
    // It may have changed sides while the stream was opened.
    this.#checkSide();
  }

  /** Tells the client to connect again, to another replica. */
  async stop(): Promise<void> {
    const { client } = this.#options;
    const timer = setTimeout(() => {
      client.terminate();
    }, CLOSE_TIMEOUT_MS);
    void this.#close("stops", "this replica of the operator stops: connect again");
    await this.ended;
    clearTimeout(timer);
  }

  #checkSide(): void {
    const upstream = this.#options.findSide();
    if (upstream !== undefined) {
      this.#dispatch({ tag: "primaryObserved", side: upstream });
    }
  }

  #dispatch(event: StreamEvent): void {
    const { stream: state, effects } = stepConsoleStream(this.#state, event);
    this.#state = state;
    effects.forEach((effect) => this.#perform(effect));
  }

  #perform(effect: StreamEffect): void {
    switch (effect.tag) {
      case "open":
        void this.#open(effect.side);
        return;
      case "notify":
        this.#options.client.send(effect.message);
        return;
      case "close":
        void this.#close(effect.why, effect.message);
        return;
      case "setTimer":
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.#dispatch({ tag: "timerExpired" }), effect.afterMs);
    }
  }

  async #open(upstream: StreamSide): Promise<void> {
    this.#detach();
    this.#opening = new AbortController();
    const { signal } = this.#opening;
    try {
      const socket = await this.#options.openSide(upstream, signal);
      if (signal.aborted) {
        socket.terminate();
        return;
      }
      this.#attach(socket);
      this.#dispatch({ tag: "opened" });
    } catch (error) {
      this.#options.log.debug({ error, node: upstream.node }, "the stream of the replica is not open yet");
      if (!signal.aborted) {
        this.#dispatch({ tag: "refused" });
      }
    }
  }

  #attach(socket: WebSocket): void {
    const { client } = this.#options;
    this.#upstream = socket;
    socket.on("error", () => undefined); // A close event follows every error.
    socket.on("message", (data) => relayMessage(data, socket, client));
    socket.once("close", () => {
      if (this.#upstream === socket) {
        this.#upstream = undefined;
        this.#dispatch({ tag: "disconnected" });
        // KubeVirt ends the stream at once when another client has taken it over.
        void this.#renewClaim();
      }
    });
    startKeepalive(socket);
    socket.resume();
    const pendingInput = this.#pendingInput;
    this.#pendingInput = [];
    this.#pendingInputBytes = 0;
    pendingInput.forEach((data) => relayMessage(data, client, socket));
  }

  /** Also cancels pending attempts: KubeVirt gives a serial console to the latest request, even to one that is obsolete. */
  #detach(): void {
    clearTimeout(this.#timer);
    this.#opening?.abort();
    const upstream = this.#upstream;
    this.#upstream = undefined;
    upstream?.terminate();
  }

  /** Ignores text messages, which only the server sends. */
  #onInput(data: RawData, isBinary: boolean): void {
    if (!isBinary) {
      return;
    }
    if (this.#upstream !== undefined) {
      relayMessage(data, this.#options.client, this.#upstream);
    } else if (this.#pendingInputBytes + lengthOf(data) <= PENDING_INPUT_BYTES_MAX) {
      this.#pendingInput.push(data);
      this.#pendingInputBytes += lengthOf(data);
    }
  }

  /** One after the other: a renewal that came after the release would take the stream again. */
  #renewClaim(): Promise<void> {
    this.#renewing = this.#renewing.then(async () => {
      const result = await this.#tryRequest(this.#options.renewClaim);
      if (result?.tag === "taken") {
        this.#dispatch({ tag: "claimed", by: result.by });
      }
    });
    return this.#renewing;
  }

  async #checkPermission(): Promise<void> {
    if ((await this.#tryRequest(this.#options.isAuthorized)) === false) {
      this.#dispatch({ tag: "permissionLost" });
    }
  }

  /** Returns undefined if the API server does not answer, because an outage must not end open streams. */
  async #tryRequest<Result>(request: () => Promise<Result>): Promise<Result | undefined> {
    try {
      return this.#isClosed ? undefined : await request();
    } catch (error) {
      this.#options.log.debug({ error }, "an open stream could not be checked now");
      return undefined;
    }
  }

  /** The claim is released first, so that a client that connects again finds the stream free. */
  async #close(why: StreamClose, message: string): Promise<void> {
    const { client, log } = this.#options;
    log.info({ why, says: message }, "a stream is closed");
    await this.#release();
    client.close(STREAM_CLOSES[why], truncateCloseReason(message));
  }

  async #end(): Promise<void> {
    await this.#release();
    this.#resolveEnded();
  }

  #release(): Promise<void> {
    this.#releasing ??= this.#releaseOnce();
    return this.#releasing;
  }

  async #releaseOnce(): Promise<void> {
    this.#isClosed = true;
    this.#timers.forEach(clearInterval);
    this.#unsubscribe();
    this.#detach();
    await this.#renewing;
    await this.#options.releaseClaim().catch((error: unknown) => {
      this.#options.log.warn({ error }, "cannot release a stream's Lease; it expires in 30 s");
    });
  }
}

const lengthOf = (data: RawData): number =>
  Array.isArray(data) ? data.reduce((sum, part) => sum + part.length, 0) : data.byteLength;
