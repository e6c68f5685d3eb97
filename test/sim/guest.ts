/**
 * Simulated QEMU with its guest, the shim in front of its NIC, and the host's disk.
 *
 * The guest replies to numbered requests, each after a synced disk write, and has background activity (ticks). Like
 * TCP, it accepts requests only in order and repeats the reply to a duplicate.
 *
 * With durable commits it is a database: it flushes only its log in block 0, and replays that when it boots.
 */
import type { Gate } from "../../src/replication/engine/guest/guest-output.ts";
import type { OutputMode } from "../../src/replication/core/assignment.ts";
import type { World } from "./world.ts";
import type { SimHost } from "./host.ts";
import {
  addHistory,
  blockOf,
  type Cell,
  DISK_BLOCKS,
  findRequest,
  type History,
  isDiskConsistent,
  isRamConsistent,
  pageOf,
  RAM_PAGES,
} from "./history.ts";
import type { ScheduledTask } from "./clock.ts";

export type Packet = { readonly entry: History; readonly reply: boolean };
/** The mirror of the guest's writes; it disappears with its engine. */
export type GuestWatcher = {
  readonly onWrite: (block: number) => void;
  readonly onFlush?: () => void;
  readonly onOutput: () => void;
  /** HighAvailability: calls back when the standby has what was written so far. */
  readonly onAcknowledged?: (callback: () => void) => void;
};

/** An image file: its current content, and the content that would survive a power loss. */
export class SimDisk {
  readonly cells: Cell[] = new Array<Cell>(DISK_BLOCKS).fill(undefined);
  readonly durable: Cell[] = new Array<Cell>(DISK_BLOCKS).fill(undefined);

  get isSynced(): boolean {
    return this.cells.every((cell, index) => cell === this.durable[index]);
  }

  write(block: number, cell: Cell, synced: boolean): void {
    this.cells[block] = cell;
    if (synced) {
      this.durable[block] = cell;
    }
  }

  sync(): void {
    this.cells.forEach((cell, index) => {
      this.durable[index] = cell;
    });
  }

  losePower(survives: () => boolean): void {
    this.cells.forEach((cell, index) => {
      const left = survives() ? cell : this.durable[index];
      this.cells[index] = left;
      this.durable[index] = left;
    });
  }
}

export class SimGuest implements Gate {
  readonly id: number;
  readonly startedAs: "primary" | "standby";
  readonly ram: Cell[] = new Array<Cell>(RAM_PAGES).fill(undefined);
  /** Pages written since they were last scanned. */
  readonly dirty = new Set<number>();
  #mode: OutputMode = "held";
  isAlive = true;
  /** Waits for its state. */
  isIncoming: boolean;
  isRunning = false;
  #leasedUntilMs = 0;
  /** Until then QEMU tries to reconnect to a mirror that disappeared with its engine. */
  #writesWaitUntilMs = 0;
  /** Write completions that arrived while the guest was paused. */
  #deferredCompletions: (() => void)[] = [];
  /** The term in which it booted or took over. */
  term = 0;
  watcher: GuestWatcher | undefined;
  /** Each with the number of writes that had completed before it. */
  readonly held: (Packet & { readonly writesCount: number })[] = [];
  writesCount = 0;
  /** The number of writes that leased output may follow; unlimited where the writes themselves wait for the standby. */
  #acknowledgedCount = Infinity;
  /** Packets ever put into the ring, and ever taken from it. */
  ringHead = 0;
  ringTail = 0;
  readonly #world: World;
  readonly #host: SimHost;
  readonly #inputs: number[] = [];
  #working: ScheduledTask | undefined;
  #ticking: ScheduledTask | undefined;

  constructor(world: World, host: SimHost, startedAs: "primary" | "standby") {
    this.#world = world;
    this.#host = host;
    this.id = world.nextId();
    this.startedAs = startedAs;
    this.isIncoming = startedAs === "standby";
    if (startedAs === "primary") {
      this.#boot();
    }
  }

  /** True if its output currently reaches clients. */
  get isVisible(): boolean {
    return this.isAlive && this.isRunning && (this.#mode === "open" || this.#isLeased);
  }

  get #isLeased(): boolean {
    return this.#mode === "leased" && this.#world.clock.nowMs < this.#leasedUntilMs;
  }

  get head(): History | undefined {
    return this.ram[0];
  }

