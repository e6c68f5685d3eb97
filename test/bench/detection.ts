/** Failure detection with default settings: a client's wait, a whole node's failover, and the idle cost. */
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import { Random } from "../../src/lib/random.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster } from "../lab/cluster.ts";
import { defaultFailover, waitForHostProbes } from "../lab/detection.ts";
import { type Lab, type NetworkName, withLab } from "../lab/hosts.ts";
import { otherHost, pairHosts, type PairHost } from "../lab/placement.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench, ProtectOptions } from "./bench.ts";
import { readThreadsMs } from "./cpu-time.ts";
import { measureMoves } from "./moves.ts";
import { compareNative, takeTurns } from "./native-guest.ts";
import type { BenchResult } from "./row.ts";

const TURNS_COUNT = 7;
const CROWD_COUNT = 8;
const PROTECT_MS = 600_000;
const IDLE_SECONDS = 15;
const random = new Random(1);

/** Returns the function that repairs the fault. */
type Inject = (cluster: Cluster, primary: PairHost) => Promise<() => void>;

async function losePower(cluster: Cluster, host: PairHost): Promise<() => void> {
  await cluster.powerOff(host);
  return () => cluster.powerOn(host);
}

const cutDataLink: Inject = async (cluster) => {
  const [view] = await cluster.readGuests();
  const link = present(
    view?.report?.links.find(({ carriesData }) => carriesData === true),
    "a data link",
  ).name as NetworkName;
  cluster.lab.cutLink(link, "a");
  return () => cluster.lab.restoreLink(link, "a");
};

const faults: readonly (readonly [name: string, bound: number, inject: Inject])[] = [
  ["the primary's host loses power", 0.45, losePower],
  ["the standby's host loses power", 0.5, (cluster, primary) => losePower(cluster, otherHost(primary))],
  ["the data link fails", 0.5, cutDataLink],
];

function protectGuests(bench: Bench, lab: Lab, count: number, options: ProtectOptions = {}): Promise<Cluster> {
  const guests = Array.from({ length: count }, (_, index) => bench.place(lab, "busybox", `vm${index}`, { index }));
  return bench.protect(lab, guests, { ...options, failover: defaultFailover });
}

/** Waits until all VMs run on one host and have all their links. Returns that host. */
async function settle(cluster: Cluster, hasProbes: boolean): Promise<PairHost> {
  const views = await cluster.waitUntilProtected(PROTECT_MS);
  const host = present(views[0]?.primary, "a primary");
  for (const { name } of views.filter(({ primary }) => primary !== host)) {
    await cluster.switchOver(otherHost(host), name);
  }
  await cluster.waitFor(
    "all VMs run on one host, with all links",
    (all) =>
      all.every(
        (view) => view.isProtected && view.primary === host && view.report?.links.every(({ alive }) => alive) === true,
      ),
    PROTECT_MS,
  );
  await (hasProbes ? waitForHostProbes(cluster, PROTECT_MS) : undefined);
  await sleep(2_000 + random.below(200));
  return host;
}

/** The longest wait of the first VM's clients in one fault. The other VMs are idle. */
async function measureWait(cluster: Cluster, hasProbes: boolean, inject: Inject): Promise<number> {
  const primary = await settle(cluster, hasProbes);
  let repair = (): void => undefined;
  const guest = present(cluster.guests[0], "a VM");
  const { gaps } = await measureMoves({ lab: cluster.lab, guest, times: 1, load: "echo" }, async () => {
    await sleep(2_000 + random.below(200));
    const fromMs = clientClockMs();
    repair = await inject(cluster, primary);
    await sleep(1_500);
    return { fromMs, toMs: clientClockMs() };
  });
  repair();
  // The other lab's turn must not share the CPUs with this one's resync.
  await settle(cluster, false);
  return present(gaps[0], "a wait");
}

