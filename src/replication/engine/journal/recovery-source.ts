/**
 * This side's part in the guest's recovery points: knows what the vault lacks of the disks here, and gives it to a courier while this
 * side is the one that sends them (sender-role.ts).
 *
 * It hears of each write before the guest is told that it is done, or before a standby applies it. Between two epochs
 * of a session both sides' disks hold the same, so both can name a point there; that is where a primary with a standby
 * cuts. A guest that runs alone is cut at any instant of the event loop, because every answered write has been seen by
 * then.
 */
import { randomUUID } from "node:crypto";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { encodeRecoveryPoint, type FrameParts } from "../../core/frames.ts";
import { type FoundGuest, type RecoverySourceReport } from "../../core/assignment.ts";
import { type RecoveryOrder } from "../../core/journal/recovery-order.ts";
import { FINAL_POINT_FILE, type FinalPoint, type LoggedDisk, type ToSource } from "../../core/journal/source-port.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { areUnmodified, encodeFileStamp } from "../../../platform/linux/file-stamp.ts";
import { keepStateFile } from "../../../platform/linux/state-file.ts";
import { firstWithin } from "../../../platform/telemetry/sleep.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { type ReadableDisk, writeFinalLog } from "./final-log.ts";
import { removeFinalPoint } from "./final-point-file.ts";
import { type DiskWriteWatcher } from "../disks/disk-write-watcher.ts";
import { PieceFeed, removeMarks } from "./piece-feed.ts";
import { type FreezeRequest, type FreezeWord } from "../../core/journal/freeze.ts";
import { type GroupCutStep } from "../../core/journal/group-cut.ts";
import { beginDuty, type Duty, type DutyEvent, followDuty } from "./sender-role.ts";
import { FrozenCuts } from "./frozen-cuts.ts";
import { GroupCuts, type GroupCutsOptions } from "./group-cuts.ts";
import { GranuleMap } from "./granule-map.ts";
import { ChangedBlocksFile, type DiskUse, removeLack } from "./changed-blocks-file.ts";
import { MemoryFeed, type WaitingQemu } from "./memory-feed.ts";
import { type CourierLine, SourceListener } from "./source-listener.ts";
import { ChangedBlocks } from "./changed-blocks.ts";
import { WriteLog, type WriteLogLimits } from "./write-log.ts";

export type RecoverySourceOptions = {
  readonly guest: string;
  readonly runDirectory: string;
  readonly log: Log;
  /** The term in the quorum's record of the pair. */
  readonly term: () => number;
  /** Returns false if the other side is absent, or too old to know the frame. */
  readonly tellPeer: (parts: FrameParts) => boolean;
  /** Asks the side that runs the guest to freeze or thaw it; false if that side is absent or too old. */
  readonly askFreeze: (wish: FreezeRequest) => boolean;
  readonly group: GroupCutsOptions;
  /** Called when this side may have gained or lost the duty to send points. */
  readonly onDutyChanged: () => void;
  /** The move for which the guest stands still, so that the point of a cut is its last one. */
  readonly movedFor?: (() => string | undefined) | undefined;
  readonly limits?: WriteLogLimits | undefined;
};

export type SourceDisks = {
  readonly disks: readonly LoggedDisk[];
  /** The QEMU that writes to the disks directly; null if only engines do. */
  readonly writer: string | null;
  /** The writer before this engine started; also null if that QEMU was seen to end cleanly. */
  readonly writerBefore: string | null;
  /** On a standby, the QEMU that waits with the disks open. */
  readonly standby?: string | undefined;
  /** Resolves when all writes that this side has received are on the disks. */
  readonly settle: () => Promise<void>;
};

/** What this side is in its pair. */
export type SourceSide = {
  readonly as: "primary" | "standby";
  /** The replication session; undefined while there is none. */
  readonly session: string | undefined;
  /**
   * Whether this side knows that the guest goes on from these disks. That is false for a primary without the quorum's
   * permission, and for a standby that hears nothing from its primary.
   */
  readonly maySend: boolean;
};

export type WrittenRun = { readonly disk: number; readonly offset: number; readonly bytes: number };

/** Calls `note` for each write that the engine missed. Resolves once it sees writes again; with false if some stay unknown. */
export type LookBack = (note: (run: WrittenRun) => void) => Promise<boolean>;

