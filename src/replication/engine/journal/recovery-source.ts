/**
 * Recovery source of one side: tracks the disk blocks that the vault is missing, and feeds them to a courier while this
 * side is the sender (sender-role.ts).
 *
 * It sees each write before it completes for the guest, or before a standby applies it. Between two epochs both sides'
 * disks are identical, so both can refer to a point there; that is where a primary with a standby cuts. A guest that
 * runs alone can be cut in any turn of the event loop, because every completed write has been seen by then.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { encodeRecoveryPoint, type FrameParts } from "../../core/frames.ts";
import { type RecoverySourceReport } from "../../core/assignment.ts";
import { type RecoveryOrder } from "../../core/journal/recovery-order.ts";
import { type ReadableDisk } from "./final-log.ts";
import { removeFinalPoint } from "./final-point-file.ts";
import { type DiskWriteWatcher } from "../disks/disk-write-watcher.ts";
import { removeMarks } from "./piece-feed.ts";
import { type FreezeWord } from "../../core/journal/freeze.ts";
import { type GroupCutStep } from "../../core/journal/group-cut.ts";
import { beginDuty, type Duty, type DutyEvent, followDuty } from "./sender-role.ts";
import { GranuleMap } from "./granule-map.ts";
import { ChangedBlocksFile, removeLack } from "./changed-blocks-file.ts";
import { MemoryFeed, type WaitingQemu } from "./memory-feed.ts";
import { ChangedBlocks } from "./changed-blocks.ts";
import { WriteLog, type WriteLogLimits } from "./write-log.ts";
import { type SourceDisks, type LookBack, areMarksComplete, encodeDiskLayout } from "./source-disks.ts";
import { finalLogPath, writeFinalPoint } from "./final-point-writer.ts";
import { type SessionEpochs, type CourierServerOptions, CourierServer } from "./courier-server.ts";

export type RecoverySourceOptions = CourierServerOptions & {
  readonly guest: string;
  /** Returns false if the other side is absent, or too old to know the frame. */
  readonly tellPeer: (parts: FrameParts) => boolean;
  /** Called when this side may have gained or lost the sender role. */
  readonly onDutyChanged: () => void;
  readonly limits?: WriteLogLimits | undefined;
};

/** This side's role and session. */
export type SourceSide = {
  readonly as: "primary" | "standby";
  /** The replication session; undefined while there is none. */
  readonly session: string | undefined;
  /**
   * True if the guest is certain to continue from these disks. False for a primary without the quorum's permission, and
   * for a standby that has lost contact with its primary.
   */
  readonly maySend: boolean;
};

type PeerPoint = { readonly epoch: number; readonly id: string };

/** Time for which the primary waits for the standby to accept the sender role. */
const PATIENCE_MS = 5_000;
/**
 * Delay before a standby notifies its courier that it is no longer the sender, as happens when a takeover begins.
 * Otherwise the courier would wake the vault and the agent and have its files removed, all while the guest needs the
 * CPU.
 */
const TAKEOVER_MS = 500;
/**
 * Precedes the id of a point that a standby announces before the vault has confirmed it. A primary of an earlier release takes it for
 * the id of another point of that epoch, which costs a comparison at worst.
 */
const OFFERED_PREFIX = "?";

export class RecoverySource implements DiskWriteWatcher {
  readonly #options: RecoverySourceOptions;
  #order: RecoveryOrder | undefined;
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
  #epochs: SessionEpochs | undefined;
  #hasWritten = false;
  /** A point that the other side has announced, whose epoch has not ended here yet. */
  #peerPoint: PeerPoint | undefined;
  /** The newest point that this side has announced. It is repeated after a change of link. */
  #told: PeerPoint | undefined;
  readonly #couriers: CourierServer;

