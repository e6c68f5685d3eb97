/**
 * Correctness of the initial memory copy during direct I/O (KubeVirt's `cache=none`). Direct reads bypass the page
 * tables, so a scan of the running VM misses them. Each run copies everything to a new standby and compares all memory.
 */
import { assert, present } from "../../src/lib/assert.ts";
import type { Cluster } from "../lab/cluster.ts";
import { FaultyDisk } from "../lab/faulty-disk.ts";
import { withLab } from "../lab/hosts.ts";
import { compareMemory, type DifferingPage } from "../lab/memory-comparison.ts";
import type { Bench } from "./bench.ts";
import { quantilesOf, type BenchResult } from "./row.ts";

const guestName = "reader";
const copiesCount = 20;
/** Simulates network storage with a latency of a few milliseconds, so that a request is always in flight. */
const requestsPerSecond = 150;
const timeoutMs = 120_000;

export function measureCopiedMemory(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const options = { directDisk: true, rereads: "vda", secondMonitor: true } as const;
    const guest = bench.place(lab, "busybox", guestName, { options });
    const disk = await FaultyDisk.insert(lab, "a", present(guest.specs.a.disks[0], "a disk").path);
    const cluster = await bench.protect(lab, [guest]);
    await disk.limitIops(requestsPerSecond);
    const runs: (readonly DifferingPage[])[] = [];
    for (let run = 0; run < bench.count(copiesCount); run += 1) {
      await replaceStandby(cluster);
      const { differing } = await compareMemory(cluster, guestName);
      runs.push(differing);
      bench.log(`  first copy ${run + 1}: ${differing.length} pages of the standby differ`);
    }
    return [summarize(runs)];
  });
}

/** Replaces the standby's QEMU, which discards its copy of the VM's memory. */
async function replaceStandby(cluster: Cluster): Promise<void> {
  const before = (await cluster.readGuest(guestName)).sides.b?.qemu?.pid;
  await cluster.killQemu("b", guestName);
  const [view] = await cluster.waitFor(
    "a new standby is in sync",
    ([now]) => now?.isProtected === true && now.sides.b?.qemu?.pid !== before,
    timeoutMs,
  );
  assert(view?.primary === "a", "the guest has moved: nothing was copied from the slow disk's host");
}

function summarize(runs: readonly (readonly DifferingPage[])[]): BenchResult {
  const counts = runs.map((differing) => differing.length);
  const { p50, max } = quantilesOf(counts);
  return {
    row: {
      name: "pages of the standby that differ after a first copy beside reads with O_DIRECT",
      unit: "pages",
      p50,
      max,
      target: `0 in each of ${copiesCount} copies`,
      met: max === 0,
      detail: { copiesCount: runs.length, wrongCopiesCount: counts.filter((count) => count > 0).length },
    },
    samples: { differing: runs },
  };
}
