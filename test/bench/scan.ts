/**
 * What a checkpoint's scan of the guest's memory costs by the size of the guest, on a process with as much address space: memory
 * that nobody has touched takes none, and is scanned like any other.
 *
 * The rows are scans that page faults tell where to look; where the host refuses to count them, the measurement counts those of its
 * own writes. In their details stand the scans of all memory, which the engine makes on such a host, with threads and without.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { FakeGuest } from "../fixtures/replication/fake-guest.ts";
import { openBpfFaults } from "../../src/platform/memory/bpf-faults.ts";
import { type FaultSource, REGION_BYTES } from "../../src/platform/memory/fault-map.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES, planLayout, type RamBlock } from "../../src/platform/memory/ram-blocks.ts";
import { openShim } from "../../src/platform/memory/shim.ts";
import { UserfaultTracker, type UserfaultTrackerOptions } from "../../src/platform/memory/userfault-tracker.ts";
import { assert, present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import { round } from "../lab/clients/figures.ts";
import { type Bench } from "./bench.ts";
import { median, quantilesOf, type Figure } from "./row.ts";

const sizesGiB = [1, 8, 64];
const pagesWritten = 500;
/** Where a guest writes most; one write in sixteen goes anywhere. */
const hotBytes = 2 ** 26;
const roundsCount = 200;
const targetMs = 1;
const threadStartMs = 500;

export async function measureScans(bench: Bench): Promise<Figure[]> {
  const figures: Figure[] = [];
  for (const gib of sizesGiB) {
    const guest = await FakeGuest.start();
    try {
      figures.push(...(await measureSize(bench, guest, gib)));
    } finally {
      await guest.stop();
    }
  }
  return figures;
}

async function measureSize(bench: Bench, guest: FakeGuest, gib: number): Promise<Figure[]> {
  const bytes = gib * 2 ** 30;
  const { address } = await guest.ask({ tag: "map", bytes, shared: true }, "mapped");
  const [block] = planLayout([{ name: "pc.ram", bytes, address: BigInt(address) }]);
  const shim = openShim(guest.pid);
  const counted = new CountedWrites(guest, present(block, "the block"));
  const measure = async (options: UserfaultTrackerOptions): Promise<number[]> => {
    const tracker = new UserfaultTracker(guest.pid, [counted.block], shim.userfaultfd, options);
    const samples = await measureTracker(tracker, counted, bench.count(roundsCount));
    tracker.close();
    return samples;
  };
  const faults: UserfaultTrackerOptions = {
    faultsFromBytes: 0,
    doubtMs: 0,
    openFaults: (from, to) => openBpfFaults(from, to).catch(() => counted.openSource(from, to)),
  };
  const marked = { emulation: await measure({ ...faults, isEmulated: true }), KVM: await measure(faults) };
  const whole = { threads: await measure({}), alone: await measure({ threadsCount: 0 }) };
  shim.close();
  const detail = {
    source: counted.isUsed ? "faults counted by the measurement: this host refuses to" : "faults counted by the kernel",
    wholeScanMs: median(whole.threads),
    wholeScanWithoutThreadsMs: median(whole.alone),
  };
  bench.say(`${gib} GiB, all of it: ${detail.wholeScanMs} ms; ${detail.wholeScanWithoutThreadsMs} ms without threads`);
  return Object.entries(marked).map(([accelerator, samples]) => {
    const { p50, p99, max } = quantilesOf(samples);
    const name = `scan in the pause as for ${accelerator}, ${pagesWritten} written pages, ${gib} GiB`;
    return {
      row: { name, unit: "ms", p50, p99, max, target: `p50 ≤ ${targetMs}`, met: p50 <= targetMs, detail },
      samples: { marked: samples, ...whole },
    };
  });
}

async function measureTracker(tracker: UserfaultTracker, counted: CountedWrites, rounds: number): Promise<number[]> {
  const runs = new PageRuns();
  Array.from(tracker.start());
  await tracker.opened;
  await sleep(threadStartMs);
  tracker.scan(runs);
  const samples: number[] = [];
  for (let done = 0; done < rounds; done += 1) {
    const pages = await counted.write();
    runs.clear();
    const fromMs = performance.now();
    tracker.scan(runs);
    samples.push(round(performance.now() - fromMs));
    assert(runs.pageCount === pages, `the scan found ${runs.pageCount} pages of ${pages}`);
  }
  return samples;
}

/** Writes of a guest, and the page faults that they make. */
class CountedWrites {
  readonly block: RamBlock;
  readonly #guest: FakeGuest;
  readonly #random = new Random(1);
  #source: FaultSource | undefined;

  constructor(guest: FakeGuest, block: RamBlock) {
    this.#guest = guest;
    this.block = block;
  }

  /** Whether the kernel does not count. */
  get isUsed(): boolean {
    return this.#source !== undefined;
  }

  openSource(from: number, to: number): FaultSource {
    const address = Math.floor(from / REGION_BYTES) * REGION_BYTES;
    const counters = new Uint32Array(2 * Math.ceil((to - address) / REGION_BYTES));
    this.#source = { address, counters, readLostCount: () => 0n, close: () => undefined };
    return this.#source;
  }

  /** Returns how many pages were written. */
  async write(): Promise<number> {
    const pages = new Set<number>();
    while (pages.size < pagesWritten) {
      const within = this.#random.below(16) === 0 ? this.block.bytes : hotBytes;
      pages.add(this.#random.below(within / PAGE_BYTES));
    }
    this.#count(pages, 0);
    await this.#guest.ask({ tag: "write", writes: Array.from(pages, (page) => [0, page, page]) }, "done");
    this.#count(pages, 1);
    return pages.size;
  }

  /** As the kernel does: before a page may be written, and after. */
  #count(pages: ReadonlySet<number>, place: 0 | 1): void {
    if (this.#source === undefined) {
      return;
    }
    const { address, counters } = this.#source;
    for (const page of pages) {
      const region = Math.floor((this.block.address + page * PAGE_BYTES - address) / REGION_BYTES);
      counters[2 * region + place] = (counters[2 * region + place] ?? 0) + 1;
    }
  }
}
