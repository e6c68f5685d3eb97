import { expect, test } from "@jest/globals";
import * as fc from "fast-check";
import {
  aDisputedRanges,
  describeDispute,
  encodeResyncRequest,
  isInRanges,
  mayServeResync,
  mergeRanges,
} from "./dispute.ts";

const at = (offset: number, bytes: number, disk = "data") => ({ disk, offset, bytes });

test("ranges that touch or overlap are joined, but only on the same disk", () => {
  const ranges = [at(30, 5), at(0, 10), at(10, 10, "log"), at(10, 10), at(12, 2), at(21, 1)];
  expect(mergeRanges(ranges)).toEqual([at(0, 20), at(21, 1), at(30, 5), at(10, 10, "log")]);
});

test("of too many ranges, the closest are joined", () => {
  const far = Array.from({ length: 64 }, (_, index) => at(index * 1000, 10));
  expect(mergeRanges(far)).toEqual(far);
  expect(mergeRanges([...far, at(5020, 10)])).toEqual(far.with(5, at(5000, 30)));
});

test("any ranges fit into a replica record, and stay covered", async () => {
  const range = fc.record({
    disk: fc.constantFrom("a", "b", "c"),
    offset: fc.nat(2 ** 31),
    bytes: fc.constant(65_536),
  });
  await fc.assert(
    fc.property(fc.array(range, { maxLength: 500, size: "max" }), (ranges) => {
      const merged = aDisputedRanges(mergeRanges(ranges), "ranges");
      expect(merged.length).toBeLessThanOrEqual(64);
      const isCovered = ({ disk, offset, bytes }: (typeof ranges)[number]) =>
        isInRanges(merged, disk, offset) && isInRanges(merged, disk, offset + bytes - 1);
      expect(ranges.every(isCovered)).toBe(true);
    }),
    { seed: 1, numRuns: 30 },
  );
});

test("a range ends before its last offset, and belongs to one disk", () => {
  const ranges = [at(10, 10), at(0, 100, "log")];
  expect([9, 10, 19, 20].map((offset) => isInRanges(ranges, "data", offset))).toEqual([false, true, true, false]);
});

test("the description names the disks and places", () => {
  expect(describeDispute([at(4096, 1024), at(8192, 512), at(0, 2048, "log")])).toContain(
    "differ in up to 2 KiB of disk data from byte 4096 and in up to 2 KiB of disk log from byte 0,",
  );
  expect(describeDispute([])).toContain("the replicas differ, and");
});

test("ranges on different disks are never joined, and the description stays short", () => {
  const ranges = Array.from({ length: 66 }, (_, index) => at(0, 512, `disk${index}`));
  expect(mergeRanges(ranges)).toEqual(ranges);
  expect(describeDispute(ranges).match(/of disk/g)).toHaveLength(4);
});

test("only the chosen node serves a request that ends a dispute", () => {
  const serve = (kept?: string) => ["a", "aa"].map((node) => mayServeResync(encodeResyncRequest("now", kept), node));
  expect([serve(), serve("a"), serve("aa")]).toEqual([
    [true, true],
    [true, false],
    [false, true],
  ]);
  expect([encodeResyncRequest("now", undefined), encodeResyncRequest("now", "a")]).toEqual(["now", "now keep=a"]);
});
