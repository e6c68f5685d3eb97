import { expect, test } from "@jest/globals";
import fc from "fast-check";
import { present } from "../../../lib/assert.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { GranuleMap } from "./granule-map.ts";
import { type Stretch, ChangedBlocks } from "./changed-blocks.ts";

const GRANULES = 24;

/** What happens to a side of a pair, and what it is told of the vault; `which` chooses among what there has been. */
type Step = { readonly tag: "write" | "cut" | "endEpoch" | "keep" | "hear" | "newSession" | "unseen"; which: number };

/** Beside what is looked at, all that was ever written, in its order. */
class Life {
  readonly lack = new ChangedBlocks(new GranuleMap([GRANULES * GRANULE_BYTES]));
  readonly #written: number[] = [];
  /** Pieces that a courier may still bring to the vault, and how much was written before they ended. */
  #cuts: { readonly next: Stretch; readonly count: number }[] = [];
  /** Of this session: how much was written before each epoch ended. */
  #epochs: { readonly epoch: number; readonly count: number }[] = [];
  #epoch = 0;
  readonly #points = new Map<string, number>();

  take({ tag, which }: Step): void {
    const { lack } = this;
    const id = `point-${this.#points.size}`;
    const count = this.#written.length;
    if (tag === "write") {
      this.#written.push(which % GRANULES);
      lack.note(0, (which % GRANULES) * GRANULE_BYTES, 1);
    } else if (tag === "cut") {
      this.#cuts.push({ next: lack.begin(), count });
    } else if (tag === "endEpoch") {
      this.#epoch += 1;
      this.#epochs.push({ epoch: this.#epoch, count });
      lack.begin(this.#epoch);
    } else if (tag === "keep" && this.#cuts.length > 0) {
      const cut = present(this.#cuts[which % this.#cuts.length], "a cut");
      this.#points.set(id, cut.count);
      lack.keep(cut.next, id);
    } else if (tag === "hear" && this.#epochs.length > 0) {
      const ended = present(this.#epochs[which % this.#epochs.length], "an epoch");
      this.#points.set(id, ended.count);
      lack.keepEpoch(ended.epoch, id);
    } else if (tag === "newSession") {
      this.#epochs = [];
      this.#epoch = 0; // The next one may count anew.
      lack.forgetEpochs();
    } else if (tag === "unseen") {
      this.#written.push(which % GRANULES);
      this.#cuts = []; // Their courier was sent away before.
      lack.forgetPoints();
    }
  }

  /** Granules that the vault lacks of a point that counts as known, and that nobody would send. */
  get forgotten(): readonly number[] {
    const marks = this.lack.sum().encode();
    const isMarked = (granule: number): boolean => ((marks[granule >> 3] ?? 0) & (1 << (granule & 7))) !== 0;
    const counts = this.lack.points.map((id) => present(this.#points.get(id), "a point that the vault has"));
    return this.#written.slice(Math.min(...counts, this.#written.length)).filter((granule) => !isMarked(granule));
  }
}

const tags = ["write", "write", "write", "cut", "cut", "endEpoch", "endEpoch", "keep", "hear"] as const;

test("[changed-blocks] in every order of events all that was written since a known point counts as lacking", () => {
  const step = fc.record({ tag: fc.constantFrom<Step["tag"]>(...tags, "newSession", "unseen"), which: fc.nat(1_000) });
  const known = { points: 0, shrunk: 0 };
  fc.assert(
    fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
      const life = new Life();
      for (const each of steps) {
        const before = life.lack.sum().markedBytes;
        life.take(each);
        expect(life.forgotten).toEqual([]);
        known.points += life.lack.points.length;
        known.shrunk += life.lack.sum().markedBytes < before ? 1 : 0;
      }
    }),
    { numRuns: 300 },
  );
  // Not because everything is forgotten, or nothing.
  expect(known.points).toBeGreaterThan(1_000);
  expect(known.shrunk).toBeGreaterThan(200);
});
