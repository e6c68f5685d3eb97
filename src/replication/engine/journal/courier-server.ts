/** Courier server of a recovery source: accepts couriers, feeds disk writes to the current one, and cuts points at its request. */
import type { ToSource } from "../../core/journal/source-port.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { SegmentFeed, removeMarks } from "./segment-feed.ts";
import type { FreezeRequest, FreezeMessage } from "../../core/journal/freeze.ts";
import type { GroupCutStep } from "../../core/journal/group-cut.ts";
import { FrozenCuts } from "./frozen-cuts.ts";
import { GroupCuts, type GroupCutsOptions } from "./group-cuts.ts";
import type { ChangedBlocksFile } from "./changed-blocks-file.ts";
import type { MemoryFeed } from "./memory-feed.ts";
import { type CourierConnection, SourceListener } from "./source-listener.ts";
import type { ChangedBlocks } from "./changed-blocks.ts";
import type { WriteLog } from "./write-log.ts";
import type { SourceDisks } from "./source-disks.ts";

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

const BACKLOG_MS = 1_000;

export class CourierServer {
  readonly #options: CourierServerOptions;
  readonly #source: Source;
  #listener: SourceListener | undefined;
  #current: { readonly connection: CourierConnection; readonly courier: SegmentFeed } | undefined;
  /** The feeds of all connections. One that is closing can still report a stored point. */
  readonly #feeds = new Map<CourierConnection, SegmentFeed>();
  readonly #backlogTimer: NodeJS.Timeout;
  readonly #frozenCuts: FrozenCuts;
  readonly #groupCuts: GroupCuts;
  /** Timeout for the group, which starts once the guest is frozen. */
  #groupTimeoutMs: number | undefined;

