import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { present } from "../../../lib/assert.ts";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { GranuleMap } from "./granule-map.ts";
import { type WriteInterval, ChangedBlocks } from "./changed-blocks.ts";

const GRANULES = 24;

/** An event on one side of a pair, or a report about the vault; `which` selects among earlier cuts or epochs. */
type Step = {
  readonly tag: "write" | "cut" | "endEpoch" | "commit" | "peerCommit" | "newSession" | "unseen";
  which: number;
};

/** The tracker under test, together with a complete ordered history of writes. */
class Model {
  readonly changedBlocks = new ChangedBlocks(new GranuleMap([GRANULES * GRANULE_BYTES]));
  readonly #written: number[] = [];
  /** Segments that a courier may still deliver, with the number of writes before each ended. */
  #cuts: { readonly next: WriteInterval; readonly count: number }[] = [];
  /** The number of writes before each epoch of this session ended. */
  #epochs: { readonly epoch: number; readonly count: number }[] = [];
  #epoch = 0;
  readonly #points = new Map<string, number>();

  take({ tag, which }: Step): void {
    const { changedBlocks } = this;
    const id = `point-${this.#points.size}`;
    const count = this.#written.length;
    if (tag === "write") {
      this.#written.push(which % GRANULES);
      changedBlocks.mark(0, (which % GRANULES) * GRANULE_BYTES, 1);
    } else if (tag === "cut") {
      this.#cuts.push({ next: changedBlocks.begin(), count });
    } else if (tag === "endEpoch") {
      this.#epoch += 1;
      this.#epochs.push({ epoch: this.#epoch, count });
      changedBlocks.begin(this.#epoch);
    } else if (tag === "commit" && this.#cuts.length > 0) {
      const cut = present(this.#cuts[which % this.#cuts.length], "a cut");
      this.#points.set(id, cut.count);
      changedBlocks.commit(cut.next, id);
    } else if (tag === "peerCommit" && this.#epochs.length > 0) {
      const ended = present(this.#epochs[which % this.#epochs.length], "an epoch");
      this.#points.set(id, ended.count);
      changedBlocks.commitEpoch(ended.epoch, id);
    } else if (tag === "newSession") {
      this.#epochs = [];
      this.#epoch = 0; // The next session may restart the count.
      changedBlocks.resetEpochs();
    } else if (tag === "unseen") {
      this.#written.push(which % GRANULES);
      this.#cuts = []; // Their courier was disconnected earlier.
      changedBlocks.clearPoints();
    }
  }

  /** Granules that have changed since a known point but would not be sent. */
  get forgotten(): readonly number[] {
    const marks = this.changedBlocks.allMarks().encode();
    const isMarked = (granule: number): boolean => ((marks[granule >> 3] ?? 0) & (1 << (granule & 7))) !== 0;
    const counts = this.changedBlocks.points.map((id) => present(this.#points.get(id), "a point that the vault has"));
    return this.#written.slice(Math.min(...counts, this.#written.length)).filter((granule) => !isMarked(granule));
  }
}

const tags = ["write", "write", "write", "cut", "cut", "endEpoch", "endEpoch", "commit", "peerCommit"] as const;

test("[changed-blocks] in every order of events all that was written since a known point counts as changed", async () => {
  const step = fc.record({ tag: fc.constantFrom<Step["tag"]>(...tags, "newSession", "unseen"), which: fc.nat(1_000) });
  const known = { points: 0, shrunk: 0 };
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 80, size: "max" }), (steps) => {
      const model = new Model();
      for (const each of steps) {
        const before = model.changedBlocks.allMarks().markedBytes;
        model.take(each);
        expect(model.forgotten).toEqual([]);
        known.points += model.changedBlocks.points.length;
        known.shrunk += model.changedBlocks.allMarks().markedBytes < before ? 1 : 0;
      }
    }),
    { numRuns: 300 },
  );
  // Guards against passing trivially by forgetting everything or nothing.
  expect(known.points).toBeGreaterThan(1_000);
  expect(known.shrunk).toBeGreaterThan(200);
});

test("when a disk grows, the points and the marks of all disks stay, and only the new part is added", () => {
  const [granule, tebibyte] = [2 ** 16, 2 ** 40];
  const before = [tebibyte + 512, tebibyte];
  const blocks = new ChangedBlocks(new GranuleMap(before));
  blocks.commit(blocks.begin(), "first");
  blocks.mark(0, granule, 1);
  blocks.mark(1, 5 * granule, 1);
  const cut = blocks.begin();
  blocks.grow(before, [2 * tebibyte, tebibyte]);
  const marks = blocks.allMarks();
  expect([marks.has(0, 1), marks.has(1, 5), marks.markedBytes]).toEqual([true, true, tebibyte + 2 * granule]);
  expect(blocks.points).toEqual(["first"]);
  blocks.commit(cut, "cut before the growth");
  expect(blocks.allMarks().markedBytes).toBe(tebibyte);
});
