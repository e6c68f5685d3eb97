/**
 * CPU time for finding the dirty pages at a checkpoint, by the size of the VM: QEMU's sync of its dirty log plus the engine's scan.
 * The VM is a real QEMU whose Linux rewrites memory and its disk. Memory that it has not touched is scanned like any other.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { runStepsSync } from "../../src/platform/memory/cooperative-yield.ts";
import { DirtyLog } from "../../src/platform/memory/dirty-log.ts";
import { DirtyLogTracker } from "../../src/platform/memory/dirty-log-tracker.ts";
import { PageRuns } from "../../src/platform/memory/page-runs.ts";
import { planLayout } from "../../src/platform/memory/ram-blocks.ts";
import { allocateState, Checkpointer } from "../../src/platform/qemu/device-state.ts";
import { GuestQemu, provideQemuBuilds } from "../fixtures/replication/guest-qemu.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Bench } from "./bench.ts";
import { median, quantilesOf, type BenchResult } from "./row.ts";

const sizesGiB = [1, 16, 64];
const roundsCount = 200;
const epochMs = 25;
/** For up to 16 GiB, and for each 16 GiB beyond. */
const targetMs = 1.5;

type Sample = { readonly qemuMs: number; readonly engineMs: number; readonly pageCount: number };

export async function measureScans(bench: Bench): Promise<BenchResult[]> {
  const build = present((await provideQemuBuilds()).at(-1), "a QEMU");
  const results: BenchResult[] = [];
  for (const gib of sizesGiB) {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-scan-"));
    const machine = { machine: "q35", memoryMiB: gib * 1024, extra: ["-vga", "std"] } as const;
    const guest = await GuestQemu.start({ build, directory, load: ["disk", "memory"], ...machine });
    try {
      await guest.waitForTick(5);
      results.push(summarize(gib, await sampleScans(guest, bench.count(roundsCount))));
    } finally {
      await guest.kill();
      rmSync(directory, { recursive: true });
    }
  }
  return results;
}

async function sampleScans(guest: GuestQemu, count: number): Promise<Sample[]> {
  const log = new DirtyLog(guest.pid, planLayout(await guest.placeBlocks()));
  const tracker = new DirtyLogTracker(log);
  const checkpointer = await Checkpointer.open(guest.qmp, join(guest.directory, "state.fifo"));
  const [runs, state] = [new PageRuns(), allocateState()];
  const samples: Sample[] = [];
  runStepsSync(tracker.start());
  while (samples.length < count) {
    await sleep(epochMs);
    await checkpointer.capture(() => {
      runs.clear();
      const fromMs = performance.now();
      tracker.scan(runs, "stopped");
      samples.push({ engineMs: performance.now() - fromMs, qemuMs: log.syncMs, pageCount: runs.pageCount });
    }, state);
  }
  await checkpointer.close();
  tracker.close();
  return samples;
}

function summarize(gib: number, samples: readonly Sample[]): BenchResult {
  const totals = samples.map(({ qemuMs, engineMs }) => round(qemuMs + engineMs));
  const { p50, p99, max } = quantilesOf(totals);
  const medianOf = (field: keyof Sample): number => round(median(samples.map((sample) => sample[field])));
  const detail = { qemuMs: medianOf("qemuMs"), engineMs: medianOf("engineMs"), pageCount: medianOf("pageCount") };
  const limitMs = targetMs * Math.ceil(gib / 16);
  const name = `finding the dirty pages, ${gib} GiB`;
  return {
    row: { name, unit: "ms", p50, p99, max, target: `p50 ≤ ${limitMs}`, met: p50 <= limitMs, detail },
    samples: { totals },
  };
}
