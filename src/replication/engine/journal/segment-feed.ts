/**
 * Segment feed of one courier connection. Each segment has a log of its writes, and marks for the granules to copy from
 * the disks (replication/core/journal/source-port.ts, where a segment is called "piece").
 *
 * If a segment's log fails, everything written in it has to be copied. Changed blocks are tracked separately
 * (changed-blocks.ts), so nothing is lost with the connection.
 */
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { encodeDiskWrite, encodeDiskZero } from "../../core/frames.ts";
import type {
  FreezeResult,
  FromSource,
  LoggedDisk,
  MarksFile,
  SourceMemory,
  GroupCutResult,
} from "../../core/journal/source-port.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import type { GranuleMap } from "./granule-map.ts";
import type { WriteInterval, ChangedBlocks } from "./changed-blocks.ts";
import type { SegmentLog, WriteLog } from "./write-log.ts";
import { captureFirmwareDisk, type FirmwareDisk, type FirmwareReader, writeFirmwareDisk } from "./firmware-disk.ts";
import { messageOf } from "../../../lib/failure.ts";

export type SegmentFeedOptions = {
  readonly disks: readonly LoggedDisk[];
  readonly changedBlocks: ChangedBlocks;
  readonly log: WriteLog;
  /** Directory for the bitmap files, which are not on the same disk as the logs; see {@link removeMarks}. */
  readonly runDirectory: string;
  readonly term: number;
  readonly readFirmware?: FirmwareReader | undefined;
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
  /** See {@link WriteInterval.afterEpoch}. */
  readonly afterEpoch: number;
  /** The result of the file system freeze; undefined if that was not requested. */
  readonly freeze: Promise<FreezeResult | undefined>;
  /** The result of the group cut; undefined if that was not requested. */
  readonly together: Promise<GroupCutResult | undefined>;
  /** The timestamp of the planned move, if this is its final segment. */
  readonly lastOf?: string | undefined;
  /** The guest's memory at the cut. */
  readonly memory?: Promise<SourceMemory | undefined> | undefined;
};

/**
 * Limit of unconfirmed segments. A courier that copies for hours cuts many before the vault stores one; it has read the
 * older ones by then, and their logs take up space.
 */
const SEGMENTS_MAX = 3;
/** The rest of the space is for the next log, which grows while this one is sent. */
const LOG_FILLING_SHARE = 1 / 3;
/** A point that needs a copy is neither frozen nor cut with its group, so deferred granules are copied only this often. */
const DEFERRED_EVERY_SEGMENTS = 64;
/** Name prefix of the marks' directories in the run directory; {@link removeMarks} removes those left behind. */
const MARKS_PREFIX = "recovery-marks-";

export function removeMarks(runDirectory: string): void {
  for (const name of readdirSync(runDirectory).filter((each) => each.startsWith(MARKS_PREFIX))) {
    rmSync(join(runDirectory, name), { recursive: true, force: true });
  }
}

type Segment = Cut & {
  readonly number: number;
  readonly written: GranuleMap;
  readonly toCopy: GranuleMap;
  readonly writes: SegmentLog;
  /** The interval that began at the cut. */
  readonly next: WriteInterval;
  isComplete: boolean;
};

export class SegmentFeed {
  readonly #options: SegmentFeedOptions;
  /** Removed when the courier disconnects. */
  readonly marksDirectory: string;
  /** Segments that the vault has not confirmed yet. */
  readonly #segments: Segment[] = [];
  #number = 1;
  /** Granules that the courier has to copy from the disks for the current segment. */
  #toCopy: GranuleMap;
  /** Granules that could not be compared with the vault, because the VM was writing to them. */
  #deferred: GranuleMap;
  /** The last segment with marks, until a later one is committed. The courier may be reading the disks meanwhile. */
  #copySegment = Infinity;
  #interval: WriteInterval;
  #writes: SegmentLog;
  readonly #sendQueue = new SerialQueue();
  #isClosed = false;
  /** The number of the first segment that ends in the pair's current session. */
  #firstOfSession = 1;
  /** The courier waits for the end of a segment. */
  isCutRequested = false;
  /** The vault's newest point with memory (null: none) if the next segment is to have memory too; otherwise undefined. */
  memorySince: string | null | undefined;

