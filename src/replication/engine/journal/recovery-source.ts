/**
 * Recovery source of one side: tracks the disk blocks that the vault is missing, and feeds them to a courier while this
 * side is the sender (sender-role.ts).
 *
 * It sees the guest's writes in their order, and each before a standby applies it. Between two epochs both sides'
 * disks are identical, so both can refer to a point there; that is where a primary with a standby cuts. A guest that
 * runs alone can be cut in any turn of the event loop, once the write ring is drained.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { readFileStamps } from "../../../platform/linux/file-stamp.ts";
import { encodeRecoveryPoint, type FrameParts } from "../../core/frames.ts";
import type { RecoverySourceReport } from "../../core/assignment.ts";
import type { RecoverySpec } from "../../core/journal/recovery-spec.ts";
import type { ReadableDisk } from "./final-log.ts";
import { removeFinalPoint } from "./final-point-file.ts";
import type { DiskWriteWatcher } from "../disks/disk-write-watcher.ts";
import { removeMarks } from "./segment-feed.ts";
import type { FreezeMessage } from "../../core/journal/freeze.ts";
import type { GroupCutStep } from "../../core/journal/group-cut.ts";
import { initialSenderRole, type SenderRole, type SenderRoleEvent, stepSenderRole } from "./sender-role.ts";
import { GranuleMap } from "./granule-map.ts";
import { ChangedBlocksFile, removeChangedBlocksFiles } from "./changed-blocks-file.ts";
import { MemoryFeed, type WaitingQemu } from "./memory-feed.ts";
import { ChangedBlocks } from "./changed-blocks.ts";
import { WriteLog, type WriteLogLimits } from "./write-log.ts";
import {
  type SourceDisks,
  type UnmirroredWriteScan,
  areMarksComplete,
  continuesDisks,
  encodeDiskLayout,
  listDiskBytes,
} from "./source-disks.ts";
import { finalLogPath, writeFinalPoint } from "./final-point-writer.ts";
import { type SessionEpochs, type CourierServerOptions, CourierServer } from "./courier-server.ts";

export type RecoverySourceOptions = CourierServerOptions & {
  readonly guest: string;
  /** Returns false if the other side is absent, or too old to know the frame. */
  readonly sendToPeer: (parts: FrameParts) => boolean;
  /** Called when this side may have gained or lost the sender role. */
  readonly onSenderRoleChanged: () => void;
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
const OFFER_TIMEOUT_MS = 5_000;
/**
 * Delay before a standby notifies its courier that it is no longer the sender, as happens when a takeover begins.
 * Otherwise the courier would wake the vault and the agent and have its files removed, all while the guest needs the
 * CPU.
 */
const TAKEOVER_NOTIFY_DELAY_MS = 500;
/** Precedes the id of a point that a standby announces before the vault has confirmed it. */
const OFFERED_PREFIX = "?";

export class RecoverySource implements DiskWriteWatcher {
  readonly #options: RecoverySourceOptions;
  #spec: RecoverySpec | undefined;
  #writeLog: WriteLog | undefined;
  #disks: SourceDisks | undefined;
  #changedBlocks: ChangedBlocks | undefined;
  /** The memory of the standby's QEMU. */
  #memory: { readonly qemu: object; readonly feed: MemoryFeed } | undefined;
  #file: ChangedBlocksFile | undefined;
  /** Set while the guest may have made writes that are not marked yet; see `markUnmirroredWrites`. */
  #token: object | undefined;
  #side: SourceSide = { as: "primary", session: undefined, maySend: false };
  #senderRole: SenderRole = initialSenderRole("primary");
  #offerTimer: NodeJS.Timeout | undefined;
  #epochs: SessionEpochs | undefined;
  #hasWritten = false;
  /** A point that the other side has announced, whose epoch has not ended here yet. */
  #peerPoint: PeerPoint | undefined;
  /** The newest point that this side has announced. It is repeated after a change of link. */
  #announced: PeerPoint | undefined;
  readonly #courierServer: CourierServer;

