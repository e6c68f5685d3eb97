/** Simulated QEMU attachment with the operations that a takeover needs (replication/engine/guest/attached-guest.ts). */
import type { GuestTakeoverOptions } from "../../src/replication/engine/takeover.ts";
import type { EffectOf } from "../../src/replication/core/side-state.ts";
import { pause } from "../../src/platform/telemetry/clock.ts";
import type { SimGuest } from "./guest.ts";
import type { SimHost } from "./host.ts";
import type { SimProcess } from "./process.ts";
import type { SimReception } from "./replication.ts";
import type { World } from "./world.ts";

export class SimAttachedGuest implements Readonly<GuestTakeoverOptions<SimReception>["attached"]> {
  readonly #world: World;
  readonly #host: SimHost;
  readonly #process: SimProcess;
  /** The epoch and term that the quorum granted. */
  #granted: EffectOf<"activate"> | undefined;
  #loading: Promise<void> | undefined;
  guest: SimGuest | undefined;
  readonly standbyStorage = [];

  constructor(world: World, host: SimHost, process: SimProcess) {
    this.#world = world;
    this.#host = host;
    this.#process = process;
    this.guest = host.guest;
  }

  get isWaiting(): boolean {
    return this.guest?.isAlive === true && (this.guest.isIncoming || this.#loading !== undefined);
  }

  /** Simulated clients retry, so input from before the takeover need not be retained. */
  keepInput(): void {
    return undefined;
  }

  notifyDiskSizes(): void {
    return undefined;
  }

  grant(granted: EffectOf<"activate">): void {
    this.#granted = granted;
  }

  syncAhead(): Promise<void> {
    return new Promise((resolve) => {
      const finish = (): void => this.#process.enter(resolve);
      const sync = (): void => (this.#host.disk.isSynced ? finish() : this.#host.syncLater(finish));
      this.#host.afterWrites(() => this.#process.enter(sync));
    });
  }

  async completeDisks(): Promise<boolean> {
    await this.syncAhead();
    return true;
  }

  /** The next engine finds a QEMU that has loaded its state as a paused guest. */
  load({ isBootOnly, device }: SimReception): Promise<void> {
    const { guest } = this;
    this.#loading ??= pause(this.#process.time, 3 + this.#world.random.below(40)).then(() => {
      if (guest?.isAlive !== true) {
        throw new Error("QEMU is gone");
      }
      if (!isBootOnly) {
        guest.load(device);
      }
    });
    return this.#loading;
  }

  async activate(received: SimReception): Promise<object> {
    const { session, isBootOnly } = received;
    const { random, checks } = this.#world;
    const { guest } = this;
    const { epoch = 0, term = 0 } = this.#granted ?? {};
    this.#world.log(() => `${this.#host.node}: activates epoch ${epoch} of ${session} for term ${term}`);
    await this.load(received);
    this.#loading = undefined;
    if (guest?.isAlive !== true) {
      throw new Error("QEMU is gone");
    }
    guest.setMode("held");
    guest.term = term;
    checks.checkActivation(this.#host, { session, epoch, term, ram: isBootOnly ? [] : guest.ram });
    if (isBootOnly) {
      guest.bootHere();
      checks.checkStart(this.#host, guest, "bootOfStandby");
    } else {
      checks.checkStart(this.#host, guest, "takeover");
    }
    guest.resume();
    await pause(this.#process.time, 5 * random.fraction());
    return {};
  }

  closeStandbyDisks(): Promise<void> {
    return Promise.resolve();
  }

  becomePrimary(): Promise<void> {
    return Promise.resolve();
  }
}
