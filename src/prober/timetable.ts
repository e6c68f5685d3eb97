/**
 * When in each second a target is asked.
 *
 * Waking up costs more processor time than a request does, so targets share a slot. But an answer is not seen while the prober
 * works for other targets, so a slot takes only a fraction of a millisecond of work. Targets of one address get different slots,
 * lest they wait for each other in the guest.
 */
const SLOT_BITS = 6;
const SLOTS_COUNT = 2 ** SLOT_BITS;
/** What a request costs the prober, and what fits into one slot. */
export const WORK = { keptConnection: 1, newConnection: 5, handshake: 25 } as const;
const SLOT_WORK_MAX = 25;
/** Seconds vary in length by this share, so that a probe does not always meet the same moment of a guest's own rhythm. */
const JITTER = 0.05;

export type Turn = { readonly address: string; readonly work: number; readonly fire: () => void };

/** Slots are filled in an order that keeps those in use far apart: 0, 32, 16, 48, 8 and so on. */
const FILLING_ORDER = Array.from({ length: SLOTS_COUNT }, (_, index) =>
  Number.parseInt(index.toString(2).padStart(SLOT_BITS, "0").split("").reverse().join(""), 2),
);

export class Timetable {
  readonly #everyMs: number;
  readonly #slots = Array.from({ length: SLOTS_COUNT }, () => new Set<Turn>());
  #timer: NodeJS.Timeout | undefined;
  #cycleStartMs = 0;
  /** The slots before this one have had their turn in this cycle. */
  #next = 0;

  constructor(everyMs: number) {
    this.#everyMs = everyMs;
  }

  /** Fires `turn` once in each cycle, until the returned function is called. */
  add(turn: Turn): () => void {
    const slot = this.#choose(turn);
    slot.add(turn);
    if (this.#timer === undefined) {
      this.#cycleStartMs = performance.now();
      this.#next = 0;
      this.#wakeAt(this.#cycleStartMs, 0);
    }
    return () => {
      slot.delete(turn);
      if (this.#slots.every(({ size }) => size === 0)) {
        clearTimeout(this.#timer);
        this.#timer = undefined;
      }
    };
  }

  #choose({ address, work }: Turn): Set<Turn> {
    let best = { slot: new Set<Turn>(), cost: Infinity };
    for (const slot of FILLING_ORDER.flatMap((index) => this.#slots[index] ?? [])) {
      let cost = work;
      for (const other of slot) {
        cost += other.work + (other.address === address ? SLOT_WORK_MAX : 0);
      }
      if (cost <= SLOT_WORK_MAX) {
        return slot;
      }
      best = cost < best.cost ? { slot, cost } : best;
    }
    return best.slot;
  }

  #wakeAt(atMs: number, index: number): void {
    this.#timer = setTimeout(
      () => {
        // After a stall the later slots are put off too, instead of being fired all at once.
        this.#cycleStartMs += Math.max(0, performance.now() - atMs - this.#everyMs / SLOTS_COUNT);
        this.#next = index + 1;
        this.#planNext();
        for (const turn of this.#slots[index] ?? []) {
          turn.fire();
        }
      },
      Math.max(0, Math.ceil(atMs - performance.now())),
    );
  }

  #planNext(): void {
    let index = this.#slots.findIndex(({ size }, at) => at >= this.#next && size > 0);
    if (index < 0) {
      this.#cycleStartMs += this.#everyMs * (1 + JITTER * (2 * Math.random() - 1));
      index = this.#slots.findIndex(({ size }) => size > 0);
    }
    this.#wakeAt(this.#cycleStartMs + (index * this.#everyMs) / SLOTS_COUNT, index);
  }
}
