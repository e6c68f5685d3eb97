/**
 * Probe scheduler: assigns each target a slot within the probe interval of one second.
 *
 * A wake-up costs more CPU time than a request, so targets share a slot. But a response is not seen while the prober
 * works on other targets, so only about a millisecond of work starts at once, and the rest of a slot a little later.
 * Targets with the same address get different slots, so that they do not wait for each other in the guest.
 */
const SLOT_BITS = 6;
const SLOTS_COUNT = 2 ** SLOT_BITS;
/** Relative CPU cost of a request, and the maximum cost that is started at once. */
export const REQUEST_COST = { nothing: 0, reusedConnection: 1, newConnection: 5, handshake: 25 } as const;
const BURST_COST_MAX = 25;
/** Pause between bursts while targets wait, as a fraction of the interval. */
const BURST_PAUSE = 0.005;
/** Intervals vary in length by this fraction, so that a probe does not lock to periodic activity in the guest. */
const JITTER = 0.05;

export type ScheduledTarget = {
  /** The current cost of `fire`, as one of {@link REQUEST_COST}. */
  readonly work: number;
  fire(): void;
};

/** Slots are filled in an order that keeps those in use far apart: 0, 32, 16, 48, 8 and so on. */
const FILLING_ORDER = Array.from({ length: SLOTS_COUNT }, (_, index) =>
  Number.parseInt(index.toString(2).padStart(SLOT_BITS, "0").split("").reverse().join(""), 2),
);

export class ProbeScheduler {
  readonly #intervalMs: number;
  /** Each slot has the addresses of its targets. */
  readonly #slots = Array.from({ length: SLOTS_COUNT }, () => new Map<ScheduledTarget, string>());
  readonly #due = new Set<ScheduledTarget>();
  #slotTimer: NodeJS.Timeout | undefined;
  #burstTimer: NodeJS.Timeout | undefined;
  #cycleStartMs = 0;

  constructor(intervalMs: number) {
    this.#intervalMs = intervalMs;
  }

  /** Fires `target` once per interval, until the returned function is called. */
  add(target: ScheduledTarget, address: string): () => void {
    const slot = this.#choose(address);
    slot.set(target, address);
    if (this.#slotTimer === undefined) {
      this.#cycleStartMs = performance.now();
      this.#scheduleFrom(0);
    }
    return () => {
      slot.delete(target);
      this.#due.delete(target);
      if (this.#slots.every(({ size }) => size === 0)) {
        clearTimeout(this.#slotTimer);
        this.#slotTimer = undefined;
      }
    };
  }

  /** The first slot with capacity and without the address, or else the emptiest one. */
  #choose(address: string): Map<ScheduledTarget, string> {
    const slots = FILLING_ORDER.flatMap((index) => this.#slots[index] ?? []);
    const free = slots.find((slot) => slot.size < BURST_COST_MAX && ![...slot.values()].includes(address));
    return free ?? slots.reduce((emptiest, slot) => (slot.size < emptiest.size ? slot : emptiest));
  }

  #scheduleFrom(first: number): void {
    let index = this.#slots.findIndex(({ size }, at) => at >= first && size > 0);
    if (index < 0) {
      this.#cycleStartMs += this.#intervalMs * (1 + JITTER * (2 * Math.random() - 1));
      index = this.#slots.findIndex(({ size }) => size > 0);
    }
    const slotMs = this.#intervalMs / SLOTS_COUNT;
    const atMs = this.#cycleStartMs + index * slotMs;
    const wake = (): void => {
      // After a stall the later slots are postponed too, instead of catching up.
      this.#cycleStartMs += Math.max(0, performance.now() - atMs - slotMs);
      this.#scheduleFrom(index + 1);
      for (const target of this.#slots[index]?.keys() ?? []) {
        this.#due.add(target);
      }
      if (this.#burstTimer === undefined) {
        this.#fireBurst();
      }
    };
    this.#slotTimer = setTimeout(wake, Math.max(0, Math.ceil(atMs - performance.now())));
  }

  readonly #fireBurst = (): void => {
    this.#burstTimer = undefined;
    let work = 0;
    for (const target of this.#due) {
      work += target.work;
      if (work > BURST_COST_MAX) {
        this.#burstTimer = setTimeout(this.#fireBurst, BURST_PAUSE * this.#intervalMs);
        return;
      }
      this.#due.delete(target);
      target.fire();
    }
  };
}