  constructor(options: SegmentFeedOptions, newestPoint: string | null, afterEpoch: number) {
    const { changedBlocks, log, disks, term, send } = options;
    this.#options = options;
    this.marksDirectory = mkdtempSync(join(options.runDirectory, MARKS_PREFIX));
    const isKnown = newestPoint !== null && changedBlocks.points.includes(newestPoint);
    this.#toCopy = changedBlocks.allMarks();
    this.#deferred = this.#toCopy.createEmpty();
    if (!isKnown) {
      this.#toCopy.markAll();
    }
    this.#interval = changedBlocks.begin(afterEpoch);
    this.#writes = log.begin();
    this.#withFirmware((disk) => {
      send({ tag: "begun", isKnown, disks, term, firmware: disk && { id: disk.id, bytes: disk.content.length } });
    });
  }

  /** Disconnects the courier if the state is unknown, because a point without it could not unlock an encrypted disk. */
  #withFirmware(use: (disk: FirmwareDisk | undefined) => void): void {
    let disk: FirmwareDisk | undefined;
    try {
      disk = captureFirmwareDisk(this.#options.readFirmware);
    } catch (error) {
      this.#options.end(`the VM's firmware state cannot be read: ${messageOf(error)}`);
      return;
    }
    use(disk);
  }

  writeDisk(epoch: number, disk: number, offset: number, data: Uint8Array): void {
    if (!this.#writes.isAborted) {
      this.#writes.write(encodeDiskWrite(epoch, disk, offset, Buffer.from(data)));
    }
  }

  zeroDisk(epoch: number, disk: number, offset: number, bytes: number): void {
    if (!this.#writes.isAborted) {
      this.#writes.write(encodeDiskZero(epoch, disk, offset, bytes));
    }
  }

  /** Ends the current segment and begins the next one. */
  cut(cut: Cut): void {
    const { changedBlocks, log } = this.#options;
    this.isCutRequested = false;
    const { written } = this.#interval;
    const [number, toCopy, writes] = [this.#number, this.#toCopy, this.#writes];
    this.#number += 1;
    this.#toCopy = toCopy.createEmpty();
    if (number % DEFERRED_EVERY_SEGMENTS === 0) {
      [this.#toCopy, this.#deferred] = [this.#deferred, this.#toCopy];
    }
    this.#interval = changedBlocks.begin(cut.afterEpoch);
    this.#writes = log.begin();
    const segment = { ...cut, number, written, toCopy, writes, next: this.#interval, isComplete: false };
    this.#segments.push(segment);
    this.#discard(this.#segments.splice(0, Math.max(0, this.#segments.length - SEGMENTS_MAX)));
    this.#withFirmware((disk) => {
      this.#sendQueue
        .run(() => this.#sendCut(segment, disk))
        .catch((error: unknown) => {
          this.#options.end(messageOf(error));
        });
    });
  }

  async #sendCut(segment: Segment, firmwareDisk: FirmwareDisk | undefined): Promise<void> {
    const { number, atMs, epoch, toCopy, written, writes, lastOf } = segment;
    const memory = await segment.memory;
    const log = await writes.end();
    if (log === undefined) {
      toCopy.union(written);
    }
    segment.isComplete = toCopy.isEmpty;
    this.#copySegment = toCopy.isEmpty ? this.#copySegment : number;
    if (number >= this.#copySegment) {
      // A standby logs a write before it applies it. A copy that is sent after this log must not read older data.
      await this.#options.settle();
    }
    const marks = toCopy.isEmpty ? null : await this.#writeMarks(number, toCopy);
    const firmware = firmwareDisk && (await writeFirmwareDisk(firmwareDisk, this.#firmwarePath(number)));
    const [freeze, together] = await Promise.all([segment.freeze, segment.together]);
    if (!this.#isClosed) {
      const description = { number, atMs, epoch, log: log ?? null, marks, freeze, together, lastOf, memory, firmware };
      this.#options.send({ tag: "cut", piece: description });
    }
  }

  async #writeMarks(number: number, marks: GranuleMap): Promise<MarksFile> {
    const path = this.#marksPath(number);
    if (!this.#isClosed) {
      await writeFile(path, marks.encode(), { mode: 0o600 });
    }
    return { path, granuleCounts: marks.granuleCounts };
  }

  #firmwarePath(number: number): string {
    return `${this.#marksPath(number)}.firmware`;
  }

  #marksPath(number: number): string {
    return join(this.marksDirectory, String(number));
  }

  /**
   * Records that the vault has stored a segment as a point. Returns the epoch of this session that ended with the
   * segment, 0 if none did, or undefined if the segment cannot be a point.
   */
  commit(number: number, point: string): number | undefined {
    const segment = this.#segments.find((each) => each.number === number);
    if (segment?.isComplete !== true) {
      return undefined;
    }
    this.#options.changedBlocks.commit(segment.next, point);
    this.#copySegment = number > this.#copySegment ? Infinity : this.#copySegment;
    this.#discard(this.#segments.splice(0, this.#segments.indexOf(segment) + 1));
    return number < this.#firstOfSession ? 0 : segment.epoch;
  }

  /** Records that a segment is offered to the vault as a point. Returns its epoch like {@link commit}. */
  offer(number: number, point: string): number {
    const segment = this.#segments.find((each) => each.number === number);
    if (segment?.isComplete !== true) {
      return 0;
    }
    this.#options.changedBlocks.offer(segment.next, point);
    return number < this.#firstOfSession ? 0 : segment.epoch;
  }

  /** Frees the space of a log that was sent during a copy. */
  removeLog(number: number): void {
    this.#segments.find((each) => each.number === number)?.writes.remove();
  }

  /** Marks a granule for the courier to copy, with the current segment or with a later one. */
  requestCopy(disk: number, granule: number, when: "now" | "later"): void {
    (when === "now" ? this.#toCopy : this.#deferred).mark(disk, granule * GRANULE_BYTES, 1);
  }

  get isLogFilling(): boolean {
    return this.#writes.bytes > this.#options.log.bytesMax * LOG_FILLING_SHARE;
  }

  /**
   * Call on a new session, which may restart the epoch count. The other side would mistake an earlier segment's epoch
   * for one of this session, and drop marks for writes that the vault does not have.
   */
  resetEpochs(): void {
    this.#firstOfSession = this.#number;
  }

  /** The size of the current segment. */
  get backlog(): { readonly logBytes: number; readonly markedBytes: number } {
    const unloggedBytes = this.#writes.isAborted ? this.#interval.written.markedBytes : 0;
    return { logBytes: this.#writes.bytes, markedBytes: this.#toCopy.markedBytes + unloggedBytes };
  }

  /** Bytes that the courier has not yet delivered to the vault. */
  get leftBytes(): number {
    const { logBytes, markedBytes } = this.backlog;
    return this.#segments.reduce(
      (sum, { writes, toCopy }) => sum + writes.bytes + toCopy.markedBytes,
      logBytes + markedBytes,
    );
  }

  get isLogBroken(): boolean {
    return this.#writes.isAborted;
  }

  close(): void {
    this.#isClosed = true;
    this.#writes.remove();
    this.#discard(this.#segments);
    rmSync(this.marksDirectory, { recursive: true, force: true });
  }

  #discard(segments: readonly Segment[]): void {
    for (const { number, writes } of segments) {
      writes.remove();
      rmSync(this.#marksPath(number), { force: true });
      rmSync(this.#firmwarePath(number), { force: true });
    }
  }
}
