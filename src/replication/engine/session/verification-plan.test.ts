import { expect, test } from "@jest/globals";
import { present } from "../../../lib/assert.ts";
import { areaOfDisk, MEMORY_AREA, WIRE_GRANULE_BYTES, WIRE_PAGE_BYTES } from "../../core/frames.ts";
import {
  type Difference,
  recordComparison,
  percentVerified,
  planPart,
  startVerification,
  type VerificationState,
} from "./verification-plan.ts";

const PAGES = 10;
const memory = { area: MEMORY_AREA, component: "memory", bytes: PAGES * WIRE_PAGE_BYTES } as const;
const diskBytes = 2 * WIRE_GRANULE_BYTES + 512;
const disk = { area: areaOfDisk(0), component: "disk/system", bytes: diskBytes } as const;
const ANY = Number.MAX_SAFE_INTEGER;

const differ = (unit: number, change: Partial<Difference> = {}): Difference => ({
  offset: unit * WIRE_PAGE_BYTES,
  isCertain: true,
  isDiscarded: false,
  mayCopy: true,
  ...change,
});

/** Runs the planned comparisons, each with the next list of differences, and then without differences to the end. */
function runComparisons(
  start: VerificationState,
  comparisons: readonly (readonly Difference[])[],
): {
  readonly state: VerificationState;
  readonly copied: readonly (readonly number[])[];
  readonly comparisonsCount: number;
} {
  let state = start;
  const copied: (readonly number[])[] = [];
  let comparisonsCount = 0;
  for (let part = planPart(state, ANY); part !== undefined; part = planPart(state, ANY)) {
    const found = recordComparison(state, {
      part,
      comparedBytes: part.bytes,
      differences: comparisons[comparisonsCount] ?? [],
    });
    comparisonsCount += 1;
    state = found.state;
    copied.push(found.copyAgain.map((offset) => offset / WIRE_PAGE_BYTES));
  }
  return { state, copied, comparisonsCount };
}

const page = WIRE_PAGE_BYTES;

test.each([
  { what: "equal", comparisons: [], copied: [[]], found: [0, 0, 0] },
  { what: "a difference that is seen once only", comparisons: [[differ(3)]], copied: [[], []], found: [0, 0, 0] },
  {
    what: "a fault that is repaired",
    comparisons: [[differ(3)], [differ(3)]],
    copied: [[], [3], []],
    found: [page, 0, 0],
  },
  {
    what: "a fault that stays",
    comparisons: [[differ(3)], [differ(3)], [differ(3)]],
    copied: [[], [3], []],
    found: [page, page, 0],
  },
  {
    what: "three faults, of which one was suspected later",
    comparisons: [[differ(3), differ(5)], [differ(3), differ(4), differ(5)], [differ(4)]],
    copied: [[], [3, 5], [4], []],
    found: [3 * page, 0, 0],
  },
  {
    what: "a discarded page: copied again, and no fault",
    comparisons: [[differ(3, { isDiscarded: true })]],
    copied: [[3], []],
    found: [0, 0, 0],
  },
  {
    what: "a page that the guest writes to now and then",
    comparisons: [[differ(3, { isCertain: false })], [differ(3, { isCertain: false })], [differ(3)]],
    copied: [[], [], [3], []],
    found: [page, 0, 0],
  },
  {
    what: "a page that the guest always writes to",
    comparisons: Array.from({ length: 50 }, () => [differ(3, { isCertain: false })]),
    copied: Array.from({ length: 16 }, (_, index) => (index === 7 ? [3] : [])),
    found: [0, 0, page],
  },
  {
    what: "a fault at a page that the guest always writes to",
    comparisons: Array.from({ length: 8 }, () => [differ(3, { isCertain: false })]),
    copied: Array.from({ length: 9 }, (_, index) => (index === 7 ? [3] : [])),
    found: [page, 0, 0],
  },
])("$what", ({ comparisons, copied, found }) => {
  const { state, copied: all } = runComparisons(startVerification([memory]), comparisons);
  const { differingBytes, leftBytes, unknownBytes } = state.findings[0] ?? {};
  expect(all).toEqual(copied);
  expect([differingBytes, leftBytes, unknownBytes]).toEqual(found);
});