  constructor(options: RecoverySourceOptions) {
    this.#options = options;
    this.#courierServer = new CourierServer(options, {
      isSender: () => this.#isSender,
      isStandby: () => this.#side.as === "standby",
      disks: () => this.#disks,
      changedBlocks: () => this.#changedBlocks,
      file: () => this.#file,
      writeLog: () => this.#writeLog,
      epochs: () => this.#epochs,
      hasWritten: () => this.#hasWritten,
      memoryFeed: () => this.#memoryFeed,
      resetMemoryFeed: () => {
        this.#memory?.feed.rollBack();
      },
      onOffered: this.#onOffered,
      onStored: this.#onStored,
    });
  }

  // Configuration.

  /** Applies a new spec; undefined turns recovery points off. */
  configure(spec: RecoverySpec | undefined): void {
    const before = this.#spec;
    this.#spec = spec;
    this.#configureMemory();
    if (before?.directory !== spec?.directory) {
      this.#courierServer.disconnect("the log directory has changed");
      void this.#writeLog?.close();
      const { guest, log, limits } = this.#options;
      this.#writeLog = spec && new WriteLog(join(spec.directory, guest), log, limits);
    }
    if (spec === undefined) {
      this.#courierServer.disconnect("recovery points are disabled for this VM");
      this.#courierServer.stopListening();
      this.#file?.close();
      removeChangedBlocksFiles(this.#options.runDirectory);
      removeFinalPoint(this.#options.runDirectory);
      removeMarks(this.#options.runDirectory);
      this.#file = undefined;
      this.#changedBlocks = undefined;
    } else if (before === undefined) {
      this.#courierServer.listen();
      this.#openChangedBlocks();
    }
    this.#options.onSenderRoleChanged();
  }

  /** Undefined while recovery points are disabled. */
  get report(): RecoverySourceReport | undefined {
    const feed = this.#courierServer.feed;
    return this.#spec === undefined
      ? undefined
      : {
          hasDuty: this.#isSender,
          backlogBytes: feed?.leftBytes ?? this.#file?.markedBytes ?? 0,
          isLogFull: feed?.isLogBroken ?? false,
        };
  }

  // The disks.

  /** True while the guest may have made writes that are not marked yet. */
  get hasUnmirroredWrites(): boolean {
    return this.#token !== undefined;
  }

  /**
   * Sets this side's disks. If they are the same and none has shrunk, their marks are kept. Pass `markUnmirroredWrites` if the
   * guest has already run on them.
   */
  openDisks(disks: SourceDisks, markUnmirroredWrites?: UnmirroredWriteScan): void {
    const before = this.#disks;
    this.#disks = disks;
    this.#courierServer.disconnect("the disks were reopened");
    removeFinalPoint(this.#options.runDirectory); // The next point includes it.
    if (this.#spec !== undefined) {
      // The log outlasts a reboot of the host, unlike the run directory that refers to it.
      rm(finalLogPath(this.#spec, this.#options.guest), { force: true }).catch(() => undefined);
    }
    if (this.#changedBlocks === undefined || before === undefined || !continuesDisks(before, disks)) {
      this.#openChangedBlocks();
    } else if (encodeDiskLayout(before) === encodeDiskLayout(disks)) {
      this.#file?.setOwnership(this.#changedBlocks, { writer: disks.writer, standby: disks.standby });
    } else {
      this.#growChangedBlocks(before, disks);
    }
    this.#token = undefined;
    if (markUnmirroredWrites !== undefined) {
      void this.markUnmirroredWrites(markUnmirroredWrites);
    }
    this.#options.onSenderRoleChanged();
  }

  /**
   * Records that the standby's QEMU `writer` is about to run the guest on the open disks. They are reopened once it does.
   */
  expectGuest(writer: string): void {
    this.#token = {};
    this.#courierServer.disconnect("this replica is taking over the VM");
    if (this.#changedBlocks !== undefined) {
      this.#file?.setOwnership(this.#changedBlocks, { writer });
    }
  }

  /**
   * Returns the feed for the memory of the QEMU that waits here. `qemu` identifies that QEMU for as long as it lives,
   * so that the feed is kept from one session to the next.
   */
  openMemory(qemu: object, describe: () => WaitingQemu): MemoryFeed {
    const feed = this.#memory?.qemu === qemu ? this.#memory.feed : new MemoryFeed(describe());
    this.#memory = { qemu, feed };
    this.#configureMemory();
    feed.beginSession();
    return feed;
  }

  #configureMemory(): void {
    const isEnabled = this.#spec?.memory !== undefined;
    if (this.#memory !== undefined && this.#memory.feed.isEnabled !== isEnabled) {
      this.#courierServer.disconnect("memory in recovery points was enabled or disabled");
      this.#memory.feed.isEnabled = isEnabled;
    }
  }

  /** Only a standby sends memory, so that a running guest is not slowed down. */
  get #memoryFeed(): MemoryFeed | undefined {
    const feed = this.#side.as === "standby" ? this.#memory?.feed : undefined;
    return feed?.isEnabled === true ? feed : undefined;
  }

  growDisk(disk: number, bytes: number): void {
    const before = this.#disks;
    if (before !== undefined) {
      this.#disks = { ...before, disks: before.disks.map((each, at) => (at === disk ? { ...each, bytes } : each)) };
      this.#hasWritten = true;
      this.#courierServer.disconnect("a disk has grown");
      this.#growChangedBlocks(before, this.#disks);
    }
  }

  #growChangedBlocks(before: SourceDisks, after: SourceDisks): void {
    this.#changedBlocks?.grow(listDiskBytes(before), listDiskBytes(after));
    this.#openChangedBlocks(this.#changedBlocks);
  }

  #openChangedBlocks(known?: ChangedBlocks): void {
    this.#file?.close();
    this.#file = undefined;
    this.#changedBlocks = undefined;
    if (this.#spec === undefined || this.#disks === undefined) {
      return;
    }
    const { runDirectory, log } = this.#options;
    const { disks, writer, standby } = this.#disks;
    const emptyMap = new GranuleMap(disks.map(({ bytes }) => bytes));
    const { file, found } = ChangedBlocksFile.open(
      runDirectory,
      disks.map(({ id, bytes }) => ({ id, bytes })),
      log,
    );
    this.#file = file;
    this.#changedBlocks =
      known ??
      new ChangedBlocks(emptyMap, found !== undefined && areMarksComplete(found, this.#disks) ? found : undefined);
    file.rewrite(this.#changedBlocks, { writer, standby });
  }

  /** Records whether the guest is paused with all its writes mirrored. Its QEMU may end before a failback, so that needs stamps. */
  setPaused(isPaused: boolean): void {
    if (this.#changedBlocks !== undefined && !this.hasUnmirroredWrites) {
      const { disks = [], writer = null } = this.#disks ?? {};
      this.#file?.setOwnership(
        this.#changedBlocks,
        isPaused ? { writer: null, stamps: readFileStamps(disks) } : { writer },
      );
    }
  }

  /**
   * Leaves the final point for a courier after the VM has shut down. `opened` are its disks, whose paths may be gone by now.
   * `areAllMirrored` is false if the engine may have missed its last writes.
   */
  async saveFinalPoint(opened: readonly ReadableDisk[], areAllMirrored: boolean): Promise<void> {
    const isComplete = areAllMirrored && !this.hasUnmirroredWrites;
    this.#token = {};
    this.#courierServer.disconnect("the VM has shut down");
    const source = {
      ...this.#options,
      spec: this.#spec,
      changedBlocks: this.#changedBlocks,
      disks: this.#disks?.disks,
      file: () => this.#file,
      maySend: () => this.#side.maySend,
    };
    await writeFinalPoint(source, opened, isComplete);
  }

  /** Marks the writes that the engine has missed. No points are made until that is done. */
  async markUnmirroredWrites(scan: UnmirroredWriteScan): Promise<void> {
    const token = {};
    this.#token = token;
    this.#courierServer.disconnect("the VM's writes were briefly not mirrored");
    const isKnown = await scan(({ disk, offset, bytes }) => this.#mark(disk, offset, bytes)).catch((error: unknown) => {
      this.#options.log.warn({ error }, "some of the VM's writes are unknown: its disks are compared with the vault");
      return false;
    });
    if (this.#token !== token) {
      return;
    }
    if (!isKnown && this.#changedBlocks !== undefined) {
      this.#changedBlocks.clearPoints();
      this.#file?.update(this.#changedBlocks);
    }
    this.#token = undefined;
    this.#options.onSenderRoleChanged();
  }

  // Writes.

  /** A watcher for a caller that numbers the disks differently; `indexes` maps its numbers to ours. */
  watch(indexes: readonly number[]): DiskWriteWatcher {
    return {
      writeDisk: (disk, offset, data) => this.writeDisk(indexes[disk] ?? 0, offset, data),
      zeroDisk: (disk, offset, bytes) => this.zeroDisk(indexes[disk] ?? 0, offset, bytes),
      growDisk: (disk, bytes) => this.growDisk(indexes[disk] ?? 0, bytes),
      beginEpoch: (epoch) => this.beginEpoch(epoch),
    };
  }

  writeDisk(disk: number, offset: number, data: Uint8Array): void {
    this.#mark(disk, offset, data.byteLength);
    this.#courierServer.writeDisk(disk, offset, data);
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#mark(disk, offset, bytes);
    this.#courierServer.zeroDisk(disk, offset, bytes);
  }

  #mark(disk: number, offset: number, bytes: number): void {
    this.#hasWritten = true;
    this.#file?.mark(disk, offset, bytes);
    this.#changedBlocks?.mark(disk, offset, bytes);
  }

  beginEpoch(epoch: number): void {
    this.#epochs = { first: this.#epochs?.first ?? epoch, current: epoch };
    this.#hasWritten = false;
    if (this.#courierServer.feed === undefined && this.#changedBlocks?.hasEpochs(2) === false) {
      this.#changedBlocks.begin(epoch - 1);
    }
    this.#courierServer.beginEpoch(epoch);
    this.#applyPeerPoint();
  }

  // The pair.

  setSide(side: SourceSide): void {
    const before = this.#side;
    this.#side = side;
    if (before.as !== side.as || before.session !== side.session) {
      clearTimeout(this.#offerTimer);
      this.#senderRole = initialSenderRole(side.as);
      this.#epochs = undefined;
      this.#peerPoint = undefined;
      this.#announced = undefined;
      this.#changedBlocks?.resetEpochs();
      this.#courierServer.resetEpochs();
    }
    if (before.as !== side.as || before.session !== side.session || before.maySend !== side.maySend) {
      this.#checkSenderRole();
    }
  }

  /** Receives the other side's announcement that the vault has a point at the end of an epoch. */
  onPeerPoint(point: PeerPoint): void {
    if (point.id.startsWith(OFFERED_PREFIX)) {
      this.#changedBlocks?.offerEpoch(point.epoch, point.id.slice(OFFERED_PREFIX.length));
      this.#saveChangedBlocks();
      return;
    }
    this.#peerPoint = point;
    this.#applyPeerPoint();
  }

  #saveChangedBlocks(): void {
    if (this.#changedBlocks !== undefined) {
      this.#file?.update(this.#changedBlocks);
    }
  }

  /** Repeats the last announcement after a change of link, in which it may have been lost. */
  repeatAnnouncement(): void {
    if (this.#announced !== undefined) {
      this.#announce(this.#announced);
    }
  }

  #applyPeerPoint(): void {
    const { as } = this.#side;
    const point = this.#peerPoint;
    if (point === undefined || this.#changedBlocks === undefined || (this.#epochs?.current ?? 0) <= point.epoch) {
      return; // The standby may not have reached that epoch yet, or this side makes no points.
    }
    this.#peerPoint = undefined;
    if (as === "primary") {
      this.#courierServer.disconnect("the standby sends the recovery points from now on");
    }
    if (this.#changedBlocks.commitEpoch(point.epoch, point.id)) {
      this.#file?.update(this.#changedBlocks);
      this.#stepSenderRole({ tag: "peerPointApplied" });
      if (as === "standby") {
        this.#announce(point);
      }
    }
  }

  #announce(point: PeerPoint): boolean {
    this.#announced = point;
    return this.#options.sendToPeer(encodeRecoveryPoint(point.epoch, point.id));
  }

  #stepSenderRole(event: SenderRoleEvent): void {
    this.#senderRole = stepSenderRole(this.#senderRole, event);
    clearTimeout(this.#offerTimer);
    if (this.#senderRole.tag === "offering") {
      this.#offerTimer = setTimeout(() => this.#stepSenderRole({ tag: "timedOut" }), OFFER_TIMEOUT_MS).unref();
    }
    this.#checkSenderRole();
  }

  get #isSender(): boolean {
    const isReady = this.#spec !== undefined && this.#changedBlocks !== undefined && this.#token === undefined;
    return isReady && this.#senderRole.tag === "sending" && this.#side.maySend;
  }

  #checkSenderRole(): void {
    if (!this.#isSender) {
      this.#courierServer.disconnect(
        "the other replica sends the recovery points",
        this.#side.as === "standby" ? TAKEOVER_NOTIFY_DELAY_MS : undefined,
      );
    }
    this.#options.onSenderRoleChanged();
  }

  // The courier.

  readonly #onOffered = (epoch: number, point: string): void => {
    this.#saveChangedBlocks();
    if (epoch > 0 && this.#side.as === "standby") {
      // The primary sends the next point if this side fails, or the VM shuts down, before the confirmation.
      this.#options.sendToPeer(encodeRecoveryPoint(epoch, OFFERED_PREFIX + point));
    }
  };

  readonly #onStored = (epoch: number, point: string): void => {
    this.#saveChangedBlocks();
    const isAnnounced = epoch > 0 && this.#announce({ epoch, id: point });
    this.#stepSenderRole({ tag: "stored", isAnnounced });
  };

  applyGroupStep(step: GroupCutStep): void {
    this.#courierServer.applyGroupStep(step);
  }

  /** Receives the response to a request to freeze or thaw the guest. */
  onFreezeUpdate(message: Extract<FreezeMessage, { readonly tag: "frozen" | "thawed" }>): void {
    this.#courierServer.onFreezeUpdate(message);
  }

  /** The epoch that new writes belong to; 0 if no epochs are running. */
  get epoch(): number {
    return this.#epochs?.current ?? 0;
  }

  /** Resolves when nothing is written any more. */
  async close(): Promise<void> {
    clearTimeout(this.#offerTimer);
    this.#courierServer.close();
    this.#file?.close();
    await this.#writeLog?.close();
  }
}