export function measureDetection(bench: Bench, release: string, guestsCount: number): Promise<BenchResult[]> {
  const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> =>
    protectGuests(bench, lab, guestsCount, options);
  return withBaseline(bench, release, protect, async ({ baseline, current }) => {
    const results: BenchResult[] = [];
    for (const [fault, bound, inject] of faults) {
      const turns = await takeTurns(bench.count(TURNS_COUNT), {
        baseline: () => measureWait(baseline, false, inject),
        current: () => measureWait(current, true, inject),
      });
      const name = `client's longest wait when ${fault}, ${guestsCount} VMs`;
      bench.log(`  ${name}: ${JSON.stringify(turns)}`);
      results.push(
        compareNative({ name, unit: "ms", reference: release, bound: ["≤", bound] }, turns.current, turns.baseline),
      );
    }
    return results;
  });
}

/** The time from a power loss until the last VM runs on the other host. */
async function measureLastResume(bench: Bench, cluster: Cluster): Promise<number> {
  const host = await settle(cluster, true);
  const atMs = await cluster.powerOff(host);
  await sleep(2_000); // Polling would compete with the failovers.
  const takeovers = await Promise.all(
    cluster.guests.map(async ({ name }) =>
      present(await cluster.awaitTakeover(otherHost(host), name, atMs, 30_000), "a failover"),
    ),
  );
  bench.log(
    `  asked and resumed after: ${takeovers.map(({ detectionMs, totalMs }) => `${detectionMs}/${totalMs}`).join(" ")}`,
  );
  cluster.powerOn(host);
  await settle(cluster, false);
  return Math.max(...takeovers.map(({ totalMs }) => totalMs));
}

export function measureNodeFailover(bench: Bench): Promise<BenchResult[]> {
  const withGuests = <T>(count: number, body: (cluster: Cluster) => Promise<T>): Promise<T> =>
    withLab({ log: bench.log, idSuffix: `_${count}` }, async (lab) => body(await protectGuests(bench, lab, count)));
  return withGuests(1, (one) =>
    withGuests(CROWD_COUNT, async (crowd) => {
      const turns = await takeTurns(bench.count(TURNS_COUNT), {
        one: () => measureLastResume(bench, one),
        crowd: () => measureLastResume(bench, crowd),
      });
      const name = `time until the last of ${CROWD_COUNT} VMs resumes`;
      return [compareNative({ name, unit: "ms", reference: "one VM", bound: ["≤", 2] }, turns.crowd, turns.one)];
    }),
  );
}

/** Percent of a core for all processes of both hosts. */
async function measureIdleCpu({ lab }: Cluster, durationMs: number): Promise<number> {
  const pids = pairHosts.flatMap((host) => lab.listProcesses(host));
  const read = (): number => pids.reduce((sum, pid) => sum + readThreadsMs(pid), 0);
  const beforeMs = read();
  await sleep(durationMs);
  return round((100 * (read() - beforeMs)) / durationMs);
}

/** Both labs are measured at the same time, so that changes in host speed affect them alike. */
export async function measureDetectionCost(bench: Bench, release: string): Promise<BenchResult[]> {
  const results: BenchResult[] = [];
  for (const count of [1, CROWD_COUNT]) {
    const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> => protectGuests(bench, lab, count, options);
    const result = await withBaseline(bench, release, protect, async ({ baseline, current }) => {
      await Promise.all([settle(baseline, false), settle(current, true)]);
      await sleep(bench.durationMs(60)); // Node compiles the engines' hot paths meanwhile.
      const turns = { baseline: [] as number[], current: [] as number[] };
      for (let turn = 0; turn < bench.count(TURNS_COUNT); turn += 1) {
        const measure = (cluster: Cluster): Promise<number> => measureIdleCpu(cluster, bench.durationMs(IDLE_SECONDS));
        const [before, now] = await Promise.all([measure(baseline), measure(current)]);
        turns.baseline.push(before);
        turns.current.push(now);
      }
      const name = `CPU time of two idle nodes with ${count} VMs`;
      bench.log(`  ${name}: ${JSON.stringify(turns)}`);
      return compareNative(
        { name, unit: "% of a core", reference: release, bound: ["≤", 1.1] },
        turns.current,
        turns.baseline,
      );
    });
    results.push(result);
  }
  return results;
}
