/** Client for source-port.ts: the courier's connection to its guest's engine. */
import { createConnection, type Socket } from "node:net";
import { createInterface } from "node:readline";
import {
  type CutRequest,
  type FromSource,
  SOURCE_PORT_VERSION,
  type SourceFile,
  type SourceSegment,
  type ToSource,
} from "../../replication/core/journal/source-port.ts";
import { PendingReplies } from "./pending-replies.ts";
import { CourierFailure } from "./courier-failure.ts";
import type { Backlog } from "./cut-schedule.ts";

export type SourceHandshake = Extract<FromSource, { readonly tag: "begun" }>;

export class SourceLink {
  readonly handshake: Promise<SourceHandshake>;
  /** The newest point at the vault: the initial one, or a later one that was committed. */
  newestPoint: string | null;
  /** Whether a segment was cut that is not yet part of a committed point. */
  hasUncommitted = false;
  /** Whether a point was committed during this connection. From then on the engine tracks what the vault is missing. */
  hasCommitted = false;
  /** The size of the guest's memory; undefined while the engine offers none. */
  memoryBytes: number | undefined;
  onBacklog: (backlog: Backlog) => void = () => undefined;
  readonly #socket: Socket;
  readonly #abortController = new AbortController();
  /** Segments are numbered from 1. */
  #cutsCount = 0;
  readonly #handshakes = new PendingReplies<SourceHandshake>();
  readonly #segments = new PendingReplies<SourceSegment>();
  readonly #mismatches = new PendingReplies<readonly number[]>();
  #memorySince: string | null | undefined;
  /** The number of the segment that is to have memory; undefined before it is cut. */
  memorySegment: number | undefined;
  readonly #memoryLogs = new PendingReplies<SourceFile | null>();

  /** `newestPoint`: the id of the newest point that the vault has; null where it has none. */
  constructor(path: string, newestPoint: string | null) {
    this.newestPoint = newestPoint;
    this.#socket = createConnection(path);
    this.#socket.on("error", (error) => this.#fail(`the VM's engine cannot be reached: ${error.message}`));
    this.#socket.on("close", () => this.#fail("the VM's engine closed the connection"));
    const lines = createInterface({ input: this.#socket });
    lines.on("error", () => undefined); // The socket's own error handler reports the same error.
    lines.on("line", (line) => {
      // The engine is from the same build, so its messages need no validation.
      this.#onMessage(JSON.parse(line) as FromSource);
    });
    this.handshake = this.#handshakes.next();
    this.#send({ tag: "begin", version: SOURCE_PORT_VERSION, newestPoint });
  }

  /** Aborted with a {@link CourierFailure} when the connection ends. */
  get ended(): AbortSignal {
    return this.#abortController.signal;
  }

  cut(request: CutRequest = {}): Promise<SourceSegment> {
    this.ended.throwIfAborted();
    this.hasUncommitted = true;
    this.#cutsCount += 1;
    const segment = this.#segments.next();
    const memorySince = this.#memorySince;
    this.#memorySince = undefined;
    if (memorySince !== undefined) {
      this.memorySegment = this.#cutsCount;
    }
    this.#send({ tag: "cut", ...request, memorySince });
    return segment;
  }

  /** Requests memory with the next segment. `since` is the point whose memory the vault has, or null if it has none. */
  requestMemory(since: string | null): void {
    this.#memorySince = since;
    this.memorySegment = undefined;
  }

  /**
   * Notifies the engine that all marked pages of the snapshot were read. Resolves with its log of saved pages, or with
   * null if the pages are inconsistent.
   */
  endMemory(): Promise<SourceFile | null> {
    this.ended.throwIfAborted();
    const log = this.#memoryLogs.next();
    this.#send({ tag: "memoryRead" });
    return log;
  }

  /**
   * Notifies the engine of the point whose memory the vault has committed. Null: everything sent since the last one was
   * discarded.
   */
  confirmMemory(point: string | null): void {
    if (!this.ended.aborted) {
      this.#send({ tag: "memoryKept", point });
    }
  }

  /** Throws if the engine is gone, because a point that no engine knows costs a comparison of all disks. */
  offer(segment: number, point: string): void {
    this.ended.throwIfAborted();
    this.#send({ tag: "offered", piece: segment, point });
  }

  releaseLog(segment: number): void {
    this.#send({ tag: "logSent", piece: segment });
  }

  /** Resolves with those of the differing granules that no recent write explains. With `repair` the next segment marks them. */
  findMismatched(disk: number, granules: readonly number[], repair: boolean): Promise<readonly number[]> {
    this.ended.throwIfAborted();
    this.#send({ tag: "differing", disk, granules, repair });
    return this.#mismatches.next();
  }

  confirmPoint(segment: number, point: string): void {
    this.newestPoint = point;
    this.hasUncommitted = segment < this.#cutsCount;
    this.hasCommitted = true;
    this.#send({ tag: "kept", piece: segment, point });
  }

  close(): void {
    this.#fail("closed locally");
  }

  #send(message: ToSource): void {
    this.#socket.write(`${JSON.stringify(message)}\n`);
  }

  #onMessage(message: FromSource): void {
    switch (message.tag) {
      case "begun":
        this.#handshakes.resolveNext(message);
        break;
      case "cut":
        this.#segments.resolveNext(message.piece);
        break;
      case "memoryLog":
        this.#memoryLogs.resolveNext(message.log);
        break;
      case "mismatched":
        this.#mismatches.resolveNext(message.granules);
        break;
      case "backlog":
        this.memoryBytes = message.memoryBytes;
        this.onBacklog({
          loggedBytes: message.logBytes,
          markedBytes: message.markedBytes,
          isLogFilling: message.isLogFilling,
        });
        break;
      case "over":
        this.#fail(message.why);
        break;
      default:
        message satisfies never;
    }
  }

  #fail(reason: string): void {
    if (this.ended.aborted) {
      return;
    }
    const failure = new CourierFailure({ code: "SourceGone" }, reason);
    this.#abortController.abort(failure);
    this.#socket.destroy();
    this.#handshakes.rejectAll(failure);
    this.#segments.rejectAll(failure);
    this.#mismatches.rejectAll(failure);
    this.#memoryLogs.rejectAll(failure);
  }
}
