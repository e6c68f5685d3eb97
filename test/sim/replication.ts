/**
 * Simulated session ends: the primary's capture and transfer (replication.ts) and the standby's reception
 * (replication/engine/session/reception.ts). Dirty, missing and staged data follow the same rules as there.
 */
import type {
  PrimaryEndpoint,
  PrimaryEvents,
  StandbyEndpoint,
  StandbyEvents,
} from "../../src/replication/engine/session/sessions.ts";
import type { SyncBasis } from "../../src/replication/core/messages.ts";
import type { SimGuest } from "./guest.ts";
import { type Cell, DISK_BLOCKS, type History, RAM_PAGES } from "./history.ts";
import type { DiskRequest, SimHost } from "./host.ts";
import type { Data, Endpoint } from "./network.ts";
import type { SimProcess } from "./process.ts";
import type { World } from "./world.ts";

const EPOCHS_IN_FLIGHT = 3;
const MIN_INTERVAL_MS = 5;
const MAX_INTERVAL_MS = 300;

type Captured = {
  readonly epoch: number;
  readonly position: number;
  readonly pages: readonly number[];
  readonly cells: readonly (readonly [number, Cell])[];
  readonly device: History | undefined;
  readonly writes: number;
};

export type ReplicationOptions = {
  readonly world: World;
  readonly host: SimHost;
  readonly guest: SimGuest;
  readonly session: string;
  readonly endpoint: Endpoint;
  /** Pages and blocks that the standby is missing; they outlive the session. */
  readonly missingPages: Set<number>;
  readonly missingBlocks: Set<number>;
  readonly process: SimProcess;
  readonly events: PrimaryEvents;
};

export class SimReplication implements PrimaryEndpoint {
  readonly session: string;
  readonly #options: ReplicationOptions;
  readonly #inFlight: Captured[] = [];
  /** Blocks written under each epoch that is not acknowledged. */
  readonly #written = new Map<number, Set<number>>();
  #endpoint: Endpoint;
  /** Sent and not acknowledged, in the order in which it was sent. */
  #unacknowledged: { readonly data: Data; sentAtMs: number }[] = [];
  #epoch = 0;
  #isRunningEpochs = false;
  #isCapturing = false;
  #isEnded = false;
  #isFinalRequested = false;
  #isFinalCaptured = false;
  #writes = 0;
  #capturedAtMs = 0;
  #hasOutput = false;
  #stopTimer = (): void => undefined;
  /** HighAvailability: the guest's writes wait for the standby. */
  #isSynchronous = false;
  /** HighAvailability with durable commits: the guest's count of writes at the end of each unacknowledged epoch. */
  readonly #writesCounts = new Map<number, number>();
  readonly #pendingWrites: { readonly epoch: number; readonly complete: () => void }[] = [];

  constructor(options: ReplicationOptions) {
    this.#options = options;
    this.#endpoint = options.endpoint;
    this.session = options.session;
  }

  readonly copies = {
    copy: (ram: SyncBasis, disks: SyncBasis): Promise<void> => {
      this.#copy(ram, disks);
      return Promise.resolve();
    },
    copyMemory: (): Promise<void> => {
      this.#copyMemory();
      return Promise.resolve();
    },
    leftBytes: 0,
  };

  /** The simulation has no deferred work to wait for. */
  settle(): Promise<void> {
    return Promise.resolve();
  }

