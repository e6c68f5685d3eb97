/**
 * Switchover benchmark on two hosts: the longest client wait, compared with QEMU's own live migration of the same VM.
 * In both cases emulation dominates once the VM runs, because QEMU retranslates the guest's code. For a cluster, see
 * cluster.ts. A second part compares this checkout with a release, in turns.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assert, present } from "../../src/lib/assert.ts";
import { clientClockMs } from "../lab/clients/client-session.ts";
import { round } from "../lab/clients/latency-stats.ts";
import type { Cluster, Takeover } from "../lab/cluster.ts";
import { type Lab, withLab } from "../lab/hosts.ts";
import { otherHost, pairHosts } from "../lab/placement.ts";
import { withBaseline } from "./baseline.ts";
import type { Bench, ProtectOptions } from "./bench.ts";
import { measureMigrations } from "./live-migration.ts";
import { listLoads, measureMoves, restSeconds } from "./moves.ts";
import { compareNative, takeTurns } from "./native-guest.ts";
import type { Interval } from "./samples.ts";
import { quantilesOf, type BenchResult } from "./row.ts";

const movesCount = 15;
const switchoverTimeoutMs = 30_000;
const protectTimeoutMs = 120_000;
const targetMs = 250;
const guestName = "mover";
const turnsCount = 10;
/** Time for a client to start and connect. */
const warmUpMs = 1_500;
/** Release 0.2.0, which hands the VM over without waiting for the standby to sync its disks and load the state. */
const reference = "0.2.0";

export async function measureSwitchovers(bench: Bench): Promise<BenchResult[]> {
  const unprotectedGaps = await measureMigrations(bench, bench.count(movesCount));
  return withLab({ log: bench.log }, async (lab) => {
    const guest = bench.place(lab, "busybox", guestName);
    const cluster = await bench.protect(lab, [guest]);
    const results: BenchResult[] = [];
    for (const load of listLoads()) {
      const options = { lab, guest, times: bench.count(movesCount), load };
      const { moves, gaps, repliesCount } = await measureMoves(options, async () => {
        await cluster.waitUntilProtected(protectTimeoutMs);
        await sleep(bench.durationMs(restSeconds));
        return switchOver(cluster);
      });
      bench.log(`  switchovers under ${load}: ${gaps.join(", ")} ms`);
      const seen = { gaps, runsAfterMs: moves.map(({ totalMs }) => totalMs), repliesCount };
      results.push(
        ...summarizeSwitchovers(`switchover under ${load}`, { ...seen, unprotectedGaps: unprotectedGaps.get(load) }),
      );
    }
    return results;
  });
}

export async function compareSwitchovers(bench: Bench): Promise<BenchResult[]> {
  const protect = (lab: Lab, options: ProtectOptions): Promise<Cluster> =>
    bench.protect(lab, [bench.place(lab, "busybox", guestName)], options);
  const turns = await withBaseline(bench, reference, protect, ({ baseline, current }) =>
    takeTurns(bench.count(turnsCount), { baseline: () => measureTurn(baseline), current: () => measureTurn(current) }),
  );
  const compare = (key: keyof Turn, what: string): BenchResult =>
    compareNative(
      { name: `switchover in turns, ${what}`, unit: "ms", reference, bound: ["≤", 1] },
      turns.current.map((turn) => turn[key]),
      turns.baseline.map((turn) => turn[key]),
    );
  return [compare("waitMs", "the longest wait of a client under echo"), compare("downtimeMs", "the VM runs nowhere")];
}

type Turn = Readonly<Record<"waitMs" | "downtimeMs", number>>;

/** Returns when the VM is protected again, because its resync would slow the other lab's turn. */
async function measureTurn(cluster: Cluster): Promise<Turn> {
  const options = { lab: cluster.lab, guest: present(cluster.guests[0], "the VM"), times: 1, load: "echo" } as const;
  const { gaps } = await measureMoves(options, () => sleep(warmUpMs).then(() => switchOver(cluster)));
  await cluster.waitUntilProtected(protectTimeoutMs);
  const paused = cluster.listTransitions(guestName, 0).findLast(({ to }) => to === "handingOver");
  const downtimeMs = readLastResumeMs(cluster.lab) - present(paused, "a pause").atMs;
  assert(downtimeMs > 0, "no engine has logged that the VM runs again");
  return { waitMs: present(gaps[0], "a wait"), downtimeMs };
}

/** The transition to `alone` would be too late: it is logged after the engine has announced the running VM and dialed its peer. */
function readLastResumeMs({ logDirectory }: Lab): number {
  const lines = pairHosts.flatMap((host) => readFileSync(join(logDirectory, `agent-${host}.log`), "utf8").split("\n"));
  const resumes = lines.filter((line) => line.includes('"the VM now runs on this node"'));
  return Math.max(...resumes.map((line) => Date.parse((JSON.parse(line) as { readonly time: string }).time)));
}

/** `runsAfterMs`: from the request until the guest ran on the other side. */
export type Switchovers = {
  readonly gaps: readonly number[];
  readonly runsAfterMs: readonly number[];
  readonly repliesCount: number;
  /** Gaps of the same VM under QEMU's own live migration. */
  readonly unprotectedGaps?: readonly number[] | undefined;
};

export function summarizeSwitchovers(name: string, switchovers: Switchovers): BenchResult[] {
  const { gaps, runsAfterMs, unprotectedGaps } = switchovers;
  const rows = [
    { what: "the longest wait of a client", samples: gaps, unprotectedSamples: unprotectedGaps },
    { what: "from the request until the guest runs there", samples: runsAfterMs },
  ];
  return rows.map(({ what, samples, unprotectedSamples }) => {
    const { count, ...quantiles } = quantilesOf(samples);
    const unprotected = unprotectedSamples === undefined ? undefined : quantilesOf(unprotectedSamples);
    const row = {
      name: `${name}, ${what}`,
      unit: "ms",
      ...quantiles,
      ...(unprotected && { unprotected: unprotected.p50, ratio: round(quantiles.p50 / unprotected.p50) }),
      target: `max ≤ ${targetMs}`,
      met: quantiles.max <= targetMs,
      detail: { switchoversCount: count, repliesChecked: switchovers.repliesCount, unprotected },
    };
    return { row, samples: { samples, unprotected: unprotectedSamples } };
  });
}

type Switchover = Interval & Pick<Takeover, "totalMs">;

async function switchOver(cluster: Cluster): Promise<Switchover> {
  const { primary } = await cluster.readGuest(guestName);
  const from = present(primary, "a primary");
  const targetHost = otherHost(from);
  const fromMs = clientClockMs();
  const respond = await cluster.switchOver(from, guestName);
  assert(respond.accepted, respond.message);
  const takeover = await cluster.awaitTakeover(targetHost, guestName, fromMs, switchoverTimeoutMs);
  const { totalMs } = present(takeover, `the guest runs on host ${targetHost}`);
  return { fromMs, toMs: clientClockMs(), totalMs };
}
