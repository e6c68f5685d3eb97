/**
 * Changed block tracking for the vault: everything written to this side's disks since a point that the vault has.
 *
 * The time since then is divided into intervals, each with its own bitmap. An interval begins at the end of a courier's
 * segment (source-port.ts) or of an epoch. Once the vault has a point for the start of an interval, all earlier ones
 * are dropped. It does not matter which side's courier sent that point, because both sides' disks are identical at the
 * end of an epoch.
 *
 * So the marks may cover more than the vault is missing, but never less.
 */
import { present } from "../../../lib/assert.ts";
import { type GranuleMap } from "./granule-map.ts";

export type Stretch = {
  readonly number: number;
  readonly written: GranuleMap;
  /** All writes of the session's later epochs are in this interval or a later one; Infinity if unknown. */
  afterEpoch: number;
};

/** All writes after the point are in the intervals from number `since` on. */
type Point = { readonly id: string; since: number; readonly isOffered?: true };

/** More intervals than a courier has in flight. Beyond it the oldest ones are merged. */
const STRETCHES_MAX = 8;
const POINTS_MAX = 32;
/** Unconfirmed points have their own limit, so that a vault that refuses many does not displace the confirmed ones. */
const OFFERED_MAX = 8;

export class ChangedBlocks {
  readonly #nothing: GranuleMap;
  readonly #stretches: Stretch[];
  #points: Point[];

  /** `before` is the state saved by a previous engine. */
  constructor(nothing: GranuleMap, before?: { readonly written: GranuleMap; readonly points: readonly string[] }) {
    this.#nothing = nothing;
    this.#stretches = [{ number: 0, written: before?.written ?? nothing.fresh(), afterEpoch: Infinity }];
    this.#points = (before?.points ?? []).map((id) => ({ id, since: 0 }));
  }

  /** The ids of the points since which all writes are known. */
  get points(): readonly string[] {
    return this.#points.map(({ id }) => id);
  }

  get now(): Stretch {
    return present(this.#stretches.at(-1), "there is always an interval");
  }

  note(disk: number, offset: number, bytes: number): void {
    this.now.written.mark(disk, offset, bytes);
  }

  /** Begins a new interval for the writes from now on. `afterEpoch` is the epoch that has just ended, if one has. */
  begin(afterEpoch = Infinity): Stretch {
    const stretch = { number: this.now.number + 1, written: this.#nothing.fresh(), afterEpoch };
    this.#stretches.push(stretch);
    if (this.#stretches.length > STRETCHES_MAX) {
      this.#joinOldest();
    }
    return stretch;
  }

  #joinOldest(): void {
    const [first, second] = this.#stretches;
    if (first === undefined || second === undefined) {
      return;
    }
    first.written.union(second.written);
    this.#stretches.splice(1, 1);
    for (const point of this.#points.filter(({ since }) => since === second.number)) {
      point.since = first.number;
    }
  }

  /** True if at least `count` intervals begin at a known epoch. */
  hasEpochs(count: number): boolean {
    return this.#stretches.filter(({ afterEpoch }) => afterEpoch !== Infinity).length >= count;
  }

  /**
   * Records that the vault has a point of the moment at which `stretch` began. Has no effect if a later point is known.
   */
  keep({ number }: Stretch, id: string): void {
    this.#keepSince(
      this.#stretches.findLast((each) => each.number <= number),
      id,
    );
  }

  /** Records that the vault has a point of the end of `epoch`. Returns false if the writes since then are not known. */
  keepEpoch(epoch: number, id: string): boolean {
    const stretch = this.#stretches.findLast(({ afterEpoch }) => afterEpoch <= epoch);
    this.#keepSince(stretch, id);
    return stretch !== undefined;
  }

  /** Like {@link keep}, for a point that the vault may or may not get. No marks are dropped. */
  offer({ number }: Stretch, id: string): void {
    this.#offerSince(
      this.#stretches.findLast((each) => each.number <= number),
      id,
    );
  }

  offerEpoch(epoch: number, id: string): void {
    this.#offerSince(
      this.#stretches.findLast(({ afterEpoch }) => afterEpoch <= epoch),
      id,
    );
  }

  /** Records that the vault has this point. Has no effect on an unknown one. */
  confirm(id: string): void {
    const since = this.#points.find((point) => point.id === id)?.since;
    this.#keepSince(
      this.#stretches.find(({ number }) => number === since),
      id,
    );
  }

  #offerSince(stretch: Stretch | undefined, id: string): void {
    if (stretch !== undefined) {
      const all: Point[] = [...this.#points, { id, since: stretch.number, isOffered: true }];
      this.#points = [
        ...all.filter(({ isOffered }) => isOffered !== true).slice(-POINTS_MAX),
        ...all.filter(({ isOffered }) => isOffered === true).slice(-OFFERED_MAX),
      ];
    }
  }

  #keepSince(stretch: Stretch | undefined, id: string): void {
    if (stretch === undefined) {
      return;
    }
    this.#stretches.splice(0, this.#stretches.indexOf(stretch));
    const others = this.#points.filter((each) => each.id !== id && each.since >= stretch.number);
    this.#points = [...others, { id, since: stretch.number }].slice(-POINTS_MAX);
  }

  /** Clears the intervals' epoch numbers, because a new session may restart the count. */
  forgetEpochs(): void {
    for (const stretch of this.#stretches) {
      stretch.afterEpoch = Infinity;
    }
  }

  /** Forgets all points after writes were missed, so that the next courier compares whole disks. */
  forgetPoints(): void {
    this.begin();
    this.#stretches.splice(0, this.#stretches.length - 1);
    this.#points = [];
  }

  /** The union of all intervals. */
  sum(): GranuleMap {
    const sum = this.#nothing.fresh();
    for (const { written } of this.#stretches) {
      sum.union(written);
    }
    return sum;
  }
}