  constructor(options: CourierServerOptions, source: Source) {
    this.#options = options;
    this.#source = source;
    this.#frozenCuts = new FrozenCuts({
      requestFreeze: options.requestFreeze,
      onReady: () => this.#cutWhenDue(),
    });
    this.#groupCuts = new GroupCuts(options.group, () => this.#cutWhenConsistent(this.#current?.courier));
    this.#backlogTimer = setInterval(() => this.#sendBacklog(), BACKLOG_MS).unref();
  }

  /** The feed of the current courier. */
  get feed(): SegmentFeed | undefined {
    return this.#current?.courier;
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
      const { connection, courier } = this.#current;
      connection.send({
        tag: "backlog",
        ...courier.backlog,
        isLogFilling: courier.isLogFilling,
        memoryBytes: this.#source.memoryFeed()?.bytes,
      });
    }
  }

  writeDisk(disk: number, offset: number, data: Uint8Array): void {
    const wasFilling = this.#current?.courier.isLogFilling;
    this.#current?.courier.writeDisk(this.#source.epochs()?.current ?? 0, disk, offset, data);
    if (this.#current?.courier.isLogFilling !== wasFilling) {
      this.#sendBacklog();
    }
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#current?.courier.zeroDisk(this.#source.epochs()?.current ?? 0, disk, offset, bytes);
  }

  /** Makes the cut that has waited for the start of this epoch, if any. */
  beginEpoch(epoch: number): void {
    if (this.#current?.courier.isCutRequested === true) {
      this.#cut(this.#current.courier);
    } else if (this.#frozenCuts.isDue(epoch - 1) && !this.#groupCuts.isWaiting) {
      this.#cutWithGroup();
    }
  }

  /** Called when the role or the replication session has changed, which invalidates all epoch numbers. */
  resetEpochs(): void {
    for (const feed of this.#feeds.values()) {
      feed.forgetEpochs();
    }
    this.#abortWaiting("the VM's primary or standby has changed");
    if (this.#current?.courier.isCutRequested === true) {
      this.#cut(this.#current.courier);
    }
  }

  #onMessage(connection: CourierConnection, message: ToSource): void {
    if (message.tag === "begin") {
      this.#begin(connection, message.newestPoint);
      return;
    }
    const courier = this.#feeds.get(connection);
    if (courier === undefined) {
      connection.end("the first message must be begin");
    } else if (message.tag === "kept") {
      this.#commit(connection, courier, message);
    } else if (message.tag === "offered") {
      this.#offer(courier, message);
    } else if (this.#current?.connection === connection) {
      this.#serve(connection, courier, message); // Any other courier is already being disconnected.
    }
  }

  #serve(
    connection: CourierConnection,
    courier: SegmentFeed,
    message: Exclude<ToSource, { tag: "begin" | "kept" | "offered" }>,
  ): void {
    if (message.tag === "logSent") {
      courier.removeLog(message.piece);
    } else if (message.tag === "differing") {
      this.#findMismatched(connection, courier, message);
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
      courier.memorySince = message.memorySince;
      this.#groupTimeoutMs = message.togetherWithinMs;
      if (message.frozenWithinMs === undefined) {
        this.#cutWithGroup();
      } else {
        this.#frozenCuts.requestCut(message.frozenWithinMs);
      }
    }
  }

  #offer(courier: SegmentFeed, { piece, point }: Extract<ToSource, { tag: "offered" }>): void {
    this.#source.onOffered(courier.offer(piece, point), point);
  }

  #findMismatched(
    connection: CourierConnection,
    courier: SegmentFeed,
    { disk, granules, repair }: Extract<ToSource, { tag: "differing" }>,
  ): void {
    const written = this.#source.changedBlocks()?.sum();
    const mismatched = granules.filter((granule) => written?.has(disk, granule) === false);
    for (const granule of granules) {
      if (!mismatched.includes(granule)) {
        courier.requestCopy(disk, granule, "later");
      } else if (repair) {
        this.#source.file()?.mark(disk, granule * GRANULE_BYTES, 1);
        this.#source.changedBlocks()?.mark(disk, granule * GRANULE_BYTES, 1);
        courier.requestCopy(disk, granule, "now");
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
    this.#frozenCuts.receive(message);
  }

  #begin(connection: CourierConnection, newestPoint: string | null): void {
    this.disconnect("another DR sender has connected");
    const { runDirectory, term } = this.#options;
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
    const shared = { disks, settle, changedBlocks, log, runDirectory };
    this.#source.resetMemoryFeed(); // The previous courier is disconnecting, and may not have sent its pages.
    const courier = new SegmentFeed({ ...shared, term: term(), send, end }, newestPoint, this.#afterEpoch);
    this.#current = { connection, courier };
    this.#feeds.set(connection, courier);
  }

  /** The `afterEpoch` for an interval that begins now. */
  get #afterEpoch(): number {
    const epochs = this.#source.epochs();
    return epochs === undefined ? Infinity : epochs.current - (this.#source.hasWritten() ? 0 : 1);
  }

  /** Cuts at the next instant at which the disks are consistent with one another. */
  #cutWhenConsistent(courier: SegmentFeed | undefined): void {
    if (this.#source.epochs() === undefined || !this.#source.hasWritten()) {
      this.#cut(courier);
    } else if (courier !== undefined) {
      courier.isCutRequested = true;
    }
  }

  /** Called when the guest is frozen, or the freeze has failed. */
  #cutWhenDue(): void {
    const epochs = this.#source.epochs();
    const ended = epochs === undefined ? Infinity : epochs.current - 1;
    if (!this.#frozenCuts.isWaiting || this.#frozenCuts.isDue(ended)) {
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
    this.#cutWhenConsistent(this.#current?.courier);
  }

  #cut(courier: SegmentFeed | undefined): void {
    const { first, current } = this.#source.epochs() ?? { first: 1, current: 0 };
    const epoch = current > first ? current - 1 : 0;
    const freeze = this.#frozenCuts.recordCut();
    const { atMs, together } = this.#groupCuts.recordCut();
    const lastOf = this.#options.plannedMove?.();
    const memory = courier && this.#beginMemory(courier, epoch);
    courier?.cut({ atMs, epoch, afterEpoch: this.#afterEpoch, freeze, together, lastOf, memory });
  }

  #beginMemory(courier: SegmentFeed, epoch: number): ReturnType<MemoryFeed["begin"]> | undefined {
    const { memorySince: since, marksDirectory: directory } = courier;
    const log = this.#source.writeLog();
    courier.memorySince = undefined;
    return since === undefined || log === undefined
      ? undefined
      : this.#source.memoryFeed()?.begin({ epoch, since, log, directory });
  }

  #commit(
    connection: CourierConnection,
    courier: SegmentFeed,
    { piece, point }: Extract<ToSource, { tag: "kept" }>,
  ): void {
    const epoch = courier.commit(piece, point);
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
  #abortWaiting(why: string): void {
    this.#groupTimeoutMs = undefined;
    this.#frozenCuts.abort(why);
    this.#groupCuts.abort(why);
  }

  disconnect(why: string, afterMs?: number): void {
    const { connection } = this.#current ?? {};
    this.#current = undefined;
    this.#abortWaiting(why);
    connection?.end(why, afterMs);
  }

  close(): void {
    clearInterval(this.#backlogTimer);
    this.disconnect("the engine is exiting");
    [...this.#feeds.keys()].forEach((connection) => this.#onClosed(connection));
    this.#listener?.close();
  }
}