type Epochs = {
  /** The first epoch of the session. */
  readonly first: number;
  /** The epoch that new writes belong to. */
  readonly now: number;
};

type PeerPoint = { readonly epoch: number; readonly id: string };

const BACKLOG_MS = 1_000;
/** How long the primary waits for the standby to take the duty over. */
const PATIENCE_MS = 5_000;
/**
 * How long a standby delays telling its courier that the duty is lost, as it is when a takeover begins. Told at once,
 * the courier would wake the vault and the agent and have its files removed here, all while the guest waits for a
 * processor.
 */
const TAKEOVER_MS = 500;
/** Limits how long a shutdown waits for its final log. The agent kills an engine that is silent for 30 s. */
const FINAL_LOG_MS = 20_000;
const FINAL_POINT_MS = FINAL_LOG_MS + 2_000;
/**
 * Precedes the id of a point that a standby announces before the vault has confirmed it. A primary of an earlier release takes it for
 * the id of another point of that epoch, which costs a comparison at worst.
 */
const OFFERED_PREFIX = "?";

/** Returns a name for a QEMU process that no later QEMU will have. */
export const nameQemu = ({ pid, startTime }: FoundGuest): string => `${pid}/${startTime}`;

export class RecoverySource implements DiskWriteWatcher {
  readonly #options: RecoverySourceOptions;
  #order: RecoveryOrder | undefined;
  #listener: SourceListener | undefined;
  #writeLog: WriteLog | undefined;
  #disks: SourceDisks | undefined;
  #lack: ChangedBlocks | undefined;
  /** The memory of the standby's QEMU. */
  #memory: { readonly qemu: object; readonly feed: MemoryFeed } | undefined;
  #file: ChangedBlocksFile | undefined;
  /** Set while the guest may have made writes that are not marked yet; see `lookBack`. */
  #unseen: object | undefined;
  #side: SourceSide = { as: "primary", session: undefined, maySend: false };
  #duty: Duty = beginDuty("primary");
  #patience: NodeJS.Timeout | undefined;
  #epochs: Epochs | undefined;
  #hasWritten = false;
  /** A point that the other side has announced, whose epoch has not ended here yet. */
  #peerPoint: PeerPoint | undefined;
  /** The newest point that this side has announced. It is repeated after a change of link. */
  #told: PeerPoint | undefined;
  #talk: { readonly line: CourierLine; readonly courier: PieceFeed } | undefined;
  /** The feeds of all connections. One that is closing can still report a kept point. */
  readonly #feeds = new Map<CourierLine, PieceFeed>();
  readonly #ticking: NodeJS.Timeout;
  readonly #frozenCuts: FrozenCuts;
  readonly #groupCuts: GroupCuts;
  /** For a cut that waits for the guest to be frozen: how long it may wait for the group then. */
  #togetherWithinMs: number | undefined;

