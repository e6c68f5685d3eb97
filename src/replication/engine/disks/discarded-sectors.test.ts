import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { GRANULE_BYTES } from "./dirty-map.ts";
import { DiscardedSectors } from "./discarded-sectors.ts";

const SECTORS = (4 * GRANULE_BYTES) / 512;

test("exactly the sectors that were discarded and not written since are listed", async () => {
  const request = fc.record({ isDiscard: fc.boolean(), from: fc.nat(SECTORS - 1), count: fc.nat(SECTORS) });
  await fc.assert(
    fc.property(fc.array(request, { maxLength: 8 }), (requests) => {
      const discarded = new DiscardedSectors(SECTORS * 512);
      const expected = Array.from({ length: SECTORS }, () => false);
      for (const { isDiscard, from, count } of requests) {
        const range = { offset: from * 512, bytes: Math.min(count, SECTORS - from) * 512 };
        discarded[isDiscard ? "recordDiscard" : "recordWrite"](range);
        expected.fill(isDiscard, from, from + count);
      }
      const found = expected.map(() => false);
      for (const granule of [0, 1, 2, 3]) {
        const ranges = discarded.listRanges(granule);
        ranges.forEach(({ offset, bytes }) => found.fill(true, offset / 512, (offset + bytes) / 512));
        expect(discarded.granules.has(granule)).toBe(ranges.length > 0);
      }
      expect(found).toEqual(expected);
    }),
    { seed: 1, numRuns: 300 },
  );
});

test("the data that is written after all of a 2 TiB disk was discarded does not count", () => {
  const discarded = new DiscardedSectors(2 ** 41);
  discarded.recordDiscard({ offset: 0, bytes: 2 ** 41 });
  for (let offset = 2 ** 40; offset < 2 ** 40 + GRANULE_BYTES; offset += 4096) {
    discarded.recordWrite({ offset, bytes: 4096 });
  }
  expect(discarded.granules.dirtyCount).toBe(2 ** 41 / GRANULE_BYTES - 1);
});
