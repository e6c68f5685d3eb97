/**
 * Simulated host: power, disk, the agent's restart policy, the guest's QEMU, and the network paths to quorum and clients.
 */
import type { ReplicaContent } from "../../src/api/replica-content.ts";
import { decideRestart, freshHistory, type RestartHistory } from "../../src/replication/core/engine-restart.ts";
import type { Generation } from "../../src/replication/core/generation.ts";
import type { StandbyPosition } from "../../src/replication/core/messages.ts";
import type { Declaration } from "../../src/replication/core/replica-record.ts";
import type { ColdStartRequest, ExitReason } from "../../src/replication/core/side-state.ts";
import type { Cell } from "./history.ts";
import { SimEngine } from "./engine.ts";
import { SimDisk, SimGuest } from "./guest.ts";
import type { NodeName } from "./network.ts";
import type { World } from "./world.ts";

export type DiskRequest = readonly [block: number, cell: Cell] | "flush";

export class SimHost {
  readonly node: NodeName;
  readonly disk = new SimDisk();
  readonly quorumPath = { to: true, from: true };
  readonly clientPath = { to: true, from: true };
  /** The real duration of one second of this host's clock. */
  readonly clockRate: number;
  readonly trace: string[] | undefined;
  /** Stored with the disk. */
  generation: Generation | undefined;
  /** Stored with the disk. The first primary has the VM's image, and the other host is overwritten before it can boot. */
  content: ReplicaContent["state"] = "Consistent";
  /** The disk holds the end of a clean stop in this term. */
  stoppedTerm: number | undefined;
  /** Stored with the disk. */
  durableSince: Declaration | undefined;
  /** Given to each engine. */
  coldStart: ColdStartRequest | undefined;
  isOn = true;
  bootsCount = 0;
  isAgentUp = false;
  /** Extra time for a write. */
  slowDiskMs = 0;
  engine: SimEngine | undefined;
  guest: SimGuest | undefined;
  /** The position that an engine saved for its successor, valid only for the same QEMU. */
  savedPosition: { readonly guest: SimGuest | undefined; readonly holding: StandbyPosition } | undefined;
  /** The guest shut itself down, so nothing is restarted. */
  isShutDown = false;
  readonly #world: World;
  #isDraining = false;
  #history: RestartHistory = freshHistory;
  /** Incremented when the agent starts or stops, which invalidates its scheduled work. */
  #agentIncarnation = 0;
  #writes: DiskRequest[] = [];
  /** For each queued flush, what waits for it. */
  #flushCallbacks: (() => void)[][] = [];
  #isWriting = false;
  readonly #drainCallbacks: (() => void)[] = [];
  #writeRound = 0;

  constructor(world: World, node: NodeName) {
    this.#world = world;
    this.node = node;
    this.clockRate = 0.95 + 0.1 * world.random.fraction();
    this.trace = world.recordsTraces ? [] : undefined;
  }

  // Agent and engine.

  startAgent(): void {
    if (this.isOn && !this.isAgentUp) {
      this.isAgentUp = true;
      this.#agentIncarnation += 1;
      this.#startEngine(0);
    }
  }

