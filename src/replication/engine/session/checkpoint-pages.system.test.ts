/** A real guest can hide a lost page by writing it again, so these tests write each page only once. */
import { expect, jest, test } from "@jest/globals";
import { type PageRuns, PageSet } from "../../../platform/memory/page-runs.ts";
import { PAGE_BYTES } from "../../../platform/memory/ram-blocks.ts";
import type { Guest } from "../guest/guest.ts";
import { CheckpointPages } from "./checkpoint-pages.ts";
import { CheckpointMeter } from "./checkpoint-stats.ts";
import { EpochSlots } from "./epoch-slots.ts";

const PAGES = 64;
const allPages = Array.from({ length: PAGES }, (_, page) => page);

function listPages(runs: PageRuns): number[] {
  const set = new PageSet(PAGES);
  set.add(runs);
  return allPages.filter((page) => set.has(page));
}

/** Each page is filled with its own number. As in QEMU, a scan clears the dirty log. */
function setUp() {
  const dirty = new PageSet(PAGES);
  const missingPages = new PageSet(PAGES);
  const memory = {
    pageCount: PAGES,
    scan: jest.fn((runs: PageRuns) => {
      dirty.toRuns(runs);
      dirty.clear();
    }),
    read: jest.fn((runs: PageRuns, target: Buffer) => {
      listPages(runs).forEach((page, index) => target.set(Buffer.alloc(PAGE_BYTES, page), index * PAGE_BYTES));
    }),
  };
  const collector = new CheckpointPages({ memory } as unknown as Guest, missingPages, new CheckpointMeter());

  function checkpointAfter(written: number[], pagesMax = PAGES) {
    written.forEach((page) => dirty.addRun(page, 1));
    const slot = { ...new EpochSlots().acquire(), pages: Buffer.alloc(0) };
    const runs = collector.copy(slot, pagesMax);
    const pages = runs && listPages(runs);
    expect(pages?.map((_, index) => slot.pages[index * PAGE_BYTES])).toEqual(pages);
    return pages;
  }
  return { memory, missingPages, checkpointAfter };
}

test("each checkpoint has exactly the pages written since the previous one", () => {
  const { checkpointAfter } = setUp();
  for (const written of [[5], [0, 1, 2, 31, 32, 63], [], [7]]) {
    expect(checkpointAfter(written)).toEqual(written);
  }
});

test("only the first checkpoint includes the pages that the initial copy left", () => {
  const { missingPages, checkpointAfter } = setUp();
  missingPages.addRun(3, 2);
  expect(checkpointAfter([4, 9])).toEqual([3, 4, 9]);
  expect(checkpointAfter([10])).toEqual([10]);
});

test("the pages of a checkpoint that exceeds the limit go into the next one", () => {
  const { checkpointAfter } = setUp();
  expect(checkpointAfter([1, 2, 3], 2)).toBeUndefined();
  expect(checkpointAfter([9], 4)).toEqual([1, 2, 3, 9]);
});

test.each([
  ["read", [1, 2, 9]],
  // A failed scan may have cleared any part of the dirty log.
  ["scan", allPages],
] as const)("a failed %s loses no page", (step, expected) => {
  const { memory, checkpointAfter } = setUp();
  const error = new Error("ENOMEM");
  memory[step].mockImplementationOnce(() => {
    throw error;
  });
  expect(() => checkpointAfter([1, 2])).toThrow(error);
  expect(checkpointAfter([9])).toEqual(expected);
});