  constructor(options: RecoverySourceOptions) {
    this.#options = options;
    this.#frozenCuts = new FrozenCuts({
      ask: options.askFreeze,
      onReady: () => {
        this.#cutWhenDue();
      },
    });
    this.#groupCuts = new GroupCuts(options.group, () => {
      this.#cutAnyway(this.#talk?.courier);
    });
    this.#ticking = setInterval(() => {
      this.#sendBacklog();
    }, BACKLOG_MS).unref();
  }

  #sendBacklog(): void {
    if (this.#talk !== undefined) {
      const { line, courier } = this.#talk;
      line.send({
        tag: "backlog",
        ...courier.backlog,
        isLogFilling: courier.isLogFilling,
        memoryBytes: this.#memoryFeed?.bytes,
      });
    }
  }

  // What is asked for.

  /** Applies a new order; undefined turns recovery points off. */
  follow(order: RecoveryOrder | undefined): void {
    const before = this.#order;
    this.#order = order;
    this.#followMemory();
    if (before?.directory !== order?.directory) {
      this.#endTalk("the logs are kept elsewhere from now on");
      void this.#writeLog?.close();
      const { guest, log, limits } = this.#options;
      this.#writeLog = order && new WriteLog(join(order.directory, guest), log, limits);
    }
    if (order === undefined) {
      this.#endTalk("nobody makes recovery points of this guest any more");
      this.#listener?.close();
      this.#listener = undefined;
      this.#file?.close();
      removeLack(this.#options.runDirectory);
      removeFinalPoint(this.#options.runDirectory);
      removeMarks(this.#options.runDirectory);
      this.#file = undefined;
      this.#lack = undefined;
    } else if (before === undefined) {
      const { runDirectory, log } = this.#options;
      removeMarks(runDirectory);
      this.#listener = new SourceListener({
        runDirectory,
        log,
        onMessage: (line, message) => {
          this.#take(line, message);
        },
        onClosed: (line) => {
          this.#whenClosed(line);
        },
      });
      this.#openLack();
    }
    this.#options.onDutyChanged();
  }

  /** Undefined where no points are made. */
  get report(): RecoverySourceReport | undefined {
    const courier = this.#talk?.courier;
    return this.#order === undefined
      ? undefined
      : {
          hasDuty: this.#hasDuty,
          backlogBytes: courier?.leftBytes ?? this.#file?.markedBytes ?? 0,
          isLogFull: courier?.isLogBroken ?? false,
        };
  }

  // The disks.

  /** Whether the guest may have made writes that are not marked yet. */
  get isBlind(): boolean {
    return this.#unseen !== undefined;
  }

  /**
   * Sets this side's disks. If they have the same ids and sizes as before, their marks are kept. Pass `lookBack` if the
   * guest has already run on them.
   */
  openDisks(disks: SourceDisks, lookBack?: LookBack): void {
    const before = this.#disks;
    this.#disks = disks;
    this.#endTalk("the disks were opened anew");
    removeFinalPoint(this.#options.runDirectory); // The next point includes it.
    if (this.#order !== undefined) {
      // The log outlasts a reboot of the host, unlike the run directory that refers to it.
      rm(this.#finalLogPath(this.#order), { force: true }).catch(() => undefined);
    }
    if (this.#lack !== undefined && before !== undefined && layoutOf(before) === layoutOf(disks)) {
      this.#file?.setUse(this.#lack, { writer: disks.writer, standby: disks.standby });
    } else {
      this.#openLack();
    }
    this.#unseen = undefined;
    if (lookBack !== undefined) {
      void this.lookBack(lookBack);
    }
    this.#options.onDutyChanged();
  }

  /** A standby's guest is about to run on the disks that are open, in this QEMU. They are opened anew once it does. */
  expectGuest(writer: string): void {
    this.#unseen = {};
    this.#endTalk("the guest goes on here");
    if (this.#lack !== undefined) {
      this.#file?.setUse(this.#lack, { writer });
    }
  }

  /**
   * Returns the feed for the memory of the QEMU that waits here. `qemu` identifies that QEMU for as long as it lives,
   * so that the feed is kept from one session to the next.
   */
  openMemory(qemu: object, describe: () => WaitingQemu): MemoryFeed {
    const feed = this.#memory?.qemu === qemu ? this.#memory.feed : new MemoryFeed(describe());
    this.#memory = { qemu, feed };
    this.#followMemory();
    feed.beginSession();
    return feed;
  }

  #followMemory(): void {
    const isWanted = this.#order?.memory !== undefined;
    if (this.#memory !== undefined && this.#memory.feed.isWanted !== isWanted) {
      this.#endTalk("the guest's memory is wanted from now on, or is not any more");
      this.#memory.feed.isWanted = isWanted;
    }
  }

  /** Only a standby sends memory, so that a running guest is not slowed down. */
  get #memoryFeed(): MemoryFeed | undefined {
    const feed = this.#side.as === "standby" ? this.#memory?.feed : undefined;
    return feed?.isWanted === true ? feed : undefined;
  }

  #openLack(): void {
    this.#file?.close();
    this.#file = undefined;
    this.#lack = undefined;
    if (this.#order === undefined || this.#disks === undefined) {
      return;
    }
    const { runDirectory, log } = this.#options;
    const { disks, writer, standby } = this.#disks;
    const nothing = new GranuleMap(disks.map(({ bytes }) => bytes));
    const { file, found } = ChangedBlocksFile.open(
      runDirectory,
      disks.map(({ id, bytes }) => ({ id, bytes })),
      log,
    );
    this.#file = file;
    this.#lack = new ChangedBlocks(
      nothing,
      found !== undefined && areMarksComplete(found, this.#disks) ? found : undefined,
    );
    file.begin(this.#lack, { writer, standby });
  }

  /**
   * Notes that the guest is not running, and that all its writes were seen: only engines write to its disks
   * until it is started again. `isStill` is false when it goes on.
   */
  noteStill(isStill: boolean): void {
    if (this.#lack !== undefined && !this.isBlind) {
      this.#file?.setUse(this.#lack, { writer: isStill ? null : (this.#disks?.writer ?? null) });
    }
  }

  /**
   * Leaves the final point for a courier after the VM has shut down. `opened` are its disks, whose paths may be gone by now.
   * `areAllSeen` is false if the engine may have missed its last writes.
   */
  async saveFinalPoint(opened: readonly ReadableDisk[], areAllSeen: boolean): Promise<void> {
    const isComplete = areAllSeen && !this.isBlind;
    this.#unseen = {};
    this.#endTalk("the VM has shut down");
    await firstWithin(FINAL_POINT_MS, [this.#saveFinalPoint(opened, isComplete)]).catch((error: unknown) => {
      this.#options.log.error({ error }, "cannot save the final recovery point");
    });
  }

  #finalLogPath({ directory }: RecoveryOrder): string {
    return join(directory, `${this.#options.guest}.final.log`);
  }

  async #saveFinalPoint(opened: readonly ReadableDisk[], isComplete: boolean): Promise<void> {
    const [order, lack, disks] = [this.#order, this.#lack, this.#disks?.disks];
    if (order === undefined || lack === undefined || disks === undefined) {
      return;
    }
    const { runDirectory, term, log } = this.#options;
    const [id, atMs, points, marks] = [randomUUID(), Date.now(), lack.points, lack.sum()];
    const stats = await Promise.all(opened.map(({ file }) => file.stat({ bigint: true })));
    const stamps = Object.fromEntries(stats.map((each, index) => [disks[index]?.id ?? "", encodeFileStamp(each)]));
    if (isComplete) {
      lack.offer(lack.now, id);
      this.#file?.setUse(lack, { writer: null, stamps, isShutDown: true });
    }
    if (!this.#side.maySend) {
      return; // The other side may have taken over.
    }
    const path = this.#finalLogPath(order);
    const saved =
      isComplete && points.length > 0
        ? await writeFinalLog(path, opened, marks, AbortSignal.timeout(FINAL_LOG_MS)).catch((error: unknown) => {
            log.warn({ error }, "cannot save the last writes; the final recovery point has to be read from the disks");
            return null;
          })
        : null;
    const point: FinalPoint = {
      version: 1,
      uid: order.guest.uid,
      id,
      atMs,
      term: term(),
      disks,
      stamps,
      log: saved,
      points,
    };
    keepStateFile(join(runDirectory, FINAL_POINT_FILE), point, log);
  }

  /** Marks the writes that the engine has missed. No points are made until that is done. */
  async lookBack(look: LookBack): Promise<void> {
    const unseen = {};
    this.#unseen = unseen;
    this.#endTalk("the guest's writes were not seen for a moment");
    const isKnown = await look(({ disk, offset, bytes }) => {
      this.#note(disk, offset, bytes);
    }).catch((error: unknown) => {
      this.#options.log.warn({ error }, "nobody knows all that the guest wrote: its disks are compared with the vault");
      return false;
    });
    if (this.#unseen !== unseen) {
      return;
    }
    if (!isKnown && this.#lack !== undefined) {
      this.#lack.forgetPoints();
      this.#file?.follow(this.#lack);
    }
    this.#unseen = undefined;
    this.#options.onDutyChanged();
  }

  // What is written.

  /** A watcher for a caller that numbers the disks differently; `places` maps its numbers to ours. */
  watch(places: readonly number[]): DiskWriteWatcher {
    return {
      writeDisk: (disk, offset, data) => {
        this.writeDisk(places[disk] ?? 0, offset, data);
      },
      zeroDisk: (disk, offset, bytes) => {
        this.zeroDisk(places[disk] ?? 0, offset, bytes);
      },
      beginEpoch: (epoch) => {
        this.beginEpoch(epoch);
      },
    };
  }

  writeDisk(disk: number, offset: number, data: Uint8Array): void {
    this.#note(disk, offset, data.byteLength);
    const wasFilling = this.#talk?.courier.isLogFilling;
    this.#talk?.courier.writeDisk(this.#epochs?.now ?? 0, disk, offset, data);
    if (this.#talk?.courier.isLogFilling !== wasFilling) {
      this.#sendBacklog();
    }
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#note(disk, offset, bytes);
    this.#talk?.courier.zeroDisk(this.#epochs?.now ?? 0, disk, offset, bytes);
  }

  #note(disk: number, offset: number, bytes: number): void {
    this.#hasWritten = true;
    this.#file?.note(disk, offset, bytes);
    this.#lack?.note(disk, offset, bytes);
  }

  beginEpoch(epoch: number): void {
    this.#epochs = { first: this.#epochs?.first ?? epoch, now: epoch };
    this.#hasWritten = false;
    if (this.#talk === undefined && this.#lack?.hasEpochs(2) === false) {
      this.#lack.begin(epoch - 1);
    }
    if (this.#talk?.courier.isCutWanted === true) {
      this.#cut(this.#talk.courier);
    } else if (this.#frozenCuts.isDue(epoch - 1) && !this.#groupCuts.isAwaited) {
      this.#cutWithGroup();
    }
    this.#learn();
  }

  // The pair.

  setSide(side: SourceSide): void {
    const before = this.#side;
    this.#side = side;
    if (before.as !== side.as || before.session !== side.session) {
      clearTimeout(this.#patience);
      this.#duty = beginDuty(side.as);
      this.#epochs = undefined;
      this.#peerPoint = undefined;
      this.#told = undefined;
      this.#lack?.forgetEpochs();
      for (const feed of this.#feeds.values()) {
        feed.forgetEpochs();
      }
      this.#giveUpWaiting("the guest has changed sides, or its standby has");
      if (this.#talk?.courier.isCutWanted === true) {
        this.#cut(this.#talk.courier);
      }
    }
    if (before.as !== side.as || before.session !== side.session || before.maySend !== side.maySend) {
      this.#whenDutyMayHaveChanged();
    }
  }

  /** The other side says that the vault has a point of the end of an epoch. */
  hear(point: PeerPoint): void {
    if (point.id.startsWith(OFFERED_PREFIX)) {
      this.#lack?.offerEpoch(point.epoch, point.id.slice(OFFERED_PREFIX.length));
      this.#saveLack();
      return;
    }
    this.#peerPoint = point;
    this.#learn();
  }

  #saveLack(): void {
    if (this.#lack !== undefined) {
      this.#file?.follow(this.#lack);
    }
  }

  /** Repeats the last announcement after a change of link, in which it may have been lost. */
  tellAgain(): void {
    if (this.#told !== undefined) {
      this.#tell(this.#told);
    }
  }

  #learn(): void {
    const { as } = this.#side;
    const point = this.#peerPoint;
    if (point === undefined || this.#lack === undefined || (this.#epochs?.now ?? 0) <= point.epoch) {
      return; // The standby may not have reached that epoch yet, or this side makes no points.
    }
    this.#peerPoint = undefined;
    if (as === "primary") {
      this.#endTalk("the standby sends the recovery points from now on");
    }
    if (this.#lack.keepEpoch(point.epoch, point.id)) {
      this.#file?.follow(this.#lack);
      this.#followDuty({ tag: "learnt" });
      if (as === "standby") {
        this.#tell(point);
      }
    }
  }

  #tell(point: PeerPoint): boolean {
    this.#told = point;
    return this.#options.tellPeer(encodeRecoveryPoint(point.epoch, point.id));
  }

  #followDuty(event: DutyEvent): void {
    this.#duty = followDuty(this.#duty, event);
    clearTimeout(this.#patience);
    if (this.#duty.tag === "offers") {
      this.#patience = setTimeout(() => {
        this.#followDuty({ tag: "patienceEnded" });
      }, PATIENCE_MS).unref();
    }
    this.#whenDutyMayHaveChanged();
  }

  get #hasDuty(): boolean {
    const isReady = this.#order !== undefined && this.#lack !== undefined && this.#unseen === undefined;
    return isReady && this.#duty.tag === "sends" && this.#side.maySend;
  }

  #whenDutyMayHaveChanged(): void {
    if (!this.#hasDuty) {
      this.#endTalk("the other side sends the recovery points", this.#side.as === "standby" ? TAKEOVER_MS : undefined);
    }
    this.#options.onDutyChanged();
  }

  // The courier.

  #take(line: CourierLine, message: ToSource): void {
    if (message.tag === "begin") {
      this.#begin(line, message.newestPoint);
      return;
    }
    const courier = this.#feeds.get(line);
    if (courier === undefined) {
      line.end("begin comes first");
    } else if (message.tag === "kept") {
      this.#keep(line, courier, message);
    } else if (message.tag === "offered") {
      this.#offer(courier, message);
    } else if (this.#talk?.line === line) {
      this.#serve(line, courier, message); // Any other courier has already been told that its connection ends.
    }
  }

  #serve(
    line: CourierLine,
    courier: PieceFeed,
    message: Exclude<ToSource, { tag: "begin" | "kept" | "offered" }>,
  ): void {
    if (message.tag === "logSent") {
      courier.removeLog(message.piece);
    } else if (message.tag === "differing") {
      this.#findMismatched(line, courier, message);
    } else if (message.tag === "memoryRead") {
      void this.#memoryFeed?.endReading().then((log) => {
        line.send({ tag: "memoryLog", log });
      });
    } else if (message.tag === "memoryKept") {
      this.#memoryFeed?.keep(message.point);
    } else {
      courier.memorySince = message.memorySince;
      this.#togetherWithinMs = message.togetherWithinMs;
      if (message.frozenWithinMs === undefined) {
        this.#cutWithGroup();
      } else {
        this.#frozenCuts.want(message.frozenWithinMs);
      }
    }
  }

  #offer(courier: PieceFeed, { piece, point }: Extract<ToSource, { tag: "offered" }>): void {
    const epoch = courier.offer(piece, point);
    this.#saveLack();
    if (epoch > 0 && this.#side.as === "standby") {
      // The primary sends the next point if this side fails, or the VM shuts down, before the confirmation.
      this.#options.tellPeer(encodeRecoveryPoint(epoch, OFFERED_PREFIX + point));
    }
  }

  #findMismatched(
    line: CourierLine,
    courier: PieceFeed,
    { disk, granules, repair }: Extract<ToSource, { tag: "differing" }>,
  ): void {
    const written = this.#lack?.sum();
    const mismatched = granules.filter((granule) => written?.has(disk, granule) === false);
    for (const granule of granules) {
      if (!mismatched.includes(granule)) {
        courier.requestCopy(disk, granule, "later");
      } else if (repair) {
        this.#file?.note(disk, granule * GRANULE_BYTES, 1);
        this.#lack?.note(disk, granule * GRANULE_BYTES, 1);
        courier.requestCopy(disk, granule, "now");
      }
    }
    // The courier reads these granules again, and must not mistake a pending write for a mismatch.
    this.#disks?.settle().then(
      () => {
        line.send({ tag: "mismatched", granules: mismatched });
      },
      () => {
        line.end("a disk has failed");
      },
    );
  }

  followGroup(step: GroupCutStep): void {
    this.#groupCuts.follow(step);
  }

  /** Takes the answer to a request to freeze or thaw the guest. */
  hearFreeze(word: Extract<FreezeWord, { readonly tag: "frozen" | "thawed" }>): void {
    this.#frozenCuts.hear(word);
  }

  /** The epoch that writes belong to now; 0 without any. */
  get epoch(): number {
    return this.#epochs?.now ?? 0;
  }

  #begin(line: CourierLine, newestPoint: string | null): void {
    this.#endTalk("another courier has come");
    const { runDirectory, term } = this.#options;
    if (!this.#hasDuty || this.#lack === undefined || this.#disks === undefined || this.#writeLog === undefined) {
      line.end("this side does not send the recovery points now");
      return;
    }
    if (newestPoint !== null) {
      this.#lack.confirm(newestPoint);
      this.#saveLack();
    }
    const { disks, settle } = this.#disks;
    const { send, end } = line;
    const shared = { disks, settle, lack: this.#lack, log: this.#writeLog, runDirectory };
    this.#memory?.feed.forget(); // The previous courier is about to leave, and may not have sent what it was given.
    const courier = new PieceFeed({ ...shared, term: term(), send, end }, newestPoint, this.#afterEpoch);
    this.#talk = { line, courier };
    this.#feeds.set(line, courier);
  }

  /** The `afterEpoch` for a stretch that begins now. */
  get #afterEpoch(): number {
    return this.#epochs === undefined ? Infinity : this.#epochs.now - (this.#hasWritten ? 0 : 1);
  }

  /** Cuts at the next instant at which the disks are consistent with one another. */
  #cutAnyway(courier: PieceFeed | undefined): void {
    if (this.#epochs === undefined || !this.#hasWritten) {
      this.#cut(courier);
    } else if (courier !== undefined) {
      courier.isCutWanted = true;
    }
  }

  /** Called when the guest is frozen, or the freeze has failed. */
  #cutWhenDue(): void {
    const ended = this.#epochs === undefined ? Infinity : this.#epochs.now - 1;
    if (!this.#frozenCuts.isAwaited || this.#frozenCuts.isDue(ended)) {
      this.#cutWithGroup();
    }
  }

  /** Only a standby takes part in a group's cut: by holding acknowledgements it holds the guest's output. */
  #cutWithGroup(): void {
    const patienceMs = this.#togetherWithinMs;
    this.#togetherWithinMs = undefined;
    if (patienceMs !== undefined && this.#side.as === "standby") {
      this.#groupCuts.want(patienceMs);
      return;
    }
    if (patienceMs !== undefined) {
      this.#groupCuts.decline("the guest has no standby in sync");
    }
    this.#cutAnyway(this.#talk?.courier);
  }

  #cut(courier: PieceFeed | undefined): void {
    const { first, now } = this.#epochs ?? { first: 1, now: 0 };
    const epoch = now > first ? now - 1 : 0;
    const freeze = this.#frozenCuts.noteCut();
    const { atMs, together } = this.#groupCuts.noteCut();
    const lastOf = this.#options.movedFor?.();
    const memory = courier && this.#beginMemory(courier, epoch);
    courier?.cut({ atMs, epoch, afterEpoch: this.#afterEpoch, freeze, together, lastOf, memory });
  }

  #beginMemory(courier: PieceFeed, epoch: number): ReturnType<MemoryFeed["begin"]> | undefined {
    const { memorySince: since, marksDirectory: directory } = courier;
    const log = this.#writeLog;
    courier.memorySince = undefined;
    return since === undefined || log === undefined
      ? undefined
      : this.#memoryFeed?.begin({ epoch, since, log, directory });
  }

  #keep(line: CourierLine, courier: PieceFeed, { piece, point }: Extract<ToSource, { tag: "kept" }>): void {
    const epoch = courier.keep(piece, point);
    if (epoch === undefined || this.#lack === undefined) {
      line.end(`the vault cannot have a whole point of the end of piece ${piece}`);
      return;
    }
    this.#file?.follow(this.#lack);
    const isTold = epoch > 0 && this.#tell({ epoch, id: point });
    this.#followDuty({ tag: "kept", isTold });
  }

  #whenClosed(line: CourierLine): void {
    this.#feeds.get(line)?.close();
    this.#feeds.delete(line);
    if (this.#talk?.line === line) {
      this.#talk = undefined;
      this.#giveUpWaiting("the courier has ended");
    }
    if (this.#talk === undefined) {
      this.#memory?.feed.forget();
    }
  }

  /** Stops waiting for a freeze and for the group. */
  #giveUpWaiting(why: string): void {
    this.#togetherWithinMs = undefined;
    this.#frozenCuts.giveUp(why);
    this.#groupCuts.giveUp(why);
  }

  #endTalk(why: string, afterMs?: number): void {
    const { line } = this.#talk ?? {};
    this.#talk = undefined;
    this.#giveUpWaiting(why);
    line?.end(why, afterMs);
  }

  /** Resolves when nothing is written any more. */
  async close(): Promise<void> {
    clearInterval(this.#ticking);
    clearTimeout(this.#patience);
    this.#endTalk("the engine ends");
    [...this.#feeds.keys()].forEach((line) => {
      this.#whenClosed(line);
    });
    this.#listener?.close();
    this.#file?.close();
    await this.#writeLog?.close();
  }
}

/** Whether the marks of an earlier engine cover all changes. While no QEMU has the disks, a restore or fsck may modify them. */
function areMarksComplete(found: DiskUse, { disks, writer, writerBefore, standby }: SourceDisks): boolean {
  if (found.writer !== null || writerBefore !== null) {
    return found.writer === writerBefore;
  }
  // An earlier release did not record the standby's QEMU, which keeps running during an upgrade.
  const isSameQemu =
    found.standby === undefined ? writer === null : found.standby !== null && found.standby === (standby ?? writer);
  return isSameQemu || areUnmodified(disks, found.stamps);
}

const layoutOf = ({ disks }: SourceDisks): string => JSON.stringify(disks.map(({ id, bytes }) => [id, bytes]));
