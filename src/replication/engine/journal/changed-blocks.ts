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
import type { GranuleMap } from "./granule-map.ts";

export type WriteInterval = {
  readonly number: number;
  readonly written: GranuleMap;
  /** All writes of the session's later epochs are in this interval or a later one; Infinity if unknown. */
  afterEpoch: number;
};

/** All writes after the point are in the intervals from number `since` on. */
type Point = { readonly id: string; since: number; readonly isOffered?: true };

/** More intervals than a courier has in flight. Beyond it the oldest ones are merged. */
const INTERVALS_MAX = 8;
const POINTS_MAX = 32;
/** Unconfirmed points have their own limit, so that a vault that refuses many does not displace the confirmed ones. */
const OFFERED_MAX = 8;

export class ChangedBlocks {
  #emptyMap: GranuleMap;
  #intervals: WriteInterval[];
  #points: Point[];

  /** `saved` is the state saved by a previous engine. */
  constructor(emptyMap: GranuleMap, saved?: { readonly written: GranuleMap; readonly points: readonly string[] }) {
    this.#emptyMap = emptyMap;
    this.#intervals = [{ number: 0, written: saved?.written ?? emptyMap.createEmpty(), afterEpoch: Infinity }];
    this.#points = (saved?.points ?? []).map((id) => ({ id, since: 0 }));
  }

  /** The ids of the points since which all writes are known. */
  get points(): readonly string[] {
    return this.#points.map(({ id }) => id);
  }

  get current(): WriteInterval {
    return present(this.#intervals.at(-1), "there is always an interval");
  }

  mark(disk: number, offset: number, bytes: number): void {
    this.current.written.mark(disk, offset, bytes);
  }

  /** Follows disks that have grown from the sizes `before`. The points stay valid, and the new parts count as written. */
  grow(before: readonly number[], after: readonly number[]): void {
    this.#emptyMap = this.#emptyMap.grownTo(after);
    this.#intervals = this.#intervals.map((interval) => ({ ...interval, written: interval.written.grownTo(after) }));
    before.forEach((bytes, disk) => this.mark(disk, bytes, (after[disk] ?? 0) - bytes));
  }

  /** Begins a new interval for the writes from now on. `afterEpoch` is the epoch that has just ended, if one has. */
  begin(afterEpoch = Infinity): WriteInterval {
    const interval = { number: this.current.number + 1, written: this.#emptyMap.createEmpty(), afterEpoch };
    this.#intervals.push(interval);
    if (this.#intervals.length > INTERVALS_MAX) {
      this.#mergeOldest();
    }
    return interval;
  }

  #mergeOldest(): void {
    const [first, second] = this.#intervals;
    if (first === undefined || second === undefined) {
      return;
    }
    first.written.union(second.written);
    this.#intervals.splice(1, 1);
    for (const point of this.#points.filter(({ since }) => since === second.number)) {
      point.since = first.number;
    }
  }

  /** True if at least `count` intervals begin at a known epoch. */
  hasEpochs(count: number): boolean {
    return this.#intervals.filter(({ afterEpoch }) => afterEpoch !== Infinity).length >= count;
  }

  /**
   * Records that the vault has a point for the start of the interval. Has no effect if a later point is known.
   */
  commit({ number }: WriteInterval, id: string): void {
    this.#commitSince(
      this.#intervals.findLast((each) => each.number <= number),
      id,
    );
  }

  /** Records that the vault has a point for the end of `epoch`. Returns false if the writes since then are not known. */
  commitEpoch(epoch: number, id: string): boolean {
    const interval = this.#intervals.findLast(({ afterEpoch }) => afterEpoch <= epoch);
    this.#commitSince(interval, id);
    return interval !== undefined;
  }

  /** Like {@link commit}, for a point that the vault may or may not get. No marks are dropped. */
  offer({ number }: WriteInterval, id: string): void {
    this.#offerSince(
      this.#intervals.findLast((each) => each.number <= number),
      id,
    );
  }

  offerEpoch(epoch: number, id: string): void {
    this.#offerSince(
      this.#intervals.findLast(({ afterEpoch }) => afterEpoch <= epoch),
      id,
    );
  }

  /** Records that the vault has this point. Has no effect on an unknown one. */
  confirm(id: string): void {
    const since = this.#points.find((point) => point.id === id)?.since;
    this.#commitSince(
      this.#intervals.find(({ number }) => number === since),
      id,
    );
  }

  #offerSince(interval: WriteInterval | undefined, id: string): void {
    if (interval !== undefined) {
      const all: Point[] = [...this.#points, { id, since: interval.number, isOffered: true }];
      this.#points = [
        ...all.filter(({ isOffered }) => isOffered !== true).slice(-POINTS_MAX),
        ...all.filter(({ isOffered }) => isOffered === true).slice(-OFFERED_MAX),
      ];
    }
  }

  #commitSince(interval: WriteInterval | undefined, id: string): void {
    if (interval === undefined) {
      return;
    }
    this.#intervals.splice(0, this.#intervals.indexOf(interval));
    const others = this.#points.filter((each) => each.id !== id && each.since >= interval.number);
    this.#points = [...others, { id, since: interval.number }].slice(-POINTS_MAX);
  }

  /** Clears the intervals' epoch numbers, because a new session may restart the count. */
  resetEpochs(): void {
    for (const interval of this.#intervals) {
      interval.afterEpoch = Infinity;
    }
  }

  /** Clears all points after writes were missed, so that the next courier compares whole disks. */
  clearPoints(): void {
    this.begin();
    this.#intervals.splice(0, this.#intervals.length - 1);
    this.#points = [];
  }

  /** The union of all intervals. */
  allMarks(): GranuleMap {
    const allMarks = this.#emptyMap.createEmpty();
    for (const { written } of this.#intervals) {
      allMarks.union(written);
    }
    return allMarks;
  }
}
