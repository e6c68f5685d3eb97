/**
 * Segment feed of one courier connection. Each segment has a log of its writes, and marks for the granules to copy from
 * the disks (replication/core/journal/source-port.ts, where a segment is called `piece`).
 *
 * If a segment's log fails, everything written in it has to be copied. Changed blocks are tracked separately
 * (changed-blocks.ts), so nothing is lost with the connection.
 */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { encodeDiskWrite, encodeDiskZero } from "../../core/frames.ts";
import {
  type FreezeResult,
  type FromSource,
  type LoggedDisk,
  type MarksFile,
  type SourceMemory,
  type TogetherResult,
} from "../../core/journal/source-port.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { type GranuleMap } from "./granule-map.ts";
import { type Stretch, type ChangedBlocks } from "./changed-blocks.ts";
import { type PieceLog, type WriteLog } from "./write-log.ts";

export type PieceFeedOptions = {
  readonly disks: readonly LoggedDisk[];
  readonly lack: ChangedBlocks;
  readonly log: WriteLog;
  /** For the files with marks, which are not on the disk of the logs; see {@link removeMarks}. */
  readonly runDirectory: string;
  readonly term: number;
  /** Resolves when all writes that this side has received are on its disks. */
  readonly settle: () => Promise<void>;
  readonly send: (message: FromSource) => void;
  readonly end: (why: string) => void;
};

/** The instant of a cut. */
export type Cut = {
  readonly atMs: number;
  /** The epoch that ended at the cut; 0 if none did. */
  readonly epoch: number;
  /** See {@link Stretch.afterEpoch}. */
  readonly afterEpoch: number;
  /** Whether the guest was frozen at the cut; undefined if that was not requested. */
  readonly freeze: Promise<FreezeResult | undefined>;
  /** Whether other guests were cut at the same instant; undefined if that was not requested. */
  readonly together: Promise<TogetherResult | undefined>;
  /** See {@link SourcePiece}. */
  readonly lastOf?: string | undefined;
  /** The guest's memory at the cut. */
  readonly memory?: Promise<SourceMemory | undefined> | undefined;
};

/**
 * Limit of unconfirmed segments. A courier that copies for hours cuts many before the vault stores one; it has read the
 * older ones by then, and their logs take up space.
 */
const PIECES_MAX = 3;
/** The rest of the space is for the next log, which grows while this one is sent. */
const LOG_FILLING_SHARE = 1 / 3;
/** A point that needs a copy is neither frozen nor cut with its group, so deferred granules are copied only this often. */
const DEFERRED_EVERY_PIECES = 64;
/** Name prefix of the marks' directories in the run directory; {@link removeMarks} removes those left behind. */
const MARKS_PREFIX = "recovery-marks-";

export function removeMarks(runDirectory: string): void {
  for (const name of readdirSync(runDirectory).filter((each) => each.startsWith(MARKS_PREFIX))) {
    rmSync(join(runDirectory, name), { recursive: true, force: true });
  }
}

type Piece = Cut & {
  readonly number: number;
  readonly written: GranuleMap;
  readonly copied: GranuleMap;
  readonly writes: PieceLog;
  /** The interval that began at the cut. */
  readonly next: Stretch;
  isWhole: boolean;
};

export class PieceFeed {
  readonly #options: PieceFeedOptions;
  /** Removed when the courier disconnects. */
  readonly marksDirectory: string;
  /** Segments that the vault has not confirmed yet. */
  readonly #pieces: Piece[] = [];
  #number = 1;
  /** Granules that the courier has to copy from the disks for the current segment. */
  #copied: GranuleMap;
  /** Granules that could not be compared with the vault, because the VM was writing to them. */
  #deferred: GranuleMap;
  /** The last segment with marks, until a later one is committed. The courier may be reading the disks meanwhile. */
  #copyPiece = Infinity;
  #stretch: Stretch;
  #writes: PieceLog;
  #told: Promise<void> = Promise.resolve();
  #isOver = false;
  /** The number of the first segment that ends in the pair's present session. */
  #firstOfSession = 1;
  /** The courier waits for the end of a segment. */
  isCutWanted = false;
  /** The vault's newest point with memory (null: none) if the next segment is to have memory too; otherwise undefined. */
  memorySince: string | null | undefined;

  constructor(options: PieceFeedOptions, newestPoint: string | null, afterEpoch: number) {
    const { lack, log, disks, term, send } = options;
    this.#options = options;
    this.marksDirectory = mkdtempSync(join(options.runDirectory, MARKS_PREFIX));
    const isKnown = newestPoint !== null && lack.points.includes(newestPoint);
    this.#copied = lack.sum();
    this.#deferred = this.#copied.fresh();
    if (!isKnown) {
      this.#copied.markAll();
    }
    this.#stretch = lack.begin(afterEpoch);
    this.#writes = log.begin();
    send({ tag: "begun", isKnown, disks, term });
  }

  /** Must be called before the write is acknowledged to the guest. */
  writeDisk(epoch: number, disk: number, offset: number, data: Uint8Array): void {
    if (!this.#writes.isBroken) {
      this.#writes.write(encodeDiskWrite(epoch, disk, offset, data));
    }
  }

  zeroDisk(epoch: number, disk: number, offset: number, bytes: number): void {
    if (!this.#writes.isBroken) {
      this.#writes.write(encodeDiskZero(epoch, disk, offset, bytes));
    }
  }

