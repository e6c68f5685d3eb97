/** Scans of only those parts of a real process's memory in which page faults were counted; here the test counts them. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { REGION_BYTES } from "./fault-map.ts";
import { FaultWatch } from "./fault-watch.ts";
import { PageRuns } from "./page-runs.ts";
import { type RamBlock } from "./ram-blocks.ts";
import { openShim, type Shim } from "./shim.ts";
import { UserfaultTracker } from "./userfault-tracker.ts";

const PAGES = 4096;
let guest: FakeGuest;
let shim: Shim;
let blocks: readonly RamBlock[];
let tracker: UserfaultTracker;
let counters: Uint32Array;
let base = 0;
const runs = new PageRuns();

// Given the time, it finds out that writes here have no faults, and then all memory is scanned.
jest.spyOn(FaultWatch.prototype, "check").mockReturnValue();

beforeEach(async () => {
  guest = await FakeGuest.start();
  const addresses: number[] = [];
  for (const shared of [true, false]) {
    const { address } = await guest.ask({ tag: "map", bytes: PAGES * 4096, shared }, "mapped");
    addresses.push(Number(address));
  }
  blocks = addresses.map((address, index) => ({
    name: `ram${index}`,
    address,
    bytes: PAGES * 4096,
    firstPage: index * PAGES,
    pageCount: PAGES,
  }));
  shim = openShim(guest.pid);
});

afterEach(async () => {
  tracker.close();
  shim.close();
  await guest.stop();
});

async function open(doubtMs: number, { mayScan = true, isEmulated = false } = {}): Promise<void> {
  tracker = new UserfaultTracker(guest.pid, blocks, shim.userfaultfd, {
    faultsFromBytes: 0,
    doubtMs,
    isEmulated,
    openFaults: (from, to) => {
      base = Math.floor(from / REGION_BYTES) * REGION_BYTES;
      counters = new Uint32Array(2 * Math.ceil((to - base) / REGION_BYTES));
      return Promise.resolve({ address: base, counters, readLostCount: () => 0n, close: () => undefined });
    },
  });
  Array.from(tracker.start());
  await tracker.opened;
  if (mayScan) {
    scan(); // What was written before the counting began.
  }
}

/** Writes pages, with the counts that the kernel would make of it where `isCounted`. */
async function write(pages: readonly number[], isCounted = true): Promise<void> {
  const writes = pages.map((page) => [Math.floor(page / PAGES), page % PAGES, page + 1] as const);
  await guest.ask({ tag: "write", writes }, "done");
  for (const page of isCounted ? pages : []) {
    const { address = 0 } = blocks[Math.floor(page / PAGES)] ?? {};
    const region = Math.floor((address + (page % PAGES) * 4096 - base) / REGION_BYTES);
    counters[2 * region] = (counters[2 * region] ?? 0) + 1;
    counters[2 * region + 1] = (counters[2 * region + 1] ?? 0) + 1;
  }
}

function scan(): number[] {
  runs.clear();
  tracker.scan(runs);
  return Array.from({ length: runs.length }, (_, run) =>
    Array.from({ length: runs.count(run) }, (_page, index) => runs.start(run) + index),
  ).flat();
}

test("finds every page written, in all blocks and at their edges, and protects it again", async () => {
  await open(0);
  const pages = [0, 1, 700, 709, 1500, PAGES - 1, PAGES, PAGES + 3000, 2 * PAGES - 1];
  await write(pages);
  expect(scan()).toEqual(pages);
  expect(scan()).toEqual([]);
  await write([700]);
  expect(scan()).toEqual([700]);
});

test.each([false, true])("finds more runs of pages than one call has room for; emulated: %s", async (isEmulated) => {
  await open(0, { isEmulated });
  for (const count of [63, 64, 65, 511, 512, 513, 1024, PAGES]) {
    const pages = Array.from({ length: count }, (_, index) => 2 * index + 1);
    await write(pages);
    expect(scan()).toEqual(pages);
    expect(scan()).toEqual([]);
  }
});

test("looks nowhere else: a page without a fault waits for the next scan of its region", async () => {
  await open(0);
  await write([3000], false);
  expect(scan()).toEqual([]);
  await write([3001]);
  expect(scan()).toEqual([3000, 3001]);
});

test("looks everywhere while a fault may have begun before the counting", async () => {
  await open(60_000);
  await write([3000], false);
  expect(scan()).toEqual([3000]);
});

test("a scan between the steps of another finds what that one has not come to", async () => {
  await open(0, { mayScan: false });
  await write([5, PAGES + 5]);
  const slow = new PageRuns();
  const steps = tracker.scanInSteps(slow);
  steps.next();
  expect([slow.start(0), slow.pageCount]).toEqual([5, 1]);
  expect(scan()).toEqual([PAGES + 5]);
  steps.return();
});

test.each([false, true])("pages written during a scan are listed in order, once; emulated: %s", async (isEmulated) => {
  await open(60_000, { isEmulated });
  await guest.ask({ tag: "startWriters", block: 0, hotBytes: PAGES * 4096 }, "done");
  for (let round = 0; round < 300; round += 1) {
    const pages = scan(); // Throws for a page that comes twice.
    expect(pages.length).toBeLessThanOrEqual(PAGES);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
});
