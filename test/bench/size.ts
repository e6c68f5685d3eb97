/**
 * Time to protect large VMs: 64 and 256 GiB, of which the guest kernel uses little and one GiB is filled from outside.
 * The rest is unallocated, but is tracked and replicated like any other memory. The time from the first attempt until
 * the VM is protected is compared with that of the copy alone, which exposes retries.
 */
import { round } from "../lab/clients/latency-stats.ts";
import { withLab } from "../lab/hosts.ts";
import { readResyncs } from "../lab/resyncs.ts";
import { assert, present } from "../../src/lib/assert.ts";
import type { Bench } from "./bench.ts";
import { fillMemory } from "./first-copy.ts";
import type { BenchResult } from "./row.ts";

const guestName = "large";
const sizesGiB = [64, 256] as const;
const usedMiB = 128;
const timeoutMs = 600_000;
const ratioMax = 1.2;

export async function measureSizes(bench: Bench): Promise<BenchResult[]> {
  const results: BenchResult[] = [];
  for (const gib of sizesGiB) {
    results.push(await measureSize(bench, gib));
  }
  return results;
}

function measureSize(bench: Bench, gib: number): Promise<BenchResult> {
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", guestName, { options: { memoryMiB: gib * 1024, usedMiB } });
    const cluster = await bench.prepare(lab, [guest], {});
    cluster.startQuorum();
    cluster.startAgent("a");
    await bench.waitForServices(lab, guest);
    const { qemu } = present((await cluster.readGuest(guestName)).sides.a, "the guest on A");
    fillMemory(present(qemu, "its QEMU").pid, usedMiB);
    cluster.startAgent("b");
    await cluster.waitUntilProtected(timeoutMs);
    const steps = cluster.listTransitions(guestName, 0);
    const begins = steps.filter(({ to }) => to === "receiving");
    const end = present(
      steps.findLast(({ to }) => to === "protected"),
      "the end",
    );
    const copies = readResyncs(lab, "a");
    const copy = present(copies.at(-1), "a copy");
    assert(copy.mib >= 1024, `only ${copy.mib} MiB were copied`);
    const seconds = (end.atMs - present(begins[0], "a beginning").atMs) / 1000;
    const ratio = round(seconds / copy.seconds);
    return {
      row: {
        name: `guest of ${gib} GiB, 1 GiB of it in use: time to protected beside the copy alone`,
        unit: "s",
        p50: round(seconds),
        ratio,
        target: `ratio ≤ ${ratioMax}`,
        met: ratio <= ratioMax,
        detail: { copySeconds: copy.seconds, copiedMiB: copy.mib, sessionsCount: begins.length },
      },
      samples: { steps, copies },
    };
  });
}
