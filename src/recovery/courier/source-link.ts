/** Client for source-port.ts: the courier's connection to its guest's engine. */
import { createConnection, type Socket } from "node:net";
import { createInterface } from "node:readline";
import {
  type CutWish,
  type FromSource,
  SOURCE_PORT_VERSION,
  type SourceFile,
  type SourcePiece,
  type ToSource,
} from "../../replication/core/journal/source-port.ts";
import { Answers } from "./pending-replies.ts";
import { CourierFailure } from "./courier-failure.ts";
import { type Backlog } from "./cut-schedule.ts";

export type Begun = Extract<FromSource, { readonly tag: "begun" }>;

export class SourceLink {
  readonly begun: Promise<Begun>;
  /** The newest point at the vault: the initial one, or a later one that was committed. */
  newestPoint: string | null;
  /** Whether a segment was cut that is not yet part of a committed point. */
  hasUnkept = false;
  /** Whether a point was committed during this connection. From then on the engine tracks what the vault is missing. */
  hasKept = false;
  /** The size of the guest's memory; undefined while the engine offers none. */
  memoryBytes: number | undefined;
  onBacklog: (backlog: Backlog) => void = () => undefined;
  readonly #socket: Socket;
  readonly #end = new AbortController();
  /** Segments are numbered from 1. */
  #cutsCount = 0;
  readonly #beginnings = new Answers<Begun>();
  readonly #pieces = new Answers<SourcePiece>();
  readonly #mismatches = new Answers<readonly number[]>();
  #memorySince: string | null | undefined;
  /** The number of the segment that is to have memory; undefined before it is cut. */
  memoryPiece: number | undefined;
  readonly #memoryLogs = new Answers<SourceFile | null>();

  /** `newestPoint`: the id of the newest point that the vault has; null where it has none. */
  constructor(path: string, newestPoint: string | null) {
    this.newestPoint = newestPoint;
    this.#socket = createConnection(path);
    this.#socket.on("error", (error) => {
      this.#fail(`the VM's engine cannot be reached: ${error.message}`);
    });
    this.#socket.on("close", () => {
      this.#fail("the VM's engine closed the connection");
    });
    const lines = createInterface({ input: this.#socket });
    lines.on("error", () => undefined); // The socket's own error handler reports the same error.
    lines.on("line", (line) => {
      // The engine is from the same build, so its messages need no validation.
      this.#take(JSON.parse(line) as FromSource);
    });
    this.begun = this.#beginnings.next();
    this.#send({ tag: "begin", version: SOURCE_PORT_VERSION, newestPoint });
  }

  /** Aborted with a {@link CourierFailure} when the connection ends. */
  get ended(): AbortSignal {
    return this.#end.signal;
  }

  cut(wish: CutWish = {}): Promise<SourcePiece> {
    this.ended.throwIfAborted();
    this.hasUnkept = true;
    this.#cutsCount += 1;
    const piece = this.#pieces.next();
    const memorySince = this.#memorySince;
    this.#memorySince = undefined;
    if (memorySince !== undefined) {
      this.memoryPiece = this.#cutsCount;
    }
    this.#send({ tag: "cut", ...wish, memorySince });
    return piece;
  }

  /** Requests memory with the next segment. `since` is the point whose memory the vault has, or null if it has none. */
  askMemory(since: string | null): void {
    this.#memorySince = since;
    this.memoryPiece = undefined;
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
  tellMemoryKept(point: string | null): void {
    if (!this.ended.aborted) {
      this.#send({ tag: "memoryKept", point });
    }
  }

  /** Throws if the engine is gone, because a point that no engine knows costs a comparison of all disks. */
  offer(piece: number, point: string): void {
    this.ended.throwIfAborted();
    this.#send({ tag: "offered", piece, point });
  }

  releaseLog(piece: number): void {
    this.#send({ tag: "logSent", piece });
  }

  /** Resolves with those of the differing granules that no recent write explains. With `repair` the next segment marks them. */
  findMismatched(disk: number, granules: readonly number[], repair: boolean): Promise<readonly number[]> {
    this.ended.throwIfAborted();
    this.#send({ tag: "differing", disk, granules, repair });
    return this.#mismatches.next();
  }

  tellKept(piece: number, point: string): void {
    this.newestPoint = point;
    this.hasUnkept = piece < this.#cutsCount;
    this.hasKept = true;
    this.#send({ tag: "kept", piece, point });
  }

  close(): void {
    this.#fail("closed locally");
  }

  #send(message: ToSource): void {
    this.#socket.write(`${JSON.stringify(message)}\n`);
  }

  #take(message: FromSource): void {
    switch (message.tag) {
      case "begun":
        this.#beginnings.take(message);
        break;
      case "cut":
        this.#pieces.take(message.piece);
        break;
      case "memoryLog":
        this.#memoryLogs.take(message.log);
        break;
      case "mismatched":
        this.#mismatches.take(message.granules);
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

  #fail(why: string): void {
    if (this.ended.aborted) {
      return;
    }
    const failure = new CourierFailure({ code: "SourceGone" }, why);
    this.#end.abort(failure);
    this.#socket.destroy();
    this.#beginnings.end(failure);
    this.#pieces.end(failure);
    this.#mismatches.end(failure);
    this.#memoryLogs.end(failure);
  }
}
