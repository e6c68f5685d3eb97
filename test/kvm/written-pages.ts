/**
 * Scans that look only where page faults were counted, against a process with writers of every kind: threads, system calls that let
 * the kernel write (through the page cache and past it), and another process. Each round stops it in the midst of them.
 */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { openBpfFaults } from "../../src/memory/bpf-faults.ts";
import { FakeGuest } from "../fixtures/fake-guest.ts";
import { type FaultSource } from "../../src/memory/fault-map.ts";
import { PageCopy } from "../../src/memory/page-copy.ts";
import { PageRuns } from "../../src/memory/page-runs.ts";
import { PAGE_BYTES, planLayout } from "../../src/memory/ram-blocks.ts";
import { openShim } from "../../src/memory/shim.ts";
import { UserfaultTracker } from "../../src/memory/userfault-tracker.ts";
import { KeptCopy } from "./kept-copy.ts";

/** What the writers have written in a few seconds when all of them are at work. */
const BUSY_PAGES = 100;

export type WritersOptions = {
  readonly mib: number;
  readonly rounds: number;
  readonly compareEvery: number;
  /** `lossy` throws half of the marks away; the tracker gets no turn to notice that until a page has been left behind. */
  readonly source: "faults" | "lossy";
};

export type WrittenPagesOutcome = {
  readonly stalePages: number;
  /** What the engine would have in its log. */
  readonly lines: readonly string[];
  readonly pagesWritten: readonly number[];
  readonly scanMs: readonly number[];
};

export async function followWriters({
  mib,
  rounds,
  compareEvery,
  source,
}: WritersOptions): Promise<WrittenPagesOutcome> {
  const bytes = mib * 2 ** 20;
  const guest = await FakeGuest.start();
  const mapped = await guest.ask({ tag: "map", bytes, shared: true }, "mapped");
  const blocks = planLayout([{ name: "pc.ram", bytes, address: BigInt(mapped.address) }]);
  const shim = openShim(guest.pid);
  const lines: string[] = [];
  const note = (fields: object, message: string): void => void lines.push(`${message} ${JSON.stringify(fields)}`);
  let haveRoundsBegun = false;
  const tracker = new UserfaultTracker(guest.pid, blocks, shim.userfaultfd, {
    openFaults: source === "lossy" ? (from, to) => openLossyFaults(from, to, () => haveRoundsBegun) : openBpfFaults,
    log: { info: note, error: note },
    faultsFromBytes: 0,
    doubtMs: 0,
  });
  try {
    Array.from(tracker.start());
    await tracker.opened;
    const copy = new KeptCopy(guest.pid, blocks, tracker);
    await guest.ask({ tag: "startWriters", block: 0, hotBytes: bytes / 16 }, "done");
    await waitForWriters(guest.pid, copy);
    const other = new PageCopy(guest.pid, blocks);
    let stalePages = 0;
    haveRoundsBegun = true;
    for (let round = 1; round <= rounds; round += 1) {
      writePage(other, (round * 7919) % (bytes / PAGE_BYTES), round);
      stopProcess(guest.pid);
      copy.update();
      stalePages += round % compareEvery === 0 ? copy.countStale() : 0;
      process.kill(guest.pid, "SIGCONT");
      const runsMs = 5 + Math.random() * 20;
      if (source === "lossy" && stalePages === 0) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, runsMs);
      } else {
        await sleep(runsMs);
      }
    }
    return { stalePages, lines, pagesWritten: copy.pagesWritten.slice(-rounds), scanMs: copy.scanMs.slice(-rounds) };
  } finally {
    tracker.close();
    shim.close();
    await guest.stop();
  }
}

/** An emulated machine takes seconds to start four threads; a guest that is stopped again and again would never get there. */
async function waitForWriters(pid: number, copy: KeptCopy): Promise<void> {
  do {
    await sleep(3000);
    stopProcess(pid);
    copy.update();
    process.kill(pid, "SIGCONT");
  } while ((copy.pagesWritten.at(-1) ?? 0) < BUSY_PAGES);
}

function writePage(memory: PageCopy, page: number, value: number): void {
  const run = new PageRuns(1);
  run.add(page, 1);
  memory.write(run, Buffer.alloc(PAGE_BYTES, value));
}

/** Returns when no thread can write any more, and the kernel not for one either. */
function stopProcess(pid: number): void {
  process.kill(pid, "SIGSTOP");
  const threads = `/proc/${pid}/task`;
  const isStopped = (tid: string): boolean =>
    readFileSync(`${threads}/${tid}/stat`, "latin1")
      .replace(/^.*\) /, "")
      .startsWith("T");
  while (!readdirSync(threads).every(isStopped)) {
    // It takes a moment.
  }
}

/** The upper half of the regions keep their counters as they were. A single region would be scanned with its neighbours. */
async function openLossyFaults(from: number, to: number, isLossy: () => boolean): Promise<FaultSource> {
  const real = await openBpfFaults(from, to);
  const counters = new Uint32Array(real.counters.length);
  const hidden = new Uint32Array(real.counters.length);
  return {
    address: real.address,
    counters,
    readLostCount: () => {
      for (let at = 0; at < counters.length; at += 2) {
        const [begun = 0, ended = 0] = real.counters.subarray(at, at + 2);
        const hasMoved = begun === ended && ended - (hidden[at] ?? 0) !== counters[at];
        if (hasMoved && isLossy() && at >= counters.length / 2) {
          hidden[at] = ended - (counters[at] ?? 0);
        }
        counters[at] = begun - (hidden[at] ?? 0);
        counters[at + 1] = ended - (hidden[at] ?? 0);
      }
      return real.readLostCount();
    },
    close: () => {
      real.close();
    },
  };
}
