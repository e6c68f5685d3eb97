import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { ReceivedWrites } from "./received-writes.ts";

const BYTES = 2 * 2 ** 40;

test("every write after the position is marked, whenever older ones are forgotten", async () => {
  const step = fc.oneof(fc.constant("rotate"), fc.array(fc.nat(BYTES / GRANULE_BYTES - 1), { maxLength: 2 }));
  await fc.assert(
    fc.property(fc.array(step), (steps) => {
      const received = new ReceivedWrites(1);
      const epochs: number[][] = [[], []];
      for (const granules of steps) {
        if (granules === "rotate") {
          received.rotate();
        } else {
          granules.forEach((granule) => received.mark(0, BYTES, granule * GRANULE_BYTES, 512));
          received.onCommitted(epochs.push(granules) - 1);
        }
      }
      const [marks, later] = [received.read(0, BYTES), new Set(epochs.slice(received.sinceEpoch + 1).flat())];
      expect([...later].filter((granule) => !marks.has(granule))).toEqual([]);
      expect(marks.dirtyCount).toBe(later.size);
    }),
  );
});

test("the position of an idle VM stays at its last write, as that of its activity log does", () => {
  const received = new ReceivedWrites(1);
  received.mark(0, BYTES, 0, 512);
  for (let epoch = 2; epoch < 9; epoch += 1) {
    received.onCommitted(epoch);
    received.rotate();
  }
  expect([received.sinceEpoch, received.read(0, BYTES).dirtyCount]).toEqual([2, 0]);
});
