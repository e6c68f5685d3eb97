/** The dirty log: its header, and a bitmap that may have any bit set, also beyond the end of a block. */
import { expect } from "@jest/globals";
import type { Steps } from "../../../src/platform/memory/cooperative-yield.ts";
import { DirtyLog } from "../../../src/platform/memory/dirty-log.ts";
import { DirtyLogTracker } from "../../../src/platform/memory/dirty-log-tracker.ts";
import { PageRuns } from "../../../src/platform/memory/page-runs.ts";
import { PAGE_BYTES, type RamBlock } from "../../../src/platform/memory/ram-blocks.ts";
import { type FuzzedPod, type PodMemory, readRefusal } from "./fuzzed-pod.ts";

const HEADER_WORDS = 2048;
const WORD = { status: 2, responses: 3, checkpoints: 4, losses: 5, requests: 9 };
const NOT_STARTED = 2;

export function fuzzDirtyLog(pod: FuzzedPod): string | undefined {
  const memory = pod.createMemory("dirty-log", 4 * HEADER_WORDS);
  memory.write(0, Uint32Array.of(pod.mutate(1, 0.05), pod.nameEventfd(memory), pod.mutate(NOT_STARTED, 0.05)));
  const blocks = createBlocks(pod);
  const pageCount = blocks.reduce((sum, block) => sum + block.pageCount, 0);
  try {
    const log = new DirtyLog(pod.pid, blocks);
    const tracker = pod.opened.adopt(new DirtyLogTracker(log), (each) => each.close());
    respond(pod, memory, tracker.start());
    for (let checkpoint = 1; checkpoint <= 3; checkpoint += 1) {
      const marked = log.blocks.flatMap((block) => markPages(pod, memory, log, block));
      const lastCount = log.checkpointsCount;
      memory.setWord(WORD.checkpoints, pod.mutate(checkpoint, 0.2));
      memory.setWord(WORD.losses, pod.mutate(0, 0.05));
      const runs = new PageRuns(4);
      tracker.scan(runs, "stopped");
      expect(log.checkpointsCount).not.toBe(lastCount); // Without a sync, the bitmap lacks the latest writes.
      const pages = listPages(runs);
      expect(marked.filter((page) => !pages.has(page))).toEqual([]);
      expect(Math.max(-1, ...pages)).toBeLessThan(pageCount);
      // The first scan also returns the small blocks as a whole.
      expect(pod.isFaulty || checkpoint === 1 || pages.size === new Set(marked).size).toBe(true);
    }
  } catch (error) {
    return readRefusal(error);
  }
  return undefined;
}

function createBlocks({ random }: FuzzedPod): RamBlock[] {
  let nextPage = 0;
  return ["pc.ram", "pc.rom", "vga.vram"].map((name) => {
    const [firstPage, pageCount] = [nextPage, random.between(1, 2100)];
    nextPage += pageCount;
    return { name, address: firstPage * PAGE_BYTES, bytes: pageCount * PAGE_BYTES, firstPage, pageCount };
  });
}

function respond(pod: FuzzedPod, memory: PodMemory, steps: Steps): void {
  while (steps.next().done !== true) {
    memory.setWord(WORD.status, pod.mutate(0, 0.1));
    memory.setWord(WORD.responses, memory.readWords(WORD.requests, 1)[0] ?? 0);
  }
}

/** Sets one word in each group of the block, and returns the pages that lie inside the block. */
function markPages(pod: FuzzedPod, memory: PodMemory, log: DirtyLog, block: DirtyLog["blocks"][number]): number[] {
  const bitmapAt = HEADER_WORDS + log.blocks.reduce((sum, each) => sum + each.groupsCount, 0);
  return Array.from({ length: block.groupsCount }, (_, index) => {
    const [group, word, bits] = [block.firstGroup + index, pod.random.below(32), pod.random.uint32()];
    memory.setWord(bitmapAt + 32 * group + word, bits);
    memory.setWord(HEADER_WORDS + group, (1 << word) | pod.mutate(0, 0.1));
    const pages = Array.from({ length: 32 }, (__, bit) => 32 * (32 * index + word) + bit);
    return pages.filter((page, bit) => (bits >>> bit) % 2 === 1 && page < block.pageCount);
  }).flatMap((pages) => pages.map((page) => block.firstPage + page));
}

function listPages(runs: PageRuns): ReadonlySet<number> {
  const listRun = (run: number): number[] => Array.from({ length: runs.count(run) }, (_, at) => runs.start(run) + at);
  return new Set(Array.from({ length: runs.length }, (_, run) => listRun(run)).flat());
}