test("memory and disks come one after the other, in parts, as far as the standby got", () => {
  let state = startVerification([{ ...memory, bytes: 0 }, memory, disk]);
  const seen: unknown[] = [];
  for (let part = planPart(state, 6 * page); part !== undefined; part = planPart(state, 6 * page)) {
    const comparedBytes = Math.min(part.bytes, part.area === MEMORY_AREA ? 4 * page : ANY);
    seen.push([part.area, part.offset / page, comparedBytes, percentVerified(state)]);
    ({ state } = recordComparison(state, { part, comparedBytes, differences: [] }));
  }
  const percentAt = (bytes: number): number => Math.floor((100 * bytes) / (memory.bytes + diskBytes));
  expect(seen.slice(0, 4)).toEqual([
    [MEMORY_AREA, 0, 4 * page, 0],
    [MEMORY_AREA, 4, 4 * page, percentAt(4 * page)],
    [MEMORY_AREA, 8, 2 * page, percentAt(8 * page)],
    [areaOfDisk(0), 0, 6 * page, percentAt(10 * page)],
  ]);
  expect(percentVerified(state)).toBe(100);
});

test("units that the standby had no time to hash stay suspect", () => {
  const suspected = recordComparison(startVerification([memory]), {
    part: { area: MEMORY_AREA, offset: 0, bytes: memory.bytes },
    comparedBytes: memory.bytes,
    differences: [differ(2), differ(7)],
  }).state;
  const part = planPart(suspected, ANY);
  expect(part).toEqual({ area: MEMORY_AREA, offset: 2 * page, bytes: 6 * page });
  const { state } = recordComparison(suspected, {
    part: present(part, "a part"),
    comparedBytes: page,
    differences: [],
  });
  expect([...state.suspects.keys()]).toEqual([7 * page]);
});

test("a standby that differs everywhere is repaired in small batches", () => {
  const pages = 3_000;
  const all = Array.from({ length: pages }, (_, unit) => differ(unit));
  let state = startVerification([{ ...memory, bytes: pages * page }]);
  const copied: number[] = [];
  let wrong = new Set(all.map(({ offset }) => offset));
  for (let part = planPart(state, ANY); part !== undefined; part = planPart(state, ANY)) {
    const { offset: from, bytes } = part;
    const differences = all.filter(({ offset }) => wrong.has(offset) && offset >= from && offset < from + bytes);
    const found = recordComparison(state, { part, comparedBytes: bytes, differences });
    state = found.state;
    copied.push(found.copyAgain.length);
    wrong = new Set([...wrong].filter((offset) => !found.copyAgain.includes(offset)));
  }
  expect(copied).toEqual([0, 1024, 1024, 952, 0]);
  expect(state.findings[0]).toEqual({ differingBytes: pages * page, leftBytes: 0, unknownBytes: 0 });
});

test("differences without a permit are counted once, and never copied", () => {
  const differences = [
    differ(0, { isCertain: false, mayCopy: false }),
    differ(1, { mayCopy: false }),
    differ(2, { isDiscarded: true, mayCopy: false }),
    differ(3, { isCertain: false, mayCopy: false }),
  ];
  const { state, copied } = runComparisons(
    startVerification([memory]),
    Array.from({ length: 20 }, () => differences),
  );
  expect(copied.flat()).toEqual([]);
  const bytes = 2 * WIRE_PAGE_BYTES;
  expect(state.findings).toEqual([{ differingBytes: bytes, leftBytes: bytes, unknownBytes: bytes }]);
});

test("a difference is disputed only after two conclusive comparisons in a row", () => {
  let state = startVerification([memory]);
  const disputed = [false, true, false, true, true].map((isCertain) => {
    const part = { area: memory.area, offset: 0, bytes: memory.bytes };
    const differences = [differ(1, { isCertain, mayCopy: false })];
    const result = recordComparison(state, { part, comparedBytes: part.bytes, differences });
    state = result.state;
    return result.disputed;
  });
  expect(disputed).toEqual([[], [], [], [], [WIRE_PAGE_BYTES]]);
});
