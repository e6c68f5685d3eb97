/** Courier server of a recovery source: accepts couriers, feeds disk writes to the current one, and cuts points at its request. */
import type { ToSource } from "../../core/journal/source-port.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { SegmentFeed, removeMarks } from "./segment-feed.ts";
import type { FreezeRequest, FreezeMessage } from "../../core/journal/freeze.ts";
import type { GroupCutStep } from "../../core/journal/group-cut.ts";
import { FreezeCoordinator } from "./freeze-coordinator.ts";
import { GroupCuts, type GroupCutsOptions } from "./group-cuts.ts";
import type { ChangedBlocksFile } from "./changed-blocks-file.ts";
import type { MemoryFeed } from "./memory-feed.ts";
import { type CourierConnection, SourceListener } from "./source-listener.ts";
import type { ChangedBlocks } from "./changed-blocks.ts";
import type { WriteLog } from "./write-log.ts";
import type { SourceDisks } from "./source-disks.ts";
import type { FirmwareReader } from "./firmware-disk.ts";

export type SessionEpochs = {
  /** The first epoch of the session. */
  readonly first: number;
  /** The epoch that new writes belong to. */
  readonly current: number;
};

export type CourierServerOptions = {
  readonly runDirectory: string;
  readonly log: Log;
  /** The term in the quorum's record of the pair. */
  readonly term: () => number;
  /** Sends a freeze or thaw request to the side that runs the guest; false if that side is absent or too old. */
  readonly requestFreeze: (request: FreezeRequest) => boolean;
  readonly group: GroupCutsOptions;
  readonly readFirmware?: FirmwareReader | undefined;
  /** The planned move for which the guest is paused, if any. The next point is then the final one. */
  readonly plannedMove?: (() => string | undefined) | undefined;
};

/** Access to the recovery source, whose state can change between any two messages of a courier. */
type Source = {
  readonly isSender: () => boolean;
  readonly isStandby: () => boolean;
  readonly disks: () => SourceDisks | undefined;
  readonly changedBlocks: () => ChangedBlocks | undefined;
  readonly file: () => ChangedBlocksFile | undefined;
  readonly writeLog: () => WriteLog | undefined;
  readonly epochs: () => SessionEpochs | undefined;
  /** True if the current epoch has any write. */
  readonly hasWritten: () => boolean;
  readonly memoryFeed: () => MemoryFeed | undefined;
  readonly resetMemoryFeed: () => void;
  /** The courier has offered the vault a point. `epoch` is 0 if the point is not at the end of an epoch. */
  readonly onOffered: (epoch: number, point: string) => void;
  /** The vault has stored the point. */
  readonly onStored: (epoch: number, point: string) => void;
};

const BACKLOG_REPORT_MS = 1_000;

export class CourierServer {
  readonly #options: CourierServerOptions;
  readonly #source: Source;
  #listener: SourceListener | undefined;
  #current: { readonly connection: CourierConnection; readonly feed: SegmentFeed } | undefined;
  /** The feeds of all connections. One that is closing can still report a stored point. */
  readonly #feeds = new Map<CourierConnection, SegmentFeed>();
  readonly #backlogTimer: NodeJS.Timeout;
  readonly #freezeCoordinator: FreezeCoordinator;
  readonly #groupCuts: GroupCuts;
  /** Timeout for the group, which starts once the guest is frozen. */
  #groupTimeoutMs: number | undefined;

