/**
 * Console stream proxy: connects a client's WebSocket to that of the guest's primary. It runs the effects of
 * src/operator/streams/core/stream-course.ts when the primary changes or a connection drops.
 */
import { type RawData, type WebSocket } from "ws";
import { STREAM_CLOSES, type StreamClose, type StreamKind } from "../../api/guest-streams.ts";
import {
  advanceCourse,
  beginCourse,
  type StreamCourse,
  type StreamEffect,
  type StreamEvent,
  type StreamSide,
} from "./core/stream-course.ts";
import { type Log } from "../../platform/telemetry/log.ts";
import { keepPulse } from "../../platform/kube/keepalive.ts";
import { cutCloseReason, relayMessage } from "../../platform/kube/socket-relay.ts";
import { type ClaimAnswer } from "./stream-claims.ts";

export type GuestStreamParts = {
  readonly kind: StreamKind;
  readonly client: WebSocket;
  /** The connection to the first side, already open and paused. */
  readonly first: { readonly side: StreamSide; readonly socket: WebSocket };
  /** Opens the stream of another side; the WebSocket is paused. */
  readonly openSide: (side: StreamSide, signal: AbortSignal) => Promise<WebSocket>;
  /** The side that runs the guest now; undefined while none does. */
  readonly findSide: () => StreamSide | undefined;
  /** Calls back when the result of {@link findSide} may have changed. Returns an unsubscribe function. */
  readonly onSideChange: (look: () => void) => () => void;
  readonly renewClaim: () => Promise<ClaimAnswer>;
  readonly releaseClaim: () => Promise<void>;
  readonly mayStay: () => Promise<boolean>;
  readonly log: Log;
};

const CLAIM_EVERY_MS = 10_000;
const RIGHT_EVERY_MS = 60_000;
/** Limit for input that is buffered while a serial console changes sides. */
const TYPED_BYTES_MAX = 64 * 1024;
/** Timeout for the client's close handshake. */
const GOODBYE_MS = 3_000;

export class GuestStream {
  readonly #parts: GuestStreamParts;
  readonly #timers: readonly NodeJS.Timeout[];
  readonly #unfollow: () => void;
  #course: StreamCourse;
  /** The stream of the side; undefined while there is none. */
  #side: WebSocket | undefined;
  /** The latest attempt to open a stream. */
  #opening: AbortController | undefined;
  #wake: NodeJS.Timeout | undefined;
  #typed: RawData[] = [];
  #typedBytes = 0;
  #isOver = false;
  #renewing: Promise<void> = Promise.resolve();
  #leaving: Promise<void> | undefined;
  /** Resolves when the client is gone and the claim is released. */
  readonly ended: Promise<void>;
  #tellEnded: () => void = () => undefined;

  constructor(parts: GuestStreamParts) {
    const { kind, client, first } = parts;
    this.#parts = parts;
    this.#course = beginCourse(kind, first.side);
    this.ended = new Promise((resolve) => {
      this.#tellEnded = resolve;
    });
    client.on("error", () => undefined); // A close event follows every error.
    client.on("close", () => void this.#end());
    client.on("message", (data, isBinary) => {
      this.#type(data, isBinary);
    });
    keepPulse(client);
    this.#attach(first.socket);
    this.#timers = [
      setInterval(() => void this.#renewClaim(), CLAIM_EVERY_MS),
      setInterval(() => void this.#checkRight(), RIGHT_EVERY_MS),
    ];
    this.#unfollow = parts.onSideChange(() => {
      this.#look();
    });
    // It may have changed sides while the stream was opened.
    this.#look();
  }

  /** Tells the client to connect again, to another replica. */
  async stop(): Promise<void> {
    const { client } = this.#parts;
    const timer = setTimeout(() => {
      client.terminate();
    }, GOODBYE_MS);
    void this.#close("stops", "this replica of the operator stops: connect again");
    await this.ended;
    clearTimeout(timer);
  }

