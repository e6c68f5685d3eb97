/**
 * What the vault lacks of this side's disks: all that was written since a point that it has.
 *
 * The time since then is cut into stretches, each with a map of what was written in it. A stretch begins where a piece for the
 * courier ends (source-port.ts), and where an epoch does. Once the vault has a point of the beginning of a stretch, all before it
 * is forgotten. It makes no difference which side's courier sent that point, because at the end of an epoch both sides'
 * disks hold the same.
 *
 * So the marks may cover more than the vault lacks, but never less.
 */
import { present } from "../../../lib/assert.ts";
import { type GranuleMap } from "./granule-map.ts";

export type Stretch = {
  readonly number: number;
  readonly written: GranuleMap;
  /** All that was written in later epochs of the session is in this stretch or a later one; Infinity: nobody knows. */
  afterEpoch: number;
};

/** All writes after the point are in the stretches from number `since` on. */
type Point = { readonly id: string; since: number; readonly isOffered?: true };

/** This is more stretches than a courier has in flight. Beyond it the oldest ones are merged. */
const STRETCHES_MAX = 8;
/** How many points are remembered. */
const POINTS_MAX = 32;
/** Unconfirmed points have their own limit, so that a vault that refuses many does not displace the confirmed ones. */
const OFFERED_MAX = 8;

export class ChangedBlocks {
  readonly #nothing: GranuleMap;
  readonly #stretches: Stretch[];
  #points: Point[];

  /** `before`: what an earlier engine has left. */
  constructor(nothing: GranuleMap, before?: { readonly written: GranuleMap; readonly points: readonly string[] }) {
    this.#nothing = nothing;
    this.#stretches = [{ number: 0, written: before?.written ?? nothing.fresh(), afterEpoch: Infinity }];
    this.#points = (before?.points ?? []).map((id) => ({ id, since: 0 }));
  }

  /** The ids of the points since which all writes are known. */
  get points(): readonly string[] {
    return this.#points.map(({ id }) => id);
  }

  /** The current stretch. */
  get now(): Stretch {
    return present(this.#stretches.at(-1), "there is always a stretch");
  }

  note(disk: number, offset: number, bytes: number): void {
    this.now.written.mark(disk, offset, bytes);
  }

  /** Begins a new stretch for the writes from now on. `afterEpoch` is the epoch that has just ended, if one has. */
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

  /** Whether at least `count` stretches begin at a known epoch. */
  hasEpochs(count: number): boolean {
    return this.#stretches.filter(({ afterEpoch }) => afterEpoch !== Infinity).length >= count;
  }

  /**
   * Notes that the vault has a point of the moment at which `stretch` began. Has no effect if a later point is known.
   */
  keep({ number }: Stretch, id: string): void {
    this.#keepSince(
      this.#stretches.findLast((each) => each.number <= number),
      id,
    );
  }

  /** Notes that the vault has a point of the end of `epoch`. Returns false if the writes since then are not known. */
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

  /** Notes that the vault has this point. Has no effect on an unknown one. */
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

  /** Forgets at which epochs the stretches began, because another session may count its epochs anew. */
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

  /** The union of all stretches. */
  sum(): GranuleMap {
    const sum = this.#nothing.fresh();
    for (const { written } of this.#stretches) {
      sum.union(written);
    }
    return sum;
  }
}
