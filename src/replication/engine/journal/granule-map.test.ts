import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import { GRANULE_BYTES } from "../disks/dirty-map.ts";
import { GranuleMap } from "./granule-map.ts";

/** The second disk begins in the middle of a part of the map, and is longer than two of them. */
const SIZES = [10 * GRANULE_BYTES + 1, 70_000 * GRANULE_BYTES, 512];

const run = fc
  .record({ disk: fc.nat(2), first: fc.nat(69_999), count: fc.oneof(fc.nat(40), fc.nat(70_000)) })
  .map(({ disk, first, count }) => {
    const granules = Math.ceil((SIZES[disk] ?? 0) / GRANULE_BYTES);
    return { disk, first: first % granules, count: Math.min(count, granules - (first % granules)) };
  });
type Run = { readonly disk: number; readonly first: number; readonly count: number };

function mark(map: GranuleMap, runs: readonly Run[]): GranuleMap {
  for (const { disk, first, count } of runs) {
    map.mark(disk, first * GRANULE_BYTES + 5, count * GRANULE_BYTES - 6);
  }
  return map;
}

/** As a MarksFile is described: bit i of byte j is granule 8 j + i, each disk from a new byte on. */
function encode(runs: readonly Run[]): Buffer {
  const parts = SIZES.map((bytes) => Buffer.alloc(Math.ceil(Math.ceil(bytes / GRANULE_BYTES) / 8)));
  for (const { disk, first, count } of runs) {
    for (let granule = first; granule < first + count; granule += 1) {
      const part = parts[disk];
      part?.writeUInt8((part[granule >> 3] ?? 0) | (1 << (granule & 7)), granule >> 3);
    }
  }
  return Buffer.concat(parts);
}

test("a map is laid out as couriers read it, however it was built", async () => {
  await fc.assert(
    fc.property(fc.array(run, { maxLength: 6 }), fc.array(run, { maxLength: 6 }), (some, others) => {
      const map = mark(new GranuleMap(SIZES), some);
      expect(map.encode().equals(encode(some))).toBe(true);
      const sum = map.createEmpty();
      sum.union(map);
      sum.union(mark(map.createEmpty(), others));
      const all = encode([...some, ...others]);
      expect(sum.encode().equals(all)).toBe(true);
      const read = map.createEmpty();
      read.decode(all);
      expect([read.markedBytes, read.encode().equals(all)]).toEqual([sum.markedBytes, true]);

      const file = map.encode();
      for (const { at, data } of map.listChanges(sum)) {
        file.set(data, at);
      }
      expect(file.equals(all)).toBe(true);
    }),
    { numRuns: 50 },
  );
});

test("markAll marks up to the last granule and not beyond", () => {
  const map = new GranuleMap(SIZES);
  map.markAll();
  expect(map.markedBytes).toBe((11 + 70_000 + 1) * GRANULE_BYTES);
  expect(map.mark(1, 5 * GRANULE_BYTES, 1)).toBe(false);
  expect(map.encode().subarray(0, 2)).toEqual(Buffer.of(0xff, 0x07));
});