  #copy(ram: SyncBasis, disks: SyncBasis): void {
    const { guest, missingBlocks, missingPages, world } = this.#options;
    world.checks.recordSync(ram.tag);
    guest.watcher = {
      onWrite: (block) => {
        this.#onWrite(block);
      },
      onFlush: () => this.#onFlush(),
      onOutput: () => {
        this.#hasOutput = true;
        this.#schedule();
      },
    };
    if (ram.tag === "full" || ram.tag === "hashes") {
      guest.dirty.clear();
      fill(missingPages, RAM_PAGES);
    }
    if (disks.tag !== "delta") {
      fill(missingBlocks, DISK_BLOCKS);
    }
    this.#sendRound(1 + this.#options.world.random.below(3), ram.tag !== "firmware");
  }

  /** HighAvailability: also copies the memory, while write replication continues. */
  #copyMemory(): void {
    const { guest, missingPages, world } = this.#options;
    guest.dirty.clear();
    fill(missingPages, RAM_PAGES);
    this.#sendRound(1 + world.random.below(3), true);
  }

  /** Sends part of the missing data while the guest runs; the last round leaves the rest to the first epoch. */
  #sendRound(roundsLeft: number, withMemory: boolean): void {
    const { world, host, guest, missingBlocks, missingPages } = this.#options;
    this.#later(2 + world.random.below(60), () => {
      if (this.#isEnded) {
        return;
      }
      if (withMemory) {
        this.#scan();
        const pages = [...missingPages].slice(0, 4);
        pages.forEach((page) => missingPages.delete(page));
        this.#send({ tag: "pages", epoch: 0, cells: pages.map((page) => [page, guest.ram[page]] as const) });
      }
      for (const block of [...missingBlocks].slice(0, roundsLeft === 1 ? DISK_BLOCKS : 2)) {
        missingBlocks.delete(block);
        this.#recordWrite(0, block);
        this.#send({ tag: "diskWrite", epoch: 0, block, cell: host.disk.cells[block] });
      }
      if (roundsLeft > 1) {
        this.#sendRound(roundsLeft - 1, withMemory);
      } else {
        this.#options.events.onCopied();
      }
    });
  }

  /** From now on the guest's writes wait for the standby, or with durable commits its output does. */
  startWrites(first: number): void {
    const { guest, world } = this.#options;
    if (world.hasDurableCommits) {
      guest.acknowledgeWrites(guest.writesCount);
    }
    this.#epoch = first;
    this.#isSynchronous = true;
    guest.watcher = {
      onWrite: (block) => {
        this.#onWrite(block);
      },
      onFlush: () => this.#onFlush(),
      onOutput: () => {
        this.#hasOutput = true;
        this.#schedule();
      },
      onAcknowledged: (then) => {
        if (!this.#isSynchronous || this.#isEnded) {
          then();
        } else if (world.hasDurableCommits) {
          this.#writesCounts.set(this.#epoch, guest.writesCount);
          this.#endBatch();
          then();
        } else {
          this.#pendingWrites.push({ epoch: this.#epoch, complete: then });
          this.#endBatch();
        }
      },
    };
    this.#endBatch();
  }

  #endBatch(): void {
    const { world, host } = this.#options;
    const epoch = this.#epoch;
    const writes = this.#writes;
    this.#epoch += 1;
    this.#writes = 0;
    world.checks.recordCapture({ session: this.session, epoch, ram: [], disk: host.disk.cells });
    this.#send({ tag: "epochEnd", epoch, device: undefined, pages: 0, writes });
    this.#options.events.onCaptured(epoch, false);
  }

  #completeWrites(throughEpoch: number): void {
    for (
      let [first] = this.#pendingWrites;
      first !== undefined && first.epoch <= throughEpoch;
      [first] = this.#pendingWrites
    ) {
      this.#pendingWrites.shift();
      first.complete();
    }
  }

  /** Removes the completions of pending writes when the process dies. */
  takePendingWrites(): readonly (() => void)[] {
    return this.#pendingWrites.splice(0).map(({ complete }) => complete);
  }

  startEpochs(first: number): void {
    if (this.#isSynchronous) {
      this.#options.guest.setMode("held");
      this.#isSynchronous = false;
      this.#completeWrites(Infinity);
    }
    this.#epoch = first;
    this.#isRunningEpochs = true;
    this.#capture();
  }

  captureFinal(): void {
    this.#isFinalRequested = true;
    this.#schedule();
  }

  #onWrite(block: number): void {
    if (!this.#isEnded) {
      this.#recordWrite(this.#epoch, block);
      this.#writes += this.#epoch > 0 ? 1 : 0;
      const cell = this.#options.host.disk.cells[block];
      this.#send({ tag: "diskWrite", epoch: this.#epoch, block, cell });
    }
  }

  /** Earlier flushes need not be sent, because the first epoch flushes the disk. */
  #onFlush(): void {
    if (this.#epoch > 0) {
      this.#writes += 1;
      this.#send({ tag: "diskFlush", epoch: this.#epoch });
    }
  }

  #recordWrite(epoch: number, block: number): void {
    const blocks = this.#written.get(epoch) ?? new Set<number>();
    this.#written.set(epoch, blocks.add(block));
  }

  #scan(): void {
    const { guest, missingPages } = this.#options;
    guest.dirty.forEach((page) => missingPages.add(page));
    guest.dirty.clear();
  }

  #schedule(): void {
    if (this.#isEnded || !this.#isRunningEpochs || this.#isCapturing || this.#isFinalCaptured) {
      return;
    }
    if (this.#inFlight.length >= EPOCHS_IN_FLIGHT && !this.#isFinalRequested) {
      return;
    }
    const { world } = this.#options;
    const sinceMs = world.clock.nowMs - this.#capturedAtMs;
    const intervalMs = this.#isFinalRequested ? 0 : this.#hasOutput ? MIN_INTERVAL_MS : MAX_INTERVAL_MS;
    this.#stopTimer();
    this.#stopTimer = this.#later(Math.max(0, intervalMs - sinceMs), () => {
      this.#capture();
    });
  }

  /** Pauses the guest, copies the epoch and resumes it; the transfer starts after that. */
  #capture(): void {
    const { world, guest } = this.#options;
    if (this.#isEnded || this.#isCapturing) {
      return;
    }
    this.#isCapturing = true;
    const final = this.#isFinalRequested;
    this.#isFinalCaptured ||= final;
    guest.stop();
    this.#later(0.3 + world.random.fraction() * 2, () => {
      const captured = this.#copyOut();
      this.#later(0.2 + world.random.fraction() * 3, () => {
        this.#isCapturing = false;
        if (!final) {
          guest.resume();
        }
        if (this.#isEnded) {
          captured.pages.forEach((page) => this.#options.missingPages.add(page));
          return;
        }
        this.#ship(captured);
        this.#options.events.onCaptured(captured.epoch, final);
        this.#schedule();
      });
    });
  }

  #copyOut(): Captured {
    const { guest, missingPages, world, host } = this.#options;
    if (guest.mode !== "held" && !this.#isEnded) {
      guest.setMode("held");
    }
    this.#scan();
    const pages = [...missingPages];
    missingPages.clear();
    const epoch = this.#epoch;
    this.#epoch += 1;
    this.#capturedAtMs = world.clock.nowMs;
    this.#hasOutput = false;
    const writes = this.#writes;
    this.#writes = 0;
    world.checks.recordCapture({ session: this.session, epoch, ram: guest.ram, disk: host.disk.cells });
    const cells = pages.map((page) => [page, guest.ram[page]] as const);
    return { epoch, position: guest.ringHead, pages, cells, device: guest.head, writes };
  }

  #ship(captured: Captured): void {
    const { epoch, cells, device, writes, pages } = captured;
    this.#inFlight.push(captured);
    this.#send({ tag: "pages", epoch, cells });
    this.#send({ tag: "epochEnd", epoch, device, pages: pages.length, writes });
  }

  release(throughEpoch: number): void {
    const { guest, world } = this.#options;
    world.checks.recordRelease(this.session, throughEpoch);
    while ((this.#inFlight[0]?.epoch ?? Infinity) <= throughEpoch) {
      const last = this.#inFlight.shift();
      guest.releaseThrough(last?.position ?? 0);
    }
    this.#unacknowledged = this.#unacknowledged.filter(({ data }) => data.epoch > throughEpoch);
    this.#acknowledge(throughEpoch);
    this.#completeWrites(throughEpoch);
    for (const [epoch, count] of this.#writesCounts) {
      if (epoch <= throughEpoch) {
        this.#writesCounts.delete(epoch);
        guest.acknowledgeWrites(count);
      }
    }
    this.#schedule();
  }

  #acknowledge(throughEpoch: number): void {
    for (const epoch of [...this.#written.keys()]) {
      if (epoch <= throughEpoch) {
        this.#written.delete(epoch);
      }
    }
  }

  /** Marks everything after `acked` as missing on the standby. */
  end(acked: number): void {
    if (this.#isEnded) {
      return;
    }
    this.#isEnded = true;
    const { guest, missingPages, missingBlocks } = this.#options;
    for (const { epoch, pages } of this.#inFlight) {
      if (epoch > acked) {
        pages.forEach((page) => missingPages.add(page));
      }
    }
    this.#acknowledge(acked);
    for (const blocks of this.#written.values()) {
      blocks.forEach((block) => missingBlocks.add(block));
    }
    guest.watcher = { onWrite: (block) => missingBlocks.add(block), onOutput: () => undefined };
    this.#completeWrites(Infinity);
  }

  #send(data: Data): void {
    if (this.#isEnded) {
      return;
    }
    if (data.epoch > 0) {
      this.#unacknowledged.push({ data, sentAtMs: this.#options.process.time.nowMs() });
    }
    this.#endpoint.send({ tag: "data", data }, false);
  }

  /** Resumes on another link after the data link is lost. */
  resume(endpoint: Endpoint, from: number): void {
    this.#endpoint = endpoint;
    for (const sent of this.#unacknowledged.filter(({ data }) => data.epoch >= from)) {
      sent.sentAtMs = this.#options.process.time.nowMs();
      endpoint.send({ tag: "data", data: sent.data }, false);
    }
  }

  /** The send time of the oldest unacknowledged epoch, by this host's clock. */
  get waitsSinceMs(): number {
    if (!this.#endpoint.isOpen) {
      return -Infinity;
    }
    const end = this.#unacknowledged.find(({ data }) => data.tag === "epochEnd");
    return end?.sentAtMs ?? this.#options.process.time.nowMs();
  }

  /** Returns a cancel function. */
  #later(delayMs: number, work: () => void): () => void {
    return this.#options.process.time.after(delayMs, () => {
      if (this.#options.guest.isAlive) {
        work();
      }
    });
  }
}

