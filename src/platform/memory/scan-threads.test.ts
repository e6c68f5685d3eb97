/** Real threads on a real process's memory. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { FakeGuest } from "../../../test/fixtures/replication/fake-guest.ts";
import { Random } from "../../lib/random.ts";
import { usleep } from "./libc.ts";
import { PageRuns } from "./page-runs.ts";
import { PAGE_BYTES, planLayout, type RamBlock } from "./ram-blocks.ts";
import { ScanThreads } from "./scan-threads.ts";
import { openShim, type Shim } from "./shim.ts";
import { takeAtOnce } from "./cooperative-yield.ts";
import { UserfaultTracker } from "./userfault-tracker.ts";

/** The last chunk and its last region are not whole. */
const PAGES = 2 ** 18 + 700;
const patienceMs = 120_000;
let guest: FakeGuest;
let shim: Shim;
let blocks: readonly RamBlock[];
let tracker: UserfaultTracker;

beforeEach(async () => {
  guest = await FakeGuest.start();
  const bytes = PAGES * PAGE_BYTES;
  const { address } = await guest.ask({ tag: "map", bytes, shared: true }, "mapped");
  blocks = planLayout([{ name: "ram", bytes, address: BigInt(address) }]);
  shim = openShim(guest.pid);
  tracker = new UserfaultTracker(guest.pid, blocks, shim.userfaultfd, { threadsCount: 1 });
  takeAtOnce(tracker.start());
}, patienceMs);

afterEach(async () => {
  tracker.close();
  shim.close();
  await guest.stop();
});

/** The stretches that are to be scanned, in pages. The first one takes `headStartMs`, in which the threads get ahead. */
function visit(threads: ScanThreads, headStartMs: number): { from: number; to: number }[] {
  const stretches: { from: number; to: number }[] = [];
  threads.visitWritten(({ address }, from, to) => {
    if (stretches.push({ from: (from - address) / PAGE_BYTES, to: (to - address) / PAGE_BYTES }) === 1) {
      usleep(1000 * headStartMs);
    }
  });
  return stretches;
}

const countPages = (stretches: ReturnType<typeof visit>) => stretches.reduce((sum, { from, to }) => sum + to - from, 0);

test(
  "threads spare the engine most of the memory and no written page, whether they are ahead or behind",
  async () => {
    const errors: unknown[] = [];
    const threads = new ScanThreads(guest.pid, blocks, 2, (error) => errors.push(error));
    const random = new Random(1);
    try {
      for (let round = 0, helpedCount = 0; helpedCount < 20; round += 1) {
        const pages = [...new Set([PAGES - 1, ...Array.from({ length: 20 }, () => random.below(PAGES))])];
        await guest.ask({ tag: "write", writes: pages.map((page) => [0, page, round] as const) }, "done");
        const stretches = visit(threads, round % 2 === 0 ? 20 : 0);
        expect(pages.filter((page) => !stretches.some(({ from, to }) => from <= page && page < to))).toEqual([]);
        expect(stretches.at(-1)?.to).toBe(PAGES);
        helpedCount += Number(countPages(stretches) < PAGES / 4);
        const runs = new PageRuns();
        tracker.scan(runs);
        expect(runs.pageCount).toBe(pages.length);
        expect(errors).toEqual([]);
      }
    } finally {
      threads.close();
    }
  },
  patienceMs,
);

test(
  "a thread that fails is reported, and the engine scans its chunks",
  async () => {
    const errors: unknown[] = [];
    const noProcess = 0;
    const threads = new ScanThreads(noProcess, blocks, 1, (error) => errors.push(error));
    while (errors.length === 0) {
      await sleep(20);
    }
    expect(errors).toMatchObject([{ code: "ENOENT" }]);
    expect(countPages(visit(threads, 0))).toBe(PAGES);
    threads.close();
  },
  patienceMs,
);
