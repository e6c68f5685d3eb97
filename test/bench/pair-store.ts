/**
 * Failover time with the pair store, against the external quorum. Each has a lab with one VM, and they fail over in turns, so that
 * changes in host speed cancel out.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { assert } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import type { Cluster, Takeover } from "../lab/cluster.ts";
import { withLab } from "../lab/hosts.ts";
import { isFlawless, startWitnesses, stopWitnesses, sumVerdicts } from "../lab/load.ts";
import type { Bench } from "./bench.ts";
import { type BenchResult, quantilesOf } from "./row.ts";
import { type Fault, hostLoss, injectOnce, processCrash, takeoverGuestName } from "./takeover.ts";
import { compareTurns, type Turn } from "./turns.ts";

type Clusters = Readonly<Record<Turn, Cluster>>;

const protectTimeoutMs = 120_000;
const ROUNDS = 8;

export function measurePairStore(bench: Bench): Promise<BenchResult[]> {
  return withServingGuest(bench, "pair", (pair) =>
    withServingGuest(bench, "file", async (file) => [
      await measureFault(bench, { with: pair, without: file }, processCrash),
      await measureFault(bench, { with: pair, without: file }, hostLoss),
    ]),
  );
}

function withServingGuest<T>(bench: Bench, store: "file" | "pair", body: (cluster: Cluster) => Promise<T>): Promise<T> {
  return withLab({ log: bench.log, idSuffix: `_${store}` }, async (lab) => {
    const guest = bench.place(lab, "busybox", takeoverGuestName);
    const cluster = await bench.protect(lab, [guest], { store });
    const clients = startWitnesses(lab, guest, { connectionsCount: 1, thinkMs: 200, stallMs: 60_000 });
    const result = await body(cluster);
    const verdicts = sumVerdicts(await stopWitnesses(clients));
    assert(isFlawless(verdicts), `clients saw faults: ${JSON.stringify(verdicts)}`);
    return result;
  });
}

async function measureFault(bench: Bench, clusters: Clusters, fault: Fault): Promise<BenchResult> {
  const random = new Random(1);
  const takeovers: Record<Turn, Takeover[]> = { with: [], without: [] };
  for (let round = 0; round < bench.count(ROUNDS); round += 1) {
    for (const turn of ["with", "without", "without", "with"] as const) {
      await Promise.all(Object.values(clusters).map((cluster) => cluster.waitUntilRedundant(protectTimeoutMs)));
      await sleep(500 + random.below(500));
      takeovers[turn].push(await injectOnce(clusters[turn], fault));
      bench.log(`  ${fault.name}, ${turn} the pair store: ${takeovers[turn].at(-1)?.totalMs ?? 0} ms`);
    }
  }
  const listTimes = (turn: Turn): number[] => takeovers[turn].map(({ totalMs }) => totalMs);
  const { added, noise } = compareTurns({ with: listTimes("with"), without: listTimes("without") });
  const { count, ...total } = quantilesOf(listTimes("with"));
  return {
    row: {
      name: `pair store: ${fault.name}`,
      unit: "ms",
      ...total,
      // A round trip in the lab takes a fraction of a millisecond.
      target: "added to the external quorum's ≤ noise",
      met: added <= noise,
      detail: {
        takeoversCount: count,
        addedMs: added,
        noiseMs: noise,
        externalQuorum: quantilesOf(listTimes("without")),
      },
    },
    samples: { takeovers },
  };
}