  constructor(options: RecoverySourceOptions) {
    this.#options = options;
    this.#couriers = new CourierServer(options, {
      isSender: () => this.#hasDuty,
      isStandby: () => this.#side.as === "standby",
      disks: () => this.#disks,
      changedBlocks: () => this.#lack,
      file: () => this.#file,
      writeLog: () => this.#writeLog,
      epochs: () => this.#epochs,
      hasWritten: () => this.#hasWritten,
      memoryFeed: () => this.#memoryFeed,
      resetMemoryFeed: () => {
        this.#memory?.feed.forget();
      },
      onOffered: this.#whenOffered,
      onStored: this.#whenStored,
    });
  }

  // Configuration.

  /** Applies a new order; undefined turns recovery points off. */
  follow(order: RecoveryOrder | undefined): void {
    const before = this.#order;
    this.#order = order;
    this.#followMemory();
    if (before?.directory !== order?.directory) {
      this.#couriers.disconnect("the log directory has changed");
      void this.#writeLog?.close();
      const { guest, log, limits } = this.#options;
      this.#writeLog = order && new WriteLog(join(order.directory, guest), log, limits);
    }
    if (order === undefined) {
      this.#couriers.disconnect("recovery points are disabled for this VM");
      this.#couriers.stopListening();
      this.#file?.close();
      removeLack(this.#options.runDirectory);
      removeFinalPoint(this.#options.runDirectory);
      removeMarks(this.#options.runDirectory);
      this.#file = undefined;
      this.#lack = undefined;
    } else if (before === undefined) {
      this.#couriers.listen();
      this.#openLack();
    }
    this.#options.onDutyChanged();
  }

  /** Undefined while recovery points are disabled. */
  get report(): RecoverySourceReport | undefined {
    const courier = this.#couriers.feed;
    return this.#order === undefined
      ? undefined
      : {
          hasDuty: this.#hasDuty,
          backlogBytes: courier?.leftBytes ?? this.#file?.markedBytes ?? 0,
          isLogFull: courier?.isLogBroken ?? false,
        };
  }

  // The disks.

  /** True while the guest may have made writes that are not marked yet. */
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
    this.#couriers.disconnect("the disks were reopened");
    removeFinalPoint(this.#options.runDirectory); // The next point includes it.
    if (this.#order !== undefined) {
      // The log outlasts a reboot of the host, unlike the run directory that refers to it.
      rm(finalLogPath(this.#order, this.#options.guest), { force: true }).catch(() => undefined);
    }
    if (this.#lack !== undefined && before !== undefined && encodeDiskLayout(before) === encodeDiskLayout(disks)) {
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

  /** A standby's guest is about to run on the disks that are open, in this QEMU. They are reopened once it does. */
  expectGuest(writer: string): void {
    this.#unseen = {};
    this.#couriers.disconnect("this replica is taking over the VM");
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
      this.#couriers.disconnect("memory in recovery points was enabled or disabled");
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

  /** Records whether the guest is paused with all its writes seen. Until it resumes, only engines write to its disks. */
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
    this.#couriers.disconnect("the VM has shut down");
    const source = {
      ...this.#options,
      order: this.#order,
      changedBlocks: this.#lack,
      disks: this.#disks?.disks,
      file: () => this.#file,
      maySend: () => this.#side.maySend,
    };
    await writeFinalPoint(source, opened, isComplete);
  }

  /** Marks the writes that the engine has missed. No points are made until that is done. */
  async lookBack(look: LookBack): Promise<void> {
    const unseen = {};
    this.#unseen = unseen;
    this.#couriers.disconnect("the VM's writes were briefly not mirrored");
    const isKnown = await look(({ disk, offset, bytes }) => {
      this.#note(disk, offset, bytes);
    }).catch((error: unknown) => {
      this.#options.log.warn({ error }, "some of the VM's writes are unknown: its disks are compared with the vault");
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

  // Writes.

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
    this.#couriers.writeDisk(disk, offset, data);
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#note(disk, offset, bytes);
    this.#couriers.zeroDisk(disk, offset, bytes);
  }

  #note(disk: number, offset: number, bytes: number): void {
    this.#hasWritten = true;
    this.#file?.note(disk, offset, bytes);
    this.#lack?.note(disk, offset, bytes);
  }

  beginEpoch(epoch: number): void {
    this.#epochs = { first: this.#epochs?.first ?? epoch, now: epoch };
    this.#hasWritten = false;
    if (this.#couriers.feed === undefined && this.#lack?.hasEpochs(2) === false) {
      this.#lack.begin(epoch - 1);
    }
    this.#couriers.beginEpoch(epoch);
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
      this.#couriers.resetEpochs();
    }
    if (before.as !== side.as || before.session !== side.session || before.maySend !== side.maySend) {
      this.#whenDutyMayHaveChanged();
    }
  }

  /** Receives the other side's announcement that the vault has a point at the end of an epoch. */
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
      this.#couriers.disconnect("the standby sends the recovery points from now on");
    }
    if (this.#lack.keepEpoch(point.epoch, point.id)) {
      this.#file?.follow(this.#lack);
      this.#followDuty({ tag: "peerPointApplied" });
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
    if (this.#duty.tag === "offering") {
      this.#patience = setTimeout(() => {
        this.#followDuty({ tag: "timedOut" });
      }, PATIENCE_MS).unref();
    }
    this.#whenDutyMayHaveChanged();
  }

  get #hasDuty(): boolean {
    const isReady = this.#order !== undefined && this.#lack !== undefined && this.#unseen === undefined;
    return isReady && this.#duty.tag === "sending" && this.#side.maySend;
  }

  #whenDutyMayHaveChanged(): void {
    if (!this.#hasDuty) {
      this.#couriers.disconnect(
        "the other replica sends the recovery points",
        this.#side.as === "standby" ? TAKEOVER_MS : undefined,
      );
    }
    this.#options.onDutyChanged();
  }

  // The courier.

  readonly #whenOffered = (epoch: number, point: string): void => {
    this.#saveLack();
    if (epoch > 0 && this.#side.as === "standby") {
      // The primary sends the next point if this side fails, or the VM shuts down, before the confirmation.
      this.#options.tellPeer(encodeRecoveryPoint(epoch, OFFERED_PREFIX + point));
    }
  };

  readonly #whenStored = (epoch: number, point: string): void => {
    this.#saveLack();
    const isTold = epoch > 0 && this.#tell({ epoch, id: point });
    this.#followDuty({ tag: "stored", isTold });
  };

  followGroup(step: GroupCutStep): void {
    this.#couriers.followGroup(step);
  }

  /** Receives the response to a request to freeze or thaw the guest. */
  hearFreeze(word: Extract<FreezeWord, { readonly tag: "frozen" | "thawed" }>): void {
    this.#couriers.hearFreeze(word);
  }

  /** The epoch that writes belong to now; 0 without any. */
  get epoch(): number {
    return this.#epochs?.now ?? 0;
  }

  /** Resolves when nothing is written any more. */
  async close(): Promise<void> {
    clearTimeout(this.#patience);
    this.#couriers.close();
    this.#file?.close();
    await this.#writeLog?.close();
  }
}
