/**
 * Noisy neighbour benchmark: the latency that a VM with a high dirty rate adds to another VM on the same two hosts. The
 * link is saturated and its buffer fills. Measured first without and then with bandwidth shares.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { round } from "../lab/clients/latency-stats.ts";
import { queryGuest } from "../lab/guest-commands.ts";
import { withLab } from "../lab/hosts.ts";
import type { Bench, Load } from "./bench.ts";
import { quantilesOf, type BenchResult, type Quantiles } from "./row.ts";

const seconds = 20;
const settleMs = 10_000;
const linkMiBPerSecond = 10;
const boundMs = 50;

export function measureNeighbour(bench: Bench): Promise<BenchResult[]> {
  return withLab({ log: bench.log }, async (lab) => {
    const guests = [bench.place(lab, "busybox", "quiet"), bench.place(lab, "busybox", "loud", { index: 1 })] as const;
    const [quiet, noisy] = guests;
    lab.fillBuffers("a");
    const checkpoint = { maxAddedLatencyMs: boundMs };
    const cluster = await bench.protect(lab, guests, { checkpoint, failover: { detectionTimeoutMs: 5_000 } });
    for (const network of ["replication1", "replication2"] as const) {
      lab.narrowLink(network, { mibPerSecond: linkMiBPerSecond, bufferMs: 300 });
    }
    const measure = async (): Promise<Load> => {
      await sleep(settleMs);
      return bench.run(lab, "counted", { host: quiet.address, memoryOnly: true, thinkMs: 10 }, seconds);
    };
    const alone = await measure();
    await queryGuest(lab, noisy, "churn 16", 60_000);
    const beside = await measure();
    const linkCapacity = { ownMiBPerSecond: linkMiBPerSecond, peerMiBPerSecond: linkMiBPerSecond };
    guests.forEach(({ name }) => {
      cluster.reassign(name, { checkpoint, linkCapacity });
    });
    const limited = await measure();
    return compare({ alone, beside, limited });
  });
}

type Loads = { readonly alone: Load; readonly beside: Load; readonly limited: Load };

function compare({ alone, beside, limited }: Loads): BenchResult[] {
  const base = waitsOf(alone);
  const [free, shared] = [waitsOf(beside), waitsOf(limited)];
  const [addedFree, addedShared] = [addedTo(base, free), addedTo(base, shared)];
  const detail = { alone: base, besideLoud: free, besideLimited: shared };
  const samples = { alone: alone.samples, besideLoud: beside.samples, besideLimited: limited.samples };
  const name = "added to a guest's requests by a loud neighbour";
  return [
    {
      row: {
        name: `${name} limited to its share of the link`,
        unit: "ms",
        ...addedShared,
        detail,
        target: `p99 ≤ ${boundMs}, the guest's bound`,
        met: addedShared.p99 <= boundMs,
      },
      samples,
    },
    {
      row: {
        name: `${name} without shares`,
        unit: "ms",
        ...addedFree,
        detail,
        target: "p99 above that with shares, or shares are worth nothing",
        met: addedFree.p99 > addedShared.p99,
      },
      samples,
    },
  ];
}

const waitsOf = ({ samples }: Load): Quantiles => quantilesOf(samples.map(({ value }) => value));

const addedTo = (base: Quantiles, other: Quantiles): Pick<Quantiles, "p50" | "p99" | "max"> => ({
  p50: round(other.p50 - base.p50),
  p99: round(other.p99 - base.p99),
  max: round(other.max - base.max),
});