  /** Boots from the disk alone. */
  #boot(): void {
    const { disk } = this.#host;
    if (this.#world.hasDurableCommits) {
      // Since the last flush, the block of one request and the log entry of the next were written.
      for (const entry of [disk.cells[0]?.before?.lastRequest, disk.cells[0]]) {
        if (entry !== undefined) {
          disk.write(blockOf(entry), entry, true);
        }
      }
    }
    this.ram.fill(undefined);
    this.ram[0] = addHistory(disk.cells[0], "boot");
    this.ram.forEach((_, page) => this.dirty.add(page));
  }

  stop(): void {
    this.isRunning = false;
    this.#cancel();
  }

  resume(): void {
    if (!this.isAlive || this.isIncoming || this.isRunning) {
      return;
    }
    this.isRunning = true;
    this.#deferredCompletions.splice(0).forEach((callback) => {
      callback();
    });
    this.#work();
    this.#tick();
  }

  /** Detaches from a dead engine; `completions` belong to the writes that were in flight. */
  loseWatcher(completions: readonly (() => void)[], waitMs: number): void {
    this.watcher = undefined;
    if (this.#mode === "leased" && this.#acknowledgedCount === Infinity) {
      this.#writesWaitUntilMs = this.#world.clock.nowMs + waitMs;
    }
    completions.forEach((serve) => {
      this.#afterReconnect(serve);
    });
  }

  /** Boots the standby of a session without memory. */
  bootHere(): void {
    this.isIncoming = false;
    this.#boot();
  }

  #afterReconnect(callback: () => void): void {
    this.#world.clock.after(Math.max(0, this.#writesWaitUntilMs - this.#world.clock.nowMs), () => {
      this.#completeWrite(callback);
    });
  }

  #completeWrite(callback: () => void): void {
    if (this.isRunning) {
      callback();
    } else if (this.isAlive) {
      this.#deferredCompletions.push(callback);
    }
  }

  #afterWrite(callback: () => void): void {
    if (this.watcher?.onAcknowledged !== undefined) {
      this.watcher.onAcknowledged(() => {
        this.#completeWrite(callback);
      });
    } else if (this.watcher === undefined && this.#world.clock.nowMs < this.#writesWaitUntilMs) {
      this.#afterReconnect(callback);
    } else {
      callback();
    }
  }

  kill(): void {
    this.isAlive = false;
    this.isRunning = false;
    this.watcher = undefined;
    this.#cancel();
  }

  /** The state of an epoch has been loaded. */
  load(device: History | undefined): void {
    this.isIncoming = false;
    const { disk } = this.#host;
    this.#world.checks.expect(device === this.head, "the device state and the memory of a takeover are of two epochs");
    this.#world.checks.expect(isRamConsistent(this.ram), "a takeover starts from memory that was never consistent");
    this.#world.checks.expect(isDiskConsistent(disk.cells), "a takeover starts from a disk that was never consistent");
    this.#world.checks.expect(
      disk.cells[0] === this.head?.lastRequest,
      "the disk and the memory of a takeover are of two epochs",
    );
  }

  receive(request: number): void {
    if (this.isAlive && !this.isIncoming && this.#inputs.length < 16) {
      this.#inputs.push(request);
      this.#work();
    }
  }

  #work(): void {
    if (!this.isRunning || this.#working !== undefined || this.#inputs.length === 0) {
      return;
    }
    const ms = 0.3 + this.#host.diskDelayMs();
    this.#working = this.#world.clock.after(ms, () => {
      this.#working = undefined;
      const request = this.#inputs.shift();
      if (request !== undefined) {
        this.#serve(request);
      }
      this.#work();
    });
  }

  #serve(request: number): void {
    const known = this.head?.request ?? 0;
    if (request <= known) {
      const entry = findRequest(this.head, request);
      if (entry !== undefined) {
        // The repeated reply must wait too, because its write may still be in flight.
        this.#afterWrite(() => {
          this.#emit({ entry, reply: true });
        });
      }
      return;
    }
    if (request === known + 1) {
      const entry = this.#appendHistory("request");
      this.#write(0, entry);
      if (this.#world.hasDurableCommits) {
        this.#host.disk.sync();
        this.watcher?.onFlush?.();
      }
      this.#write(blockOf(entry), entry);
      this.#afterWrite(() => {
        this.#emit({ entry, reply: true });
      });
    }
  }

  #tick(): void {
    this.#ticking = this.#world.clock.after(20 + this.#world.random.below(130), () => {
      const entry = this.#appendHistory("tick");
      if (this.#world.random.chance(0.3)) {
        this.#emit({ entry, reply: false });
      }
      this.#tick();
    });
  }

  #appendHistory(kind: "request" | "tick"): History {
    const entry = addHistory(this.head, kind);
    this.ram[0] = entry;
    this.ram[pageOf(entry)] = entry;
    this.dirty.add(0);
    this.dirty.add(pageOf(entry));
    return entry;
  }

  #write(block: number, entry: History): void {
    this.#host.disk.write(block, entry, !this.#world.hasDurableCommits);
    this.writesCount += 1;
    this.watcher?.onWrite(block);
  }

  #emit(packet: Packet): void {
    const { writesCount } = this;
    if (this.#isLeased && this.ringHead === this.ringTail && writesCount <= this.#acknowledgedCount) {
      this.#world.expose(this.#host, packet);
      return;
    }
    switch (this.#mode) {
      case "open":
        this.#world.expose(this.#host, packet);
        return;
      case "leased":
      case "held":
        this.held.push({ ...packet, writesCount });
        this.ringHead += 1;
        this.watcher?.onOutput();
        return;
      case "closed":
        return;
    }
  }

  releaseThrough(position: number): void {
    while (this.ringTail < position) {
      const packet = this.held.shift();
      this.ringTail += 1;
      if (packet !== undefined) {
        this.#world.expose(this.#host, packet);
      }
    }
  }

  /** From now on leased output also waits until the writes before it are acknowledged. */
  acknowledgeWrites(count: number): void {
    this.#acknowledgedCount = count;
    this.#releaseLeased();
  }

  #releaseLeased(): void {
    if (this.#isLeased) {
      const count = this.held.filter(({ writesCount }) => writesCount <= this.#acknowledgedCount).length;
      this.releaseThrough(this.ringTail + count);
    }
  }

  // The interface of a real guest's gate (platform/memory/output-gate.ts).

  get mode(): OutputMode {
    return this.#mode;
  }

  setMode(mode: OutputMode): void {
    this.#mode = mode;
  }

  openAndRelease(): void {
    this.releaseThrough(this.ringHead);
    this.#mode = "open";
  }

  /** `untilMs` by the clock of its host. */
  permitUntil(untilMs: number): void {
    this.#mode = "leased";
    this.#leasedUntilMs = untilMs * this.#host.clockRate;
    this.#releaseLeased();
  }

  discard(): void {
    this.held.length = 0;
    this.ringTail = this.ringHead;
  }

  #cancel(): void {
    for (const task of [this.#working, this.#ticking]) {
      if (task !== undefined) {
        task.isCancelled = true;
      }
    }
    this.#working = undefined;
    this.#ticking = undefined;
  }
}