  constructor(options: CourierServerOptions, source: Source) {
    this.#options = options;
    this.#source = source;
    this.#freezeCoordinator = new FreezeCoordinator({
      requestFreeze: options.requestFreeze,
      onReady: () => this.#cutWhenDue(),
    });
    this.#groupCuts = new GroupCuts(options.group, () => this.#cutWhenConsistent(this.#current?.feed));
    this.#backlogTimer = setInterval(() => this.#sendBacklog(), BACKLOG_REPORT_MS).unref();
  }

  /** The feed of the current courier. */
  get feed(): SegmentFeed | undefined {
    return this.#current?.feed;
  }

  listen(): void {
    const { runDirectory, log } = this.#options;
    removeMarks(runDirectory);
    this.#listener = new SourceListener({
      runDirectory,
      log,
      onMessage: (connection, message) => this.#onMessage(connection, message),
      onClosed: (connection) => this.#onClosed(connection),
    });
  }

  stopListening(): void {
    this.#listener?.close();
    this.#listener = undefined;
  }

  #sendBacklog(): void {
    if (this.#current !== undefined) {
      const { connection, feed } = this.#current;
      connection.send({
        tag: "backlog",
        ...feed.backlog,
        isLogFilling: feed.isLogFilling,
        memoryBytes: this.#source.memoryFeed()?.bytes,
      });
    }
  }

  writeDisk(disk: number, offset: number, data: Uint8Array): void {
    const wasFilling = this.#current?.feed.isLogFilling;
    this.#current?.feed.writeDisk(this.#source.epochs()?.current ?? 0, disk, offset, data);
    if (this.#current?.feed.isLogFilling !== wasFilling) {
      this.#sendBacklog();
    }
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#current?.feed.zeroDisk(this.#source.epochs()?.current ?? 0, disk, offset, bytes);
  }

  /** Makes the cut that has waited for the start of this epoch, if any. */
  beginEpoch(epoch: number): void {
    if (this.#current?.feed.isCutRequested === true) {
      this.#cut(this.#current.feed);
    } else if (this.#freezeCoordinator.isDue(epoch - 1) && !this.#groupCuts.isWaiting) {
      this.#cutWithGroup();
    }
  }

  /** Called when the role or the replication session has changed, which invalidates all epoch numbers. */
  resetEpochs(): void {
    for (const feed of this.#feeds.values()) {
      feed.resetEpochs();
    }
    this.#abortWaiting("the VM's primary or standby has changed");
    if (this.#current?.feed.isCutRequested === true) {
      this.#cut(this.#current.feed);
    }
  }

  #onMessage(connection: CourierConnection, message: ToSource): void {
    if (message.tag === "begin") {
      this.#begin(connection, message.newestPoint);
      return;
    }
    const feed = this.#feeds.get(connection);
    if (feed === undefined) {
      connection.end("the first message must be begin");
    } else if (message.tag === "kept") {
      this.#commit(connection, feed, message);
    } else if (message.tag === "offered") {
      this.#offer(feed, message);
    } else if (this.#current?.connection === connection) {
      this.#serve(connection, feed, message); // Any other courier is already being disconnected.
    }
  }

  #serve(
    connection: CourierConnection,
    feed: SegmentFeed,
    message: Exclude<ToSource, { tag: "begin" | "kept" | "offered" }>,
  ): void {
    this.#source.disks()?.drain?.(); // The courier may have read those writes from the disks.
    if (message.tag === "logSent") {
      feed.removeLog(message.piece);
    } else if (message.tag === "differing") {
      this.#findMismatched(connection, feed, message);
    } else if (message.tag === "memoryRead") {
      void this.#source
        .memoryFeed()
        ?.endReading()
        .then((log) => {
          connection.send({ tag: "memoryLog", log });
        });
    } else if (message.tag === "memoryKept") {
      this.#source.memoryFeed()?.commit(message.point);
    } else {
      feed.memorySince = message.memorySince;
      this.#groupTimeoutMs = message.togetherWithinMs;
      if (message.frozenWithinMs === undefined) {
        this.#cutWithGroup();
      } else {
        this.#freezeCoordinator.requestCut(message.frozenWithinMs, message.freezeTotalMs);
      }
    }
  }

  #offer(feed: SegmentFeed, { piece, point }: Extract<ToSource, { tag: "offered" }>): void {
    this.#source.onOffered(feed.offer(piece, point), point);
  }

  #findMismatched(
    connection: CourierConnection,
    feed: SegmentFeed,
    { disk, granules, repair }: Extract<ToSource, { tag: "differing" }>,
  ): void {
    const written = this.#source.changedBlocks()?.allMarks();
    const mismatched = granules.filter((granule) => written?.has(disk, granule) === false);
    for (const granule of granules) {
      if (!mismatched.includes(granule)) {
        feed.requestCopy(disk, granule, "later");
      } else if (repair) {
        this.#source.file()?.mark(disk, granule * GRANULE_BYTES, 1);
        this.#source.changedBlocks()?.mark(disk, granule * GRANULE_BYTES, 1);
        feed.requestCopy(disk, granule, "now");
      }
    }
    // The courier reads these granules again, and must not mistake a pending write for a mismatch.
    this.#source
      .disks()
      ?.settle()
      .then(
        () => {
          connection.send({ tag: "mismatched", granules: mismatched });
        },
        () => {
          connection.end("a disk has failed");
        },
      );
  }

  applyGroupStep(step: GroupCutStep): void {
    this.#groupCuts.applyStep(step);
  }

  /** Receives the response to a request to freeze or thaw the guest. */
  onFreezeUpdate(message: Extract<FreezeMessage, { readonly tag: "frozen" | "thawed" }>): void {
    this.#freezeCoordinator.receive(message);
  }

  #begin(connection: CourierConnection, newestPoint: string | null): void {
    this.disconnect("another DR sender has connected");
    const { runDirectory, term, readFirmware } = this.#options;
    const [changedBlocks, opened, log] = [this.#source.changedBlocks(), this.#source.disks(), this.#source.writeLog()];
    if (!this.#source.isSender() || changedBlocks === undefined || opened === undefined || log === undefined) {
      connection.end("this replica does not send the recovery points now");
      return;
    }
    if (newestPoint !== null) {
      changedBlocks.confirm(newestPoint);
      this.#source.file()?.update(changedBlocks);
    }
    const { disks, settle } = opened;
    const { send, end } = connection;
    const shared = { disks, settle, changedBlocks, log, runDirectory, readFirmware };
    this.#source.resetMemoryFeed(); // The previous courier is disconnecting, and may not have sent its pages.
    const feed = new SegmentFeed({ ...shared, term: term(), send, end }, newestPoint, this.#afterEpoch);
    this.#current = { connection, feed };
    this.#feeds.set(connection, feed);
  }

  /** The `afterEpoch` for an interval that begins now. */
  get #afterEpoch(): number {
    const epochs = this.#source.epochs();
    return epochs === undefined ? Infinity : epochs.current - (this.#source.hasWritten() ? 0 : 1);
  }

  /** Cuts at the next instant at which the disks are consistent with one another. */
  #cutWhenConsistent(feed: SegmentFeed | undefined): void {
    if (this.#source.epochs() === undefined || !this.#source.hasWritten()) {
      this.#cut(feed);
    } else if (feed !== undefined) {
      feed.isCutRequested = true;
    }
  }

  /** Called when the guest is frozen, or the freeze has failed. */
  #cutWhenDue(): void {
    const epochs = this.#source.epochs();
    const endedEpoch = epochs === undefined ? Infinity : epochs.current - 1;
    if (!this.#freezeCoordinator.isWaiting || this.#freezeCoordinator.isDue(endedEpoch)) {
      this.#cutWithGroup();
    }
  }

  /** Only a standby takes part in a group cut: delaying its acknowledgements keeps the guest's output buffered. */
  #cutWithGroup(): void {
    const timeoutMs = this.#groupTimeoutMs;
    this.#groupTimeoutMs = undefined;
    if (timeoutMs !== undefined && this.#source.isStandby()) {
      this.#groupCuts.requestCut(timeoutMs);
      return;
    }
    if (timeoutMs !== undefined) {
      this.#groupCuts.decline("the VM has no standby in sync");
    }
    this.#cutWhenConsistent(this.#current?.feed);
  }

  #cut(feed: SegmentFeed | undefined): void {
    const { first, current } = this.#source.epochs() ?? { first: 1, current: 0 };
    const epoch = current > first ? current - 1 : 0;
    const freeze = this.#freezeCoordinator.recordCut();
    const { atMs, together } = this.#groupCuts.recordCut();
    const lastOf = this.#options.plannedMove?.();
    const memory = feed && this.#beginMemory(feed, epoch);
    feed?.cut({ atMs, epoch, afterEpoch: this.#afterEpoch, freeze, together, lastOf, memory });
  }

  #beginMemory(feed: SegmentFeed, epoch: number): ReturnType<MemoryFeed["begin"]> | undefined {
    const { memorySince: since, marksDirectory: directory } = feed;
    const log = this.#source.writeLog();
    feed.memorySince = undefined;
    return since === undefined || log === undefined
      ? undefined
      : this.#source.memoryFeed()?.begin({ epoch, since, log, directory });
  }

  #commit(
    connection: CourierConnection,
    feed: SegmentFeed,
    { piece, point }: Extract<ToSource, { tag: "kept" }>,
  ): void {
    const epoch = feed.commit(piece, point);
    if (epoch === undefined || this.#source.changedBlocks() === undefined) {
      connection.end(`the vault cannot have a complete point at the end of segment ${piece}`);
      return;
    }
    this.#source.onStored(epoch, point);
  }

  #onClosed(connection: CourierConnection): void {
    this.#feeds.get(connection)?.close();
    this.#feeds.delete(connection);
    if (this.#current?.connection === connection) {
      this.#current = undefined;
      this.#abortWaiting("the DR sender has exited");
    }
    if (this.#current === undefined) {
      this.#source.resetMemoryFeed();
    }
  }

  /** Stops waiting for a freeze and for the group. */
  #abortWaiting(reason: string): void {
    this.#groupTimeoutMs = undefined;
    this.#freezeCoordinator.abort(reason);
    this.#groupCuts.abort(reason);
  }

  disconnect(reason: string, afterMs?: number): void {
    const { connection } = this.#current ?? {};
    this.#current = undefined;
    this.#abortWaiting(reason);
    connection?.end(reason, afterMs);
  }

  close(): void {
    clearInterval(this.#backlogTimer);
    this.disconnect("the engine is exiting");
    [...this.#feeds.keys()].forEach((connection) => this.#onClosed(connection));
    this.#listener?.close();
  }
}
