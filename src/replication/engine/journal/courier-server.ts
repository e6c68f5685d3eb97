/** Courier server of a recovery source: accepts couriers, feeds disk writes to the current one, and cuts points at its request. */
import { type ToSource } from "../../core/journal/source-port.ts";
import { type Log } from "../../../platform/telemetry/log.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { PieceFeed, removeMarks } from "./piece-feed.ts";
import { type FreezeRequest, type FreezeWord } from "../../core/journal/freeze.ts";
import { type GroupCutStep } from "../../core/journal/group-cut.ts";
import { FrozenCuts } from "./frozen-cuts.ts";
import { GroupCuts, type GroupCutsOptions } from "./group-cuts.ts";
import { type ChangedBlocksFile } from "./changed-blocks-file.ts";
import { type MemoryFeed } from "./memory-feed.ts";
import { type CourierLine, SourceListener } from "./source-listener.ts";
import { type ChangedBlocks } from "./changed-blocks.ts";
import { type WriteLog } from "./write-log.ts";
import { type SourceDisks } from "./source-disks.ts";

export type SessionEpochs = {
  /** The first epoch of the session. */
  readonly first: number;
  /** The epoch that new writes belong to. */
  readonly now: number;
};

export type CourierServerOptions = {
  readonly runDirectory: string;
  readonly log: Log;
  /** The term in the quorum's record of the pair. */
  readonly term: () => number;
  /** Asks the side that runs the guest to freeze or thaw it; false if that side is absent or too old. */
  readonly askFreeze: (wish: FreezeRequest) => boolean;
  readonly group: GroupCutsOptions;
  /** The planned move for which the guest is paused, which makes the point of a cut its last one. */
  readonly movedFor?: (() => string | undefined) | undefined;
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
  /** Whether the current epoch has any write. */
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
  #current: { readonly line: CourierLine; readonly courier: PieceFeed } | undefined;
  /** The feeds of all connections. One that is closing can still report a stored point. */
  readonly #feeds = new Map<CourierLine, PieceFeed>();
  readonly #ticking: NodeJS.Timeout;
  readonly #frozenCuts: FrozenCuts;
  readonly #groupCuts: GroupCuts;
  /** Timeout for the group, which starts once the guest is frozen. */
  #togetherWithinMs: number | undefined;

  constructor(options: CourierServerOptions, source: Source) {
    this.#options = options;
    this.#source = source;
    this.#frozenCuts = new FrozenCuts({
      ask: options.askFreeze,
      onReady: () => {
        this.#cutWhenDue();
      },
    });
    this.#groupCuts = new GroupCuts(options.group, () => {
      this.#cutAnyway(this.#current?.courier);
    });
    this.#ticking = setInterval(() => {
      this.#sendBacklog();
    }, BACKLOG_MS).unref();
  }

  /** The feed of the current courier. */
  get feed(): PieceFeed | undefined {
    return this.#current?.courier;
  }

  listen(): void {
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
  }

  stopListening(): void {
    this.#listener?.close();
    this.#listener = undefined;
  }

  #sendBacklog(): void {
    if (this.#current !== undefined) {
      const { line, courier } = this.#current;
      line.send({
        tag: "backlog",
        ...courier.backlog,
        isLogFilling: courier.isLogFilling,
        memoryBytes: this.#source.memoryFeed()?.bytes,
      });
    }
  }

  writeDisk(disk: number, offset: number, data: Uint8Array): void {
    const wasFilling = this.#current?.courier.isLogFilling;
    this.#current?.courier.writeDisk(this.#source.epochs()?.now ?? 0, disk, offset, data);
    if (this.#current?.courier.isLogFilling !== wasFilling) {
      this.#sendBacklog();
    }
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#current?.courier.zeroDisk(this.#source.epochs()?.now ?? 0, disk, offset, bytes);
  }

  /** Makes the cut that has waited for the start of this epoch, if any. */
  beginEpoch(epoch: number): void {
    if (this.#current?.courier.isCutWanted === true) {
      this.#cut(this.#current.courier);
    } else if (this.#frozenCuts.isDue(epoch - 1) && !this.#groupCuts.isAwaited) {
      this.#cutWithGroup();
    }
  }

  /** Called when the role or the replication session has changed, which invalidates all epoch numbers. */
  resetEpochs(): void {
    for (const feed of this.#feeds.values()) {
      feed.forgetEpochs();
    }
    this.#giveUpWaiting("the VM's primary or standby has changed");
    if (this.#current?.courier.isCutWanted === true) {
      this.#cut(this.#current.courier);
    }
  }

  #take(line: CourierLine, message: ToSource): void {
    if (message.tag === "begin") {
      this.#begin(line, message.newestPoint);
      return;
    }
    const courier = this.#feeds.get(line);
    if (courier === undefined) {
      line.end("the first message must be begin");
    } else if (message.tag === "kept") {
      this.#keep(line, courier, message);
    } else if (message.tag === "offered") {
      this.#offer(courier, message);
    } else if (this.#current?.line === line) {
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
      void this.#source
        .memoryFeed()
        ?.endReading()
        .then((log) => {
          line.send({ tag: "memoryLog", log });
        });
    } else if (message.tag === "memoryKept") {
      this.#source.memoryFeed()?.keep(message.point);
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
    this.#source.onOffered(courier.offer(piece, point), point);
  }

  #findMismatched(
    line: CourierLine,
    courier: PieceFeed,
    { disk, granules, repair }: Extract<ToSource, { tag: "differing" }>,
  ): void {
    const written = this.#source.changedBlocks()?.sum();
    const mismatched = granules.filter((granule) => written?.has(disk, granule) === false);
    for (const granule of granules) {
      if (!mismatched.includes(granule)) {
        courier.requestCopy(disk, granule, "later");
      } else if (repair) {
        this.#source.file()?.note(disk, granule * GRANULE_BYTES, 1);
        this.#source.changedBlocks()?.note(disk, granule * GRANULE_BYTES, 1);
        courier.requestCopy(disk, granule, "now");
      }
    }
    // The courier reads these granules again, and must not mistake a pending write for a mismatch.
    this.#source
      .disks()
      ?.settle()
      .then(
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

  /** Receives the response to a request to freeze or thaw the guest. */
  hearFreeze(word: Extract<FreezeWord, { readonly tag: "frozen" | "thawed" }>): void {
    this.#frozenCuts.hear(word);
  }

  #begin(line: CourierLine, newestPoint: string | null): void {
    this.disconnect("another DR sender has connected");
    const { runDirectory, term } = this.#options;
    const [changedBlocks, opened, log] = [this.#source.changedBlocks(), this.#source.disks(), this.#source.writeLog()];
    if (!this.#source.isSender() || changedBlocks === undefined || opened === undefined || log === undefined) {
      line.end("this replica does not send the recovery points now");
      return;
    }
    if (newestPoint !== null) {
      changedBlocks.confirm(newestPoint);
      this.#source.file()?.follow(changedBlocks);
    }
    const { disks, settle } = opened;
    const { send, end } = line;
    const shared = { disks, settle, lack: changedBlocks, log, runDirectory };
    this.#source.resetMemoryFeed(); // The previous courier is about to leave, and may not have sent what it was given.
    const courier = new PieceFeed({ ...shared, term: term(), send, end }, newestPoint, this.#afterEpoch);
    this.#current = { line, courier };
    this.#feeds.set(line, courier);
  }

  /** The `afterEpoch` for an interval that begins now. */
  get #afterEpoch(): number {
    const epochs = this.#source.epochs();
    return epochs === undefined ? Infinity : epochs.now - (this.#source.hasWritten() ? 0 : 1);
  }

  /** Cuts at the next instant at which the disks are consistent with one another. */
  #cutAnyway(courier: PieceFeed | undefined): void {
    if (this.#source.epochs() === undefined || !this.#source.hasWritten()) {
      this.#cut(courier);
    } else if (courier !== undefined) {
      courier.isCutWanted = true;
    }
  }

  /** Called when the guest is frozen, or the freeze has failed. */
  #cutWhenDue(): void {
    const epochs = this.#source.epochs();
    const ended = epochs === undefined ? Infinity : epochs.now - 1;
    if (!this.#frozenCuts.isAwaited || this.#frozenCuts.isDue(ended)) {
      this.#cutWithGroup();
    }
  }

  /** Only a standby takes part in a group's cut: by holding acknowledgements it holds the guest's output. */
  #cutWithGroup(): void {
    const patienceMs = this.#togetherWithinMs;
    this.#togetherWithinMs = undefined;
    if (patienceMs !== undefined && this.#source.isStandby()) {
      this.#groupCuts.want(patienceMs);
      return;
    }
    if (patienceMs !== undefined) {
      this.#groupCuts.decline("the VM has no standby in sync");
    }
    this.#cutAnyway(this.#current?.courier);
  }

  #cut(courier: PieceFeed | undefined): void {
    const { first, now } = this.#source.epochs() ?? { first: 1, now: 0 };
    const epoch = now > first ? now - 1 : 0;
    const freeze = this.#frozenCuts.noteCut();
    const { atMs, together } = this.#groupCuts.noteCut();
    const lastOf = this.#options.movedFor?.();
    const memory = courier && this.#beginMemory(courier, epoch);
    courier?.cut({ atMs, epoch, afterEpoch: this.#afterEpoch, freeze, together, lastOf, memory });
  }

  #beginMemory(courier: PieceFeed, epoch: number): ReturnType<MemoryFeed["begin"]> | undefined {
    const { memorySince: since, marksDirectory: directory } = courier;
    const log = this.#source.writeLog();
    courier.memorySince = undefined;
    return since === undefined || log === undefined
      ? undefined
      : this.#source.memoryFeed()?.begin({ epoch, since, log, directory });
  }

  #keep(line: CourierLine, courier: PieceFeed, { piece, point }: Extract<ToSource, { tag: "kept" }>): void {
    const epoch = courier.keep(piece, point);
    if (epoch === undefined || this.#source.changedBlocks() === undefined) {
      line.end(`the vault cannot have a complete point at the end of segment ${piece}`);
      return;
    }
    this.#source.onStored(epoch, point);
  }

  #whenClosed(line: CourierLine): void {
    this.#feeds.get(line)?.close();
    this.#feeds.delete(line);
    if (this.#current?.line === line) {
      this.#current = undefined;
      this.#giveUpWaiting("the DR sender has exited");
    }
    if (this.#current === undefined) {
      this.#source.resetMemoryFeed();
    }
  }

  /** Stops waiting for a freeze and for the group. */
  #giveUpWaiting(why: string): void {
    this.#togetherWithinMs = undefined;
    this.#frozenCuts.giveUp(why);
    this.#groupCuts.giveUp(why);
  }

  disconnect(why: string, afterMs?: number): void {
    const { line } = this.#current ?? {};
    this.#current = undefined;
    this.#giveUpWaiting(why);
    line?.end(why, afterMs);
  }

  close(): void {
    clearInterval(this.#ticking);
    this.disconnect("the engine is exiting");
    [...this.#feeds.keys()].forEach((line) => {
      this.#whenClosed(line);
    });
    this.#listener?.close();
  }
}