  /** Ends the current segment and begins the next one. */
  cut(cut: Cut): void {
    const { lack, log } = this.#options;
    this.isCutWanted = false;
    const { written } = this.#stretch;
    const [number, copied, writes] = [this.#number, this.#copied, this.#writes];
    this.#number += 1;
    this.#copied = copied.fresh();
    if (number % DEFERRED_EVERY_PIECES === 0) {
      [this.#copied, this.#deferred] = [this.#deferred, this.#copied];
    }
    this.#stretch = lack.begin(cut.afterEpoch);
    this.#writes = log.begin();
    const piece = { ...cut, number, written, copied, writes, next: this.#stretch, isWhole: false };
    this.#pieces.push(piece);
    this.#forget(this.#pieces.splice(0, Math.max(0, this.#pieces.length - PIECES_MAX)));
    this.#told = this.#told
      .then(() => this.#tell(piece))
      .catch((error: unknown) => {
        this.#options.end(error instanceof Error ? error.message : String(error));
      });
  }

  async #tell(piece: Piece): Promise<void> {
    const { number, atMs, epoch, copied, written, writes, lastOf } = piece;
    const memory = await piece.memory;
    const log = await writes.end();
    if (log === undefined) {
      copied.union(written);
    }
    piece.isWhole = copied.isEmpty;
    this.#copyPiece = copied.isEmpty ? this.#copyPiece : number;
    if (number >= this.#copyPiece) {
      // A standby logs a write before it applies it. A copy that is sent after this log must not read older data.
      await this.#options.settle();
    }
    const marks = copied.isEmpty ? null : await this.#writeMarks(number, copied);
    const [freeze, together] = await Promise.all([piece.freeze, piece.together]);
    if (!this.#isOver) {
      const said = { number, atMs, epoch, log: log ?? null, marks, freeze, together, lastOf, memory };
      this.#options.send({ tag: "cut", piece: said });
    }
  }

  async #writeMarks(number: number, marks: GranuleMap): Promise<MarksFile> {
    const path = this.#marksPath(number);
    if (!this.#isOver) {
      await writeFile(path, marks.encode(), { mode: 0o600 });
    }
    return { path, granuleCounts: marks.granuleCounts };
  }

  #marksPath(number: number): string {
    return join(this.marksDirectory, String(number));
  }

  /**
   * Records that the vault has stored a segment as a point. Returns the epoch of this session that ended with the
   * segment, 0 if none did, or undefined if the segment cannot be a point.
   */
  keep(number: number, point: string): number | undefined {
    const piece = this.#pieces.find((each) => each.number === number);
    if (piece?.isWhole !== true) {
      return undefined;
    }
    this.#options.lack.keep(piece.next, point);
    this.#copyPiece = number > this.#copyPiece ? Infinity : this.#copyPiece;
    this.#forget(this.#pieces.splice(0, this.#pieces.indexOf(piece) + 1));
    return number < this.#firstOfSession ? 0 : piece.epoch;
  }

  /** The vault is about to get a segment as a point. Returns its epoch like {@link keep}. */
  offer(number: number, point: string): number {
    const piece = this.#pieces.find((each) => each.number === number);
    if (piece?.isWhole !== true) {
      return 0;
    }
    this.#options.lack.offer(piece.next, point);
    return number < this.#firstOfSession ? 0 : piece.epoch;
  }

  /** Frees the space of a log that was sent during a copy. */
  removeLog(number: number): void {
    this.#pieces.find((each) => each.number === number)?.writes.remove();
  }

  /** Has the courier copy a granule, with the current segment or with a later one. */
  requestCopy(disk: number, granule: number, when: "now" | "later"): void {
    (when === "now" ? this.#copied : this.#deferred).mark(disk, granule * GRANULE_BYTES, 1);
  }

  get isLogFilling(): boolean {
    return this.#writes.bytes > this.#options.log.bytesMax * LOG_FILLING_SHARE;
  }

  /**
   * Call on a new session, which may restart the epoch count. The other side would mistake an earlier segment's epoch
   * for one of this session, and drop marks for writes that the vault does not have.
   */
  forgetEpochs(): void {
    this.#firstOfSession = this.#number;
  }

  /** The size of the current segment. */
  get backlog(): { readonly logBytes: number; readonly markedBytes: number } {
    const broken = this.#writes.isBroken ? this.#stretch.written.markedBytes : 0;
    return { logBytes: this.#writes.bytes, markedBytes: this.#copied.markedBytes + broken };
  }

  /** Bytes that the courier has not yet delivered to the vault. */
  get leftBytes(): number {
    const { logBytes, markedBytes } = this.backlog;
    return this.#pieces.reduce(
      (sum, { writes, copied }) => sum + writes.bytes + copied.markedBytes,
      logBytes + markedBytes,
    );
  }

  get isLogBroken(): boolean {
    return this.#writes.isBroken;
  }

  close(): void {
    this.#isOver = true;
    this.#writes.remove();
    this.#forget(this.#pieces);
    rmSync(this.marksDirectory, { recursive: true, force: true });
  }

  #forget(pieces: readonly Piece[]): void {
    for (const { number, writes } of pieces) {
      writes.remove();
      rmSync(this.#marksPath(number), { force: true });
    }
  }
}
