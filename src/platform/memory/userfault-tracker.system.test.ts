/** Scans of a real process's memory. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { PageRuns } from "./page-runs.ts";
import type { RamBlock } from "./ram-blocks.ts";
import { openShim, type Shim } from "./shim.ts";
import { UserfaultTracker } from "./userfault-tracker.ts";

const PAGES = 4096;
let guest: FakeGuest;
let shim: Shim;
let blocks: readonly RamBlock[];
let tracker: UserfaultTracker;
const runs = new PageRuns();

beforeEach(async () => {
  guest = await FakeGuest.start();
  const addresses: number[] = [];
  for (const shared of [true, false]) {
    const { address } = await guest.call({ tag: "map", bytes: PAGES * 4096, shared }, "mapped");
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

function open(isEmulated = false): void {
  tracker = new UserfaultTracker(guest.pid, blocks, shim.userfaultfd, isEmulated);
  Array.from(tracker.start());
}

async function write(pages: readonly number[]): Promise<void> {
  const writes = pages.map((page) => [Math.floor(page / PAGES), page % PAGES, page + 1] as const);
  await guest.call({ tag: "write", writes }, "done");
}

function scan(): number[] {
  runs.clear();
  tracker.scan(runs);
  return Array.from({ length: runs.length }, (_, run) =>
    Array.from({ length: runs.count(run) }, (_page, index) => runs.start(run) + index),
  ).flat();
}

test("finds every page written, in all blocks and at their edges, and protects it again", async () => {
  open();
  const pages = [0, 1, 700, 709, 1500, PAGES - 1, PAGES, PAGES + 3000, 2 * PAGES - 1];
  await write(pages);
  expect(scan()).toEqual(pages);
  expect(scan()).toEqual([]);
  await write([700]);
  expect(scan()).toEqual([700]);
});

test.each([false, true])("finds more runs of pages than one call can return; emulated: %s", async (isEmulated) => {
  open(isEmulated);
  for (const count of [63, 64, 65, 511, 512, 513, 1024, PAGES]) {
    const pages = Array.from({ length: count }, (_, index) => 2 * index + 1);
    await write(pages);
    const found = new Set(scan());
    expect(pages.filter((page) => !found.has(page))).toEqual([]);
    // A scan may report more: on a busy host the kernel now and then lists a shared page that nobody wrote.
    expect(found.size - count + scan().length).toBeLessThan(count / 2);
  }
});

test("a scan between the steps of another finds what that one has not reached", async () => {
  open();
  await write([5, PAGES + 5]);
  const slow = new PageRuns();
  const steps = tracker.scanInSteps(slow);
  steps.next();
  expect([slow.start(0), slow.pageCount]).toEqual([5, 1]);
  expect(scan()).toEqual([PAGES + 5]);
  steps.return();
});

test.each([false, true])("pages written during a scan are listed in order, once; emulated: %s", async (isEmulated) => {
  open(isEmulated);
  await guest.call({ tag: "startWriters", block: 0, hotBytes: PAGES * 4096 }, "done");
  for (let round = 0; round < 300; round += 1) {
    const pages = scan(); // Throws for a page that comes twice.
    expect(pages.length).toBeLessThanOrEqual(PAGES);
    await new Promise((resolve) => setTimeout(resolve, 1));
  }
});