  #look(): void {
    const side = this.#parts.findSide();
    if (side !== undefined) {
      this.#take({ tag: "runs", side });
    }
  }

  #take(event: StreamEvent): void {
    const { course, effects } = advanceCourse(this.#course, event);
    this.#course = course;
    effects.forEach((effect) => {
      this.#perform(effect);
    });
  }

  #perform(effect: StreamEffect): void {
    switch (effect.tag) {
      case "open":
        void this.#open(effect.side);
        return;
      case "tell":
        this.#parts.client.send(effect.says);
        return;
      case "close":
        void this.#close(effect.why, effect.says);
        return;
      case "wake":
        clearTimeout(this.#wake);
        this.#wake = setTimeout(() => {
          this.#take({ tag: "woke" });
        }, effect.afterMs);
    }
  }

  async #open(side: StreamSide): Promise<void> {
    this.#detach();
    this.#opening = new AbortController();
    const { signal } = this.#opening;
    try {
      const socket = await this.#parts.openSide(side, signal);
      if (signal.aborted) {
        socket.terminate();
        return;
      }
      this.#attach(socket);
      this.#take({ tag: "opened" });
    } catch (error) {
      this.#parts.log.debug({ error, node: side.node }, "the stream of the replica is not open yet");
      if (!signal.aborted) {
        this.#take({ tag: "refused" });
      }
    }
  }

  #attach(socket: WebSocket): void {
    const { client } = this.#parts;
    this.#side = socket;
    socket.on("error", () => undefined); // A close event follows every error.
    socket.on("message", (data) => {
      relayMessage(data, socket, client);
    });
    socket.once("close", () => {
      if (this.#side === socket) {
        this.#side = undefined;
        this.#take({ tag: "brokeOff" });
        // KubeVirt ends the stream at once when another client has taken it over.
        void this.#renewClaim();
      }
    });
    keepPulse(socket);
    socket.resume();
    const typed = this.#typed;
    this.#typed = [];
    this.#typedBytes = 0;
    typed.forEach((data) => {
      relayMessage(data, client, socket);
    });
  }

  /** Also cancels pending attempts: KubeVirt gives a serial console to the latest request, even to one that is obsolete. */
  #detach(): void {
    clearTimeout(this.#wake);
    this.#opening?.abort();
    const side = this.#side;
    this.#side = undefined;
    side?.terminate();
  }

  /** Ignores text messages, which only the server sends. */
  #type(data: RawData, isBinary: boolean): void {
    if (!isBinary) {
      return;
    }
    if (this.#side !== undefined) {
      relayMessage(data, this.#parts.client, this.#side);
    } else if (this.#typedBytes + lengthOf(data) <= TYPED_BYTES_MAX) {
      this.#typed.push(data);
      this.#typedBytes += lengthOf(data);
    }
  }

  /** One after the other: a renewal that came after the release would take the stream again. */
  #renewClaim(): Promise<void> {
    this.#renewing = this.#renewing.then(async () => {
      const answer = await this.#ask(this.#parts.renewClaim);
      if (answer?.tag === "taken") {
        this.#take({ tag: "claimed", by: answer.by });
      }
    });
    return this.#renewing;
  }

  async #checkRight(): Promise<void> {
    if ((await this.#ask(this.#parts.mayStay)) === false) {
      this.#take({ tag: "rightLost" });
    }
  }

  /** Returns undefined if the API server does not answer, because an outage must not end open streams. */
  async #ask<Answer>(question: () => Promise<Answer>): Promise<Answer | undefined> {
    try {
      return this.#isOver ? undefined : await question();
    } catch (error) {
      this.#parts.log.debug({ error }, "an open stream could not be checked now");
      return undefined;
    }
  }

  /** The claim is released first, so that a client that connects again finds the stream free. */
  async #close(why: StreamClose, says: string): Promise<void> {
    const { client, log } = this.#parts;
    log.info({ why, says }, "a stream is closed");
    await this.#leave();
    client.close(STREAM_CLOSES[why], cutCloseReason(says));
  }

  async #end(): Promise<void> {
    await this.#leave();
    this.#tellEnded();
  }

  #leave(): Promise<void> {
    this.#leaving ??= this.#leaveOnce();
    return this.#leaving;
  }

  async #leaveOnce(): Promise<void> {
    this.#isOver = true;
    this.#timers.forEach(clearInterval);
    this.#unfollow();
    this.#detach();
    await this.#renewing;
    await this.#parts.releaseClaim().catch((error: unknown) => {
      this.#parts.log.warn({ error }, "cannot release a stream's Lease; it expires in 30 s");
    });
  }
}

const lengthOf = (data: RawData): number =>
  Array.isArray(data) ? data.reduce((sum, part) => sum + part.length, 0) : data.byteLength;
