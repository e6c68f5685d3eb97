/** Request-reply benchmark on small VMs: checkpoint pauses, and the latency added to a request with a synced write. */
import { withLab } from "../lab/hosts.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Bench, Load, GuestHardware } from "./bench.ts";
import { summarizePause } from "./pause.ts";
import { quantilesOf, type BenchResult } from "./row.ts";

const seconds = 20;
const warmUpSeconds = 4;

/** Every disk of a guest is written, and every vCPU has a client. */
const guests: readonly { readonly name: string; readonly clients: string; readonly hardware: GuestHardware }[] = [
  { name: "busybox guest", clients: "one client", hardware: {} },
  { name: "busybox guest with two disks", clients: "two clients, a disk each", hardware: { disksCount: 2 } },
  { name: "busybox guest with 4 vCPUs", clients: "four clients, 4 vCPUs", hardware: { vcpuCount: 4 } },
];

export async function measureRequestReply(bench: Bench): Promise<BenchResult[]> {
  const results: BenchResult[] = [];
  for (const guest of guests) {
    results.push(...(await measureGuest(bench, guest)));
  }
  return results;
}

function measureGuest(bench: Bench, { name, clients, hardware }: (typeof guests)[number]): Promise<BenchResult[]> {
  const { disksCount = 1, vcpuCount = 1 } = hardware;
  const load = { disksCount, connectionsCount: Math.max(disksCount, vcpuCount) };
  return withLab({ log: bench.log }, async (lab) => {
    const bare = bench.place(lab, "busybox", "bare", hardware);
    const alone = await bench.withUnprotected(lab, [bare], async () => {
      await bench.run(lab, "counted", { host: bare.address, ...load }, warmUpSeconds);
      return bench.run(lab, "counted", { host: bare.address, ...load }, seconds);
    });
    const guest = bench.place(lab, "busybox", "small", { index: 1, ...hardware });
    await bench.protect(lab, [guest]);
    await bench.run(lab, "counted", { host: guest.address, ...load }, warmUpSeconds);
    const measured = await bench.withEngineSamples(lab, [guest], () =>
      bench.run(lab, "counted", { host: guest.address, ...load }, seconds),
    );
    return [
      summarizePause(`pause per epoch, ${name}`, measured, { p50Ms: 4, p99Ms: 10, epochsPerSecond: 20 }),
      compareLatency(`added latency, ${clients}, request-reply with a synced write`, alone, measured.value),
    ];
  });
}

/**
 * Added latency is the protected quantile minus the unprotected one. Both targets are relative to the unprotected
 * median, so they do not depend on the spread of the unprotected distribution.
 */
function compareLatency(name: string, alone: Load, withProtection: Load): BenchResult {
  const [before, after] = [alone, withProtection].map(({ samples }) => quantilesOf(samples.map(({ value }) => value)));
  const base = before ?? quantilesOf([]);
  const added = {
    p50: round((after?.p50 ?? NaN) - base.p50),
    p99: round((after?.p99 ?? NaN) - base.p99),
    max: round((after?.max ?? NaN) - base.max),
  };
  return {
    row: {
      name,
      unit: "ms",
      ...added,
      unprotected: base.p50,
      ratio: round(added.p50 / base.p50),
      target: "p50 ≤ 0.6 ×, p99 ≤ 1.5 × the unprotected latency",
      met: added.p50 <= 0.6 * base.p50 && added.p99 <= 1.5 * base.p50,
      detail: { unprotectedQuantiles: base, protectedQuantiles: after, ratioP99: round(added.p99 / base.p50) },
    },
    samples: { unprotected: alone.samples, protected: withProtection.samples },
  };
}
