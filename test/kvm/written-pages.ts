/**
 * Scans that look only where page faults were counted, against a process with writers of every kind: threads, system calls that let
 * the kernel write (through the page cache and past it), and another process. Each round stops it in the midst of them.
 */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { openBpfFaults } from "../../src/platform/memory/bpf-faults.ts";
import { FakeGuest } from "../fixtures/replication/fake-guest.ts";
import { type FaultSource, REGION_BYTES } from "../../src/platform/memory/fault-map.ts";
import { PageCopy } from "../../src/platform/memory/page-copy.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES, planLayout } from "../../src/platform/memory/ram-blocks.ts";
import { openShim } from "../../src/platform/memory/shim.ts";
import { UserfaultTracker } from "../../src/platform/memory/userfault-tracker.ts";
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
  let stalePages = 0;
  const letRun = (ms: number): Promise<void> => (source === "lossy" && stalePages === 0 ? block(ms) : sleep(ms));
  const tracker = new UserfaultTracker(guest.pid, blocks, shim.userfaultfd, {
    openFaults: source === "lossy" ? openLossyFaults : openBpfFaults,
    log: { info: note, error: note },
    faultsFromBytes: 0,
    doubtMs: 0,
  });
  try {
    Array.from(tracker.start());
    await tracker.opened;
    const copy = new KeptCopy(guest.pid, blocks, tracker);
    await guest.ask({ tag: "startWriters", block: 0, hotBytes: bytes / 16 }, "done");
    await waitForWriters(guest.pid, copy, letRun);
    const other = new PageCopy(guest.pid, blocks);
    for (let round = 1; round <= rounds; round += 1) {
      writePage(other, (round * 7919) % (bytes / PAGE_BYTES), round);
      stopProcess(guest.pid);
      copy.update();
      stalePages += round % compareEvery === 0 ? copy.countStale() : 0;
      process.kill(guest.pid, "SIGCONT");
      await letRun(5 + Math.random() * 20);
    }
    return { stalePages, lines, pagesWritten: copy.pagesWritten.slice(-rounds), scanMs: copy.scanMs.slice(-rounds) };
  } finally {
    tracker.close();
    shim.close();
    await guest.stop();
  }
}

/** An emulated machine takes seconds to start four threads; a guest that is stopped again and again would never get there. */
async function waitForWriters(pid: number, copy: KeptCopy, letRun: (ms: number) => Promise<void>): Promise<void> {
  do {
    await letRun(3000);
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

/** Waits without giving timers a turn. */
function block(ms: number): Promise<void> {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
  return Promise.resolve();
}

/** The kernel counts only in the lower half. Its page of counters has room for those of the upper half, which stay zero. */
async function openLossyFaults(from: number, to: number): Promise<FaultSource> {
  const real = await openBpfFaults(from, (from + to) / 2);
  return {
    address: real.address,
    counters: new Uint32Array(real.counters.buffer, 0, 2 * Math.ceil((to - real.address) / REGION_BYTES)),
    readLostCount: () => real.readLostCount(),
    close: () => {
      real.close();
    },
  };
}
