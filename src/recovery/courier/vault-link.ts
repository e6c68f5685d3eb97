/**
 * Client for vault-wire.ts: the courier's connection to its guest's vault.
 *
 * Frames are sent in call order, limited by the throttle, and responses arrive in request order. A vault that stops
 * reading or responding times out, because the kernel would take 15 minutes to drop a connection whose packets are
 * lost.
 */
import { connectSecurely } from "../../platform/net/secure-connect.ts";
import { type ClosedReason, FrameConnection } from "../../platform/net/frame-connection.ts";
import { type TlsCredentials } from "../../platform/net/tls.ts";
import { type Endpoint } from "../../lib/endpoint.ts";
import { type Whereabouts } from "../../replication/core/journal/recovery-order.ts";
import { VaultDecoder } from "../core/wire/vault-decoder.ts";
import {
  encodeVaultMessage,
  type FromVault,
  HASH_BYTES,
  type ToVault,
  VAULT_PROTOCOLS,
  type VaultFrame,
  type VaultFrameParts,
  type VaultRefusalCode,
} from "../core/wire/vault-wire.ts";
import { monotonicMs } from "../../platform/telemetry/clock.ts";
import { Answers } from "./pending-replies.ts";
import { CourierFailure } from "./courier-failure.ts";
import { MARKED_BYTES, type MarkedRun } from "./marked-runs.ts";
import { type Throttle } from "../../platform/telemetry/throttle.ts";

type MessageOf<Tag extends FromVault["tag"]> = Extract<FromVault, { readonly tag: Tag }>;
type HashesWanted = { readonly run: MarkedRun; readonly hashes: Uint8Array; filledGranules: number };

export type VaultLinkOptions = {
  readonly vault: Endpoint;
  readonly credentials: TlsCredentials;
  readonly throttle: Throttle;
  readonly signal: AbortSignal;
  /** ALPN protocols; by default those for disks. */
  readonly protocols?: readonly string[] | undefined;
};

const CONNECT_TIMEOUT_MS = 10_000;
const KEEP_ALIVE_MS = 10_000;
const LOOK_MS = 5_000;
const STUCK_MS_MAX = 30_000;
/** A vault on slow disks flushes a large point for a while. */
const ANSWER_MS_MAX = 180_000;

export class VaultLink {
  /** Called when a planned move starts, and with null when it is cancelled. */
  onSite: (elsewhere: Whereabouts | null) => void = () => undefined;
  readonly #connection: FrameConnection<VaultFrame>;
  readonly #throttle: Throttle;
  readonly #end = new AbortController();
  readonly #messages = new Answers<FromVault>();
  readonly #wanted: HashesWanted[] = [];
  readonly #hashes = new Answers<Uint8Array>();
  readonly #watch: NodeJS.Timeout;
  /** When the last request was sent or data was received. */
  #heardAtMs = 0;