type Staged = { pages: (readonly [number, Cell])[]; writes: DiskRequest[]; device: History | undefined };

export type ReceptionOptions = {
  readonly world: World;
  readonly host: SimHost;
  readonly guest: SimGuest;
  readonly session: string;
  readonly isWithoutMemory: boolean;
  readonly events: StandbyEvents;
};

export class SimReception implements StandbyEndpoint {
  /** A simulated epoch is applied in one step. */
  readonly isTorn = false;
  readonly session: string;
  readonly #options: ReceptionOptions;
  readonly #staged = new Map<number, Staged>();
  #committed = 0;
  #isEnded = false;
  device: History | undefined;

  /** The guest can be booted from this state, but not resumed. */
  get isBootOnly(): boolean {
    return this.#options.isWithoutMemory && this.device === undefined;
  }

  constructor(options: ReceptionOptions) {
    this.#options = options;
    this.session = options.session;
  }

  take(data: Data): void {
    if (this.#isEnded) {
      return;
    }
    switch (data.tag) {
      case "pages":
        if (data.epoch === 0) {
          this.#applyPages(data.cells);
        } else {
          this.#stageOf(data.epoch).pages.push(...data.cells);
        }
        return;
      case "diskWrite":
        if (data.epoch === 0) {
          this.#options.host.writeLater([data.block, data.cell]);
        } else {
          this.#stageOf(data.epoch).writes.push([data.block, data.cell]);
        }
        return;
      case "diskFlush":
        this.#stageOf(data.epoch).writes.push("flush");
        return;
      case "epochEnd": {
        const staged = this.#stageOf(data.epoch);
        staged.device = data.device;
        const isComplete = staged.pages.length === data.pages && staged.writes.length === data.writes;
        if (!isComplete || (this.#committed > 0 && data.epoch !== this.#committed + 1)) {
          this.#options.world.checks.fail(`epoch ${data.epoch} of ${this.session} arrived in part`);
        }
        this.#options.events.onEpochReceived(data.epoch);
        return;
      }
    }
  }

  #stageOf(epoch: number): Staged {
    const staged = this.#staged.get(epoch) ?? { pages: [], writes: [], device: undefined };
    this.#staged.set(epoch, staged);
    return staged;
  }

  commit(epoch: number): void {
    const staged = this.#staged.get(epoch);
    if (staged === undefined || this.#isEnded) {
      return;
    }
    const { host, guest, world } = this.#options;
    this.#staged.delete(epoch);
    this.#applyPages(staged.pages);
    staged.writes.forEach((request) => host.writeLater(request));
    if (world.hasDurableCommits && this.#committed === 0) {
      host.writeLater("flush");
    }
    this.device = staged.device ?? this.device;
    this.#committed = epoch;
    const ram = this.isBootOnly ? [] : guest.ram;
    world.checks.checkCommit({ session: this.session, epoch, ram, disk: host.diskAfterWrites() });
  }

  discardStaged(): void {
    this.#staged.clear();
  }

  fail(reason: string): void {
    if (!this.#isEnded) {
      this.end();
      this.#options.events.onFailed(reason);
    }
  }

  end(): void {
    this.#isEnded = true;
    this.#staged.clear();
  }

  #applyPages(cells: readonly (readonly [number, Cell])[]): void {
    for (const [page, cell] of cells) {
      this.#options.guest.ram[page] = cell;
    }
  }
}

function fill(set: Set<number>, count: number): void {
  for (let index = 0; index < count; index += 1) {
    set.add(index);
  }
}