  #startEngine(afterMs: number): void {
    const incarnation = this.#agentIncarnation;
    this.#world.clock.after(afterMs + 20 + this.#world.random.below(80), () => {
      if (this.isAgentUp && incarnation === this.#agentIncarnation && this.engine === undefined && !this.isShutDown) {
        this.engine = new SimEngine(this.#world, this);
        this.engine.start();
      }
    });
  }

  killEngine(): void {
    const { engine } = this;
    if (engine !== undefined) {
      engine.kill();
      this.onEngineExit(engine, undefined);
    }
  }

  onEngineExit(engine: SimEngine, reason: ExitReason | undefined): void {
    if (this.engine !== engine) {
      return;
    }
    this.engine = undefined;
    if (!this.isAgentUp) {
      return;
    }
    if (reason === "fenced" || reason === "ended") {
      this.killGuest();
    }
    if (this.#isDraining) {
      this.killAgent();
      return;
    }
    const uptimeMs = this.#world.clock.nowMs - engine.startedMs;
    const decision = decideRestart({ reason, uptimeMs }, this.#history);
    if (decision.tag === "rest") {
      this.isShutDown = true;
      return;
    }
    this.#history = decision.history;
    this.#startEngine(decision.afterMs);
  }

  /** Stops the agent gracefully: its engine hands over if it can. */
  drain(downMs: number): void {
    const { engine } = this;
    if (!this.isAgentUp || engine === undefined) {
      return;
    }
    this.#isDraining = true;
    const incarnation = this.#agentIncarnation;
    engine.enter(() => {
      engine.post({ tag: "stopAsked" });
    });
    this.#world.clock.after(this.#world.random.below(3_000), () => {
      if (incarnation === this.#agentIncarnation) {
        engine.enter(() => {
          engine.post({ tag: "stayAsked" });
        });
      }
    });
    this.#world.clock.after(3_000, () => {
      if (incarnation === this.#agentIncarnation) {
        this.killAgent();
      }
    });
    this.#world.clock.after(3_000 + downMs, () => {
      this.startAgent();
    });
  }

  /** The engine ends with its agent; QEMU stays. */
  killAgent(): void {
    this.isAgentUp = false;
    this.#isDraining = false;
    this.#agentIncarnation += 1;
    this.killEngine();
  }

  powerOff(): void {
    this.isOn = false;
    this.#isDraining = false;
    this.isAgentUp = false;
    this.#agentIncarnation += 1;
    this.#world.pairStore?.kill(this.node);
    this.engine?.losePower();
    this.engine = undefined;
    this.guest?.kill();
    this.guest = undefined;
    this.dropWrites();
    this.disk.losePower(() => this.#world.random.chance(0.5));
  }

  powerOn(): void {
    this.bootsCount += 1;
    this.isOn = true;
    this.#world.clock.after(100 + this.#world.random.below(400), () => {
      this.#world.pairStore?.start(this.node);
      this.startAgent();
    });
  }

  // QEMU.

  provideGuest(engine: SimEngine, as: "primary" | "standby"): void {
    this.#world.clock.after(50 + this.#world.random.below(300), () => {
      if (this.engine !== engine || !this.isAgentUp) {
        return;
      }
      this.guest?.kill();
      this.guest = new SimGuest(this.#world, this, as);
      const { guest } = this;
      engine.enter(() => {
        engine.attachGuest(guest);
      });
    });
  }

  /** Returns the saved position only once. */
  takeSavedPosition(guest: SimGuest): StandbyPosition | null {
    const { savedPosition } = this;
    this.savedPosition = undefined;
    return savedPosition?.guest === guest ? savedPosition.holding : null;
  }

  killGuest(): void {
    const { guest } = this;
    this.guest = undefined;
    if (guest?.isAlive === true) {
      guest.kill();
      // pidfd: the engine sees it within a moment.
      this.#world.clock.after(this.#world.random.fraction() * 3, () => {
        this.engine?.enter(() => {
          this.engine?.onGuestDeath(guest);
        });
      });
    }
  }

  // Disk.

  /** The disk comes back empty, but the node retains its generation. */
  loseVolumes(): void {
    this.disk.cells.fill(undefined);
    this.disk.sync();
    this.content = "Empty";
    this.durableSince = undefined;
  }

  diskDelayMs(): number {
    return this.slowDiskMs > 0 ? this.#world.random.below(this.slowDiskMs) : 0;
  }

  /** Queues a standby's write or flush. They are ordered, and writes are durable only after a sync. */
  writeLater(request: DiskRequest): void {
    this.#writes.push(request);
    if (request === "flush") {
      this.#flushCallbacks.push([]);
    }
    this.#writeNext();
  }

  /** Runs once the flushes that are queued by now have completed, and never if the engine dies first. */
  afterFlushes(run: () => void): void {
    const callbacks = this.#flushCallbacks.at(-1);
    if (callbacks === undefined) {
      run();
    } else {
      callbacks.push(run);
    }
  }

  /** Completes one flush, or the writes before the next. */
  #completeRequests(): void {
    const flushIndex = this.#writes.indexOf("flush");
    for (const request of this.#writes.splice(0, flushIndex < 0 ? 64 : Math.max(1, flushIndex))) {
      if (request === "flush") {
        this.disk.sync();
        this.#flushCallbacks.shift()?.forEach((run) => run());
      } else {
        this.disk.write(...request, false);
      }
    }
  }

  #writeNext(): void {
    if (this.#isWriting) {
      return;
    }
    this.#isWriting = true;
    const round = this.#writeRound;
    this.#world.clock.after(0.2 + this.diskDelayMs(), () => {
      if (round !== this.#writeRound) {
        return;
      }
      this.#isWriting = false;
      this.#completeRequests();
      if (this.#writes.length > 0) {
        this.#writeNext();
      } else {
        this.#drainCallbacks.splice(0).forEach((run) => {
          run();
        });
      }
    });
  }

  /** Returns the disk's content after all queued writes. */
  diskAfterWrites(): readonly Cell[] {
    const cells = [...this.disk.cells];
    for (const [block, cell] of this.#writes.filter((request) => request !== "flush")) {
      cells[block] = cell;
    }
    return cells;
  }

  afterWrites(run: () => void): void {
    if (this.#writes.length === 0) {
      run();
    } else {
      this.#drainCallbacks.push(run);
    }
  }

  /** Drops the queued writes of a dead engine. */
  dropWrites(): void {
    this.#writes = [];
    this.#flushCallbacks = [];
    this.#isWriting = false;
    this.#writeRound += 1;
    this.#drainCallbacks.splice(0).forEach((run) => {
      run();
    });
  }

  /** Flushes the page cache, even if the requesting process dies. */
  syncLater(then: () => void): void {
    const { guest } = this;
    this.#world.clock.after(20 + this.diskDelayMs(), () => {
      if (this.guest === guest && this.isOn) {
        this.disk.sync();
      }
      then();
    });
  }
}