  private constructor(connection: FrameConnection<VaultFrame>, throttle: Throttle) {
    this.#connection = connection;
    this.#throttle = throttle;
    connection.onFrame = (frame) => {
      this.#heardAtMs = monotonicMs();
      this.#take(frame);
    };
    connection.onPart = (): void => {
      this.#heardAtMs = monotonicMs();
    };
    connection.onClosed = (reason) => {
      this.#fail(whyClosed(reason));
    };
    this.#watch = setInterval(() => {
      this.#look();
    }, LOOK_MS);
  }

  /** Throws a NetFailure. */
  static async connect({ vault, credentials, throttle, signal, protocols }: VaultLinkOptions): Promise<VaultLink> {
    const { socket, peer } = await connectSecurely({
      target: vault,
      credentials,
      expected: { service: "vault" },
      timeoutMs: CONNECT_TIMEOUT_MS,
      protocols: protocols ?? VAULT_PROTOCOLS,
      signal,
    });
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    return new VaultLink(new FrameConnection({ socket, peer, decoder: new VaultDecoder("vault") }), throttle);
  }

  /** Aborted with a {@link CourierFailure} when the connection ends. */
  get ended(): AbortSignal {
    return this.#end.signal;
  }

  get sentBytes(): number {
    return this.#connection.sentBytes;
  }

  greet(hello: Extract<ToVault, { readonly tag: "hello" }>): Promise<MessageOf<"welcome">> {
    return this.#ask(hello, "welcome");
  }

  /** What is sent from now on is the memory of this point, which the vault has already. */
  beginMemory(point: string): void {
    this.ended.throwIfAborted();
    this.#connection.send(encodeVaultMessage({ tag: "memoryOf", point }));
  }

  /** Resolves once the point is complete and durable at the vault. */
  endPoint(end: Extract<ToVault, { readonly tag: "pointEnd" }>): Promise<MessageOf<"pointKept">> {
    return this.#ask(end, "pointKept");
  }

  /** Asks for the hashes of these granules as the vault has them now, HASH_BYTES for each. */
  askHashes(disk: number, run: MarkedRun): Promise<Uint8Array> {
    this.ended.throwIfAborted();
    this.#wanted.push({ run, hashes: new Uint8Array(run.count * HASH_BYTES), filledGranules: 0 });
    this.#post({ tag: "hashesWanted", disk, firstGranule: run.first, count: run.count });
    return this.#hashes.next();
  }

  /** Resolves when the send buffer has drained. */
  async send(parts: VaultFrameParts): Promise<void> {
    const bytes = parts.reduce((sum, part) => sum + part.byteLength, 0);
    await this.#throttle.pass(bytes, this.ended);
    this.ended.throwIfAborted();
    this.#connection.send(parts);
    await this.#connection.drained();
    this.ended.throwIfAborted();
  }

  /** Closes the connection, and rejects all pending requests with `failure`. */
  close(failure = new CourierFailure({ code: "VaultUnreachable" }, "closed locally")): void {
    this.#fail(failure);
  }

  async #ask<Tag extends FromVault["tag"]>(question: ToVault, tag: Tag): Promise<MessageOf<Tag>> {
    this.ended.throwIfAborted();
    this.#post(question);
    const answer = await this.#messages.next();
    if (answer.tag === tag) {
      return answer as MessageOf<Tag>;
    }
    const failure = whyRefused(answer, question.tag);
    this.#fail(failure);
    throw failure;
  }

  #post(message: ToVault): void {
    this.#heardAtMs = monotonicMs();
    this.#connection.send(encodeVaultMessage(message));
  }

  #take(frame: VaultFrame): void {
    if (frame.tag === "hashes") {
      this.#takeHashes(frame.firstGranule, frame.hashes.length / HASH_BYTES, frame.hashes);
    } else if (frame.tag === "zeros") {
      for (const { offset, bytes } of frame.runs) {
        this.#takeHashes(offset / MARKED_BYTES, bytes / MARKED_BYTES);
      }
    } else if (frame.tag === "message") {
      this.#takeMessage(frame.message as FromVault);
    } else {
      this.#fail(unexpected(frame.tag));
    }
  }

  /** A vault may send a refusal or a location change at any time. */
  #takeMessage(message: FromVault): void {
    if (message.tag === "site") {
      this.onSite(message.elsewhere);
    } else if (!this.#messages.take(message)) {
      this.#fail(whyRefused(message, "nothing"));
    }
  }

  /** Without `hashes` the granules are zeros. */
  #takeHashes(firstGranule: number, count: number, hashes: ArrayLike<number> = []): void {
    const [wanted] = this.#wanted;
    const isNext = wanted !== undefined && firstGranule === wanted.run.first + wanted.filledGranules;
    if (!isNext || !Number.isInteger(count) || wanted.filledGranules + count > wanted.run.count) {
      this.#fail(unexpected("hashes"));
      return;
    }
    wanted.hashes.set(hashes, wanted.filledGranules * HASH_BYTES);
    wanted.filledGranules += count;
    if (wanted.filledGranules === wanted.run.count) {
      this.#wanted.shift();
      this.#hashes.take(wanted.hashes);
    }
  }

  #look(): void {
    const nowMs = monotonicMs();
    const { backlogBytes, progressedAtMs } = this.#connection;
    const isStuck = backlogBytes > 0 && nowMs - progressedAtMs > STUCK_MS_MAX;
    const isAwaited = this.#messages.isAwaited || this.#hashes.isAwaited;
    if (isStuck || (isAwaited && nowMs - Math.max(progressedAtMs, this.#heardAtMs) > ANSWER_MS_MAX)) {
      const says = isStuck ? "the vault has accepted no data" : "the vault has not answered";
      const seconds = (isStuck ? STUCK_MS_MAX : ANSWER_MS_MAX) / 1000;
      const message = `${says} for ${seconds} seconds: check the WAN link and the vault's log`;
      this.#fail(new CourierFailure({ code: "VaultUnreachable" }, message));
    }
  }

  #fail(failure: CourierFailure): void {
    if (this.ended.aborted) {
      return;
    }
    clearInterval(this.#watch);
    this.#end.abort(failure);
    this.#connection.destroy();
    this.#messages.end(failure);
    this.#hashes.end(failure);
  }
}

const REFUSED_FOR: Readonly<Partial<Record<VaultRefusalCode, "VaultFull">>> = { StorageFull: "VaultFull" };

function whyRefused(answer: FromVault, to: ToVault["tag"] | "nothing"): CourierFailure {
  if (answer.tag === "refused") {
    const code = REFUSED_FOR[answer.code] ?? "Refused";
    return new CourierFailure({ code }, `the vault refuses: ${answer.message}`);
  }
  if (answer.tag === "superseded") {
    const { generation, by, reason, at, isPlanned } = answer;
    const says = `${by} has started this VM at another site at ${at} (${reason}): it stays paused here until an administrator decides`;
    return new CourierFailure({ code: "Superseded", generation, by, reason, at, isPlanned }, says);
  }
  return unexpected(`${answer.tag} in response to ${to}`);
}

function unexpected(what: string): CourierFailure {
  const says = `the vault unexpectedly sent ${what}: run compatible versions at both sites`;
  return new CourierFailure({ code: "Refused" }, says);
}

function whyClosed(reason: ClosedReason): CourierFailure {
  const says = reason.tag === "failed" ? reason.failure.message : "the vault closed the connection";
  return new CourierFailure(
    { code: "VaultUnreachable" },
    says,
    reason.tag === "failed" ? { cause: reason.failure } : {},
  );
}
