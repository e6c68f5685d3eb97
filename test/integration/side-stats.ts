/** Assertions on both agents' responses to `GET /figures` for a protected guest under load. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "@jest/globals";
import type { NodeStats, SideStats } from "../../src/monitoring/api/node-stats.ts";
import { present } from "../../src/lib/assert.ts";
import { parsePrometheusText } from "../fixtures/monitoring/prometheus-text.ts";
import { readAgentStats, readAgentMetrics } from "../lab/agent-client.ts";
import type { Lab } from "../lab/hosts.ts";
import { otherHost, type PairHost, pairHosts, type PlacedGuest } from "../lab/placement.ts";
import { type Scenario, withMonitor } from "./guest-scenario.ts";

const TIMEOUT_MS = 60_000;
const number = expect.any(Number);
const schedule = { runMs: number, waitMs: number };

type BothSides = { readonly primary: SideStats; readonly standby: SideStats };

export async function expectStats(lab: Lab, guest: PlacedGuest, primary: PairHost): Promise<BothSides> {
  const waitFor = (host: PairHost, condition: (side: SideStats) => boolean): Promise<StatsResponse> =>
    waitForStats(lab.runDirectory(host), guest.name, condition);
  const isMeasured = ({ disks = [] }: SideStats): boolean => disks.length > 0;
  const shared = {
    vcpus: { count: number, ...schedule },
    mainLoop: schedule,
    engine: schedule,
    limit: { throttledMs: number },
    memory: { majorFaultsCount: number },
    disks: guest.specs[primary].disks.map(({ id }) => ({ id, count: number, ms: number })),
  };

  const first = await waitFor(primary, isMeasured);
  expect(first.node).toMatchObject({ runningCount: 1, resyncs: { count: 0 } });
  // The first copy may be made before the guest has written much to its memory.
  expect(first.node.resyncs?.sentBytes).toBeGreaterThan(0);
  expect(first.side).toMatchObject({ role: "primary", state: "protected", ...shared });
  expect(first.side.links?.filter(({ carriesData }) => carriesData)).toHaveLength(1);
  const before = listCounters(first.side);
  const later = await waitFor(primary, (side) => listCounters(side).every((total, at) => total > (before[at] ?? 0)));
  expect(later.side.instance).toBe(first.side.instance);

  const standby = await waitFor(otherHost(primary), isMeasured);
  expect(standby.node).toMatchObject({ runningCount: 0, resyncs: { count: 0 } });
  expect(standby.side).toMatchObject({ role: "standby", state: "holding", ...shared });
  expect([standby.side.hold, standby.side.checkpoints]).toEqual([undefined, undefined]);
  // The virtual CPUs of a standby have never run the guest, which tells their threads from all others.
  expect(standby.side.vcpus?.runMs).toBeLessThan(standby.side.mainLoop?.runMs ?? 0);

  const families = parsePrometheusText((await readAgentMetrics(lab.runDirectory(primary))) ?? "");
  expect(families.get("twinrun_guest_vcpu_seconds_total")?.samples).toHaveLength(2);
  expect(families.get("twinrun_guest_disk_requests_total")?.samples).toHaveLength(shared.disks.length);
  return { primary: later.side, standby: standby.side };
}

/** Only agents that exchange heartbeats know round trips, and those of a PodCluster exchange none. */
export async function expectRoundTrips({ lab, guest }: Scenario): Promise<void> {
  const isMeasured = ({ links = [] }: SideStats): boolean => links.every(({ rttMs }) => rttMs !== undefined);
  for (const host of pairHosts) {
    const { side } = await waitForStats(lab.runDirectory(host), guest.name, isMeasured);
    expect(side.links).toHaveLength(2);
  }
}

/** Gives the balloon of a guest a polling period, as libvirt does. Call it before anything else requests stats. */
export async function expectBalloonStats(scenario: Scenario, primary: PairHost): Promise<void> {
  const path = "/machine/peripheral/balloon0";
  await withMonitor(scenario, primary, async (monitor) => {
    await monitor.execute("qom-set", { path, property: "guest-stats-polling-interval", value: 1 });
    // The engine reads the balloon only every few minutes, so the driver has to have answered by then.
    const readStats = (): Promise<unknown> => monitor.execute("qom-get", { path, property: "guest-stats" });
    while (((await readStats()) as { readonly "last-update": number })["last-update"] === 0) {
      await sleep(100);
    }
  });
  const isReported = ({ memory }: SideStats): boolean => memory?.availableBytes !== undefined;
  const { side } = await waitForStats(scenario.lab.runDirectory(primary), scenario.guest.name, isReported);
  expect(side.memory?.availableBytes).toBeGreaterThan(2 ** 20);
}

/** The totals that grow with every reply to a client. */
function listCounters({ vcpus, mainLoop, engine, hold, packetsCount, checkpoints }: SideStats): readonly number[] {
  const { count, dirtyPagesCount, sentBytes, phases = {} } = checkpoints ?? {};
  const times = [hold, phases["pause"], phases["acknowledge"]].flatMap((total) => [total?.count, total?.ms]);
  const runs = [vcpus, mainLoop, engine].map((thread) => thread?.runMs);
  return [...runs, ...times, packetsCount, count, dirtyPagesCount, sentBytes].map((total) => total ?? 0);
}

type StatsResponse = { readonly node: NodeStats; readonly side: SideStats };

async function waitForStats(
  runDirectory: string,
  guest: string,
  condition: (side: SideStats) => boolean,
): Promise<StatsResponse> {
  const deadlineMs = Date.now() + TIMEOUT_MS;
  for (;;) {
    const node = await readAgentStats(runDirectory, [guest]);
    const side = node?.guests[0];
    if (side !== undefined && condition(side)) {
      return { node: present(node, "stats"), side };
    }
    if (Date.now() > deadlineMs) {
      throw new Error(`the stats of ${runDirectory} are not as expected: ${JSON.stringify(node)}`);
    }
    await sleep(200);
  }
}
