import { expect, test } from "@jest/globals";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";

const [MIB, GIB, TIB] = [2 ** 20, 2 ** 30, 2 ** 40];

function seeded(seed: number): (below: number) => number {
  let state = seed;
  return (below) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * below);
  };
}

const runsOf = (map: DirtyMap | undefined): { start: number; count: number }[] => [...(map?.listRuns() ?? [])];
const listGranules = (map: DirtyMap): number[] =>
  runsOf(map).flatMap(({ start, count }) => Array.from({ length: count }, (_, index) => start + index));

/** One write in each 2 GiB, which is the most that a map can be made to allocate. */
function scatter(map: DirtyMap): number[] {
  const offsets = Array.from(
    { length: Math.floor(map.diskBytes / (2 * GIB)) },
    (_, index) => index * 2 * GIB + 5 * MIB,
  );
  offsets.forEach((offset) => map.mark(offset, 1));
  return offsets.map((offset) => offset / GRANULE_BYTES);
}

test("the map of a small disk is exact, also after growth and encoding", () => {
  const random = seeded(1);
  let map = new DirtyMap(4 * GIB + 3 * GRANULE_BYTES + 512);
  const expected = new Set<number>();
  for (let step = 0; step < 600; step += 1) {
    // Near the borders of the parts and the end of the disk.
    const first = Math.max(0, random(3) * 32_768 + random(80) - 60);
    const count = 1 + random(20);
    const granules = Array.from({ length: count }, (_, index) => first + index);
    if (random(2) === 0) {
      map.mark(first * GRANULE_BYTES + 1, count * GRANULE_BYTES - 1);
      granules.filter((each) => each < map.granuleCount).forEach((each) => expected.add(each));
    } else {
      granules.forEach((each) => map.clear(each));
      granules.forEach((each) => expected.delete(each));
    }
    if (step % 100 === 99) {
      map = map.grownTo(map.diskBytes + GRANULE_BYTES);
      map = DirtyMap.decode(map.encode(), map.diskBytes) ?? new DirtyMap(0);
      expect(listGranules(map)).toEqual([...expected].sort((left, right) => left - right));
    }
    expect(map.dirtyCount).toBe(expected.size);
  }
});

test("a full map ends with the disk, and growth adds no marks", () => {
  const map = new DirtyMap(2 * GIB + 3 * GRANULE_BYTES);
  map.markAll();
  const grown = map.grownTo(5 * GIB);
  for (const each of [map, grown]) {
    expect([each.dirtyCount, runsOf(each), each.next(32_771)]).toEqual([32_771, [{ start: 0, count: 32_771 }], -1]);
  }
  map.clearAll();
  expect([map.dirtyCount, map.next(0), map.has(7)]).toEqual([0, -1, false]);
});

test("the map of 64 TiB takes 17 MiB at most, loses no mark, and adds less than 1 MiB to each", () => {
  const before = process.memoryUsage().arrayBuffers;
  const map = new DirtyMap(64 * TIB);
  const granules = scatter(map);
  expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(17 * MIB);
  expect(map.memoryBytes).toBeLessThan(17 * MIB);
  expect(granules.filter((granule) => !map.has(granule))).toEqual([]);
  expect(map.dirtyCount).toBeLessThanOrEqual(16 * granules.length);
});

test("a copy empties a coarsened map, and visits every mark, including those made meanwhile", () => {
  const map = new DirtyMap(4 * TIB + 100 * GIB + 3 * GRANULE_BYTES);
  const missing = new Set([...scatter(map), map.granuleCount - 1]);
  map.mark(map.diskBytes - 1, 1);
  const decoded = DirtyMap.decode(map.encode(), map.diskBytes);
  expect([decoded?.dirtyCount, runsOf(decoded)]).toEqual([map.dirtyCount, runsOf(map)]);
  const random = seeded(2);
  // The copy starts in a coarse part, so that another part has to give up its fine bitmap.
  let granule = map.next((4 * TIB) / GRANULE_BYTES);
  for (let step = 0; granule >= 0 && step < 100_000; step += 1) {
    map.clear(granule);
    missing.delete(granule);
    if (step < 500) {
      const written = random(map.granuleCount);
      map.mark(written * GRANULE_BYTES, 1);
      missing.add(written);
    }
    granule = map.next(granule) >= 0 ? map.next(granule) : map.next(0);
  }
  expect([granule, map.dirtyCount, missing.size]).toEqual([-1, 0, 0]);
});

test("an encoded map has no clean parts", () => {
  const measure = (offset: number): number => {
    const map = new DirtyMap(TIB);
    map.mark(offset, 1);
    return map.encode().length;
  };
  expect(measure(TIB - 1)).toBe(measure(0));
});

test("a map that is damaged, truncated or of another disk is not decoded", () => {
  const map = new DirtyMap(GIB);
  map.mark(0, 1);
  const encoded = map.encode();
  const droppedBit = Buffer.from(encoded).fill(0, 24, 25);
  expect(runsOf(DirtyMap.decode(encoded, GIB))).toEqual([{ start: 0, count: 1 }]);
  expect(DirtyMap.decode(encoded, 2 * GIB)).toBeUndefined();
  for (const damaged of [droppedBit, encoded.subarray(0, -1), encoded.subarray(0, 16), Buffer.alloc(0)]) {
    expect(DirtyMap.decode(damaged, GIB)).toBeUndefined();
  }
});
