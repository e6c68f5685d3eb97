/** Faults of the replication links and of the clients' network. */
import { expect, test, jest } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../src/lib/assert.ts";
import type { LinkStats } from "../../src/replication/core/assignment.ts";
import type { FaultRecord } from "../../src/cluster/core/faults/fault-log.ts";
import { waitForReplies } from "../lab/load.ts";
import { otherHost, type PairHost } from "../lab/placement.ts";
import {
  type Scenario,
  waitTimeoutMs,
  runInGuest,
  countBoots,
  expectUnnoticed,
  waitForPrimary,
} from "./guest-scenario.ts";
import { expectBalloonStats, expectStats, expectRoundTrips } from "./side-stats.ts";
import { sharePair } from "./shared-pair.ts";

jest.setTimeout(3 * waitTimeoutMs);

const withPair = sharePair({
  disksCount: 2,
  options: { secondMonitor: true, devices: ["balloon"], withoutIpv6: true },
});

const links = ["replication1", "replication2"] as const;
/** Heartbeats have completed a round trip. */
const isUp = ({ alive, rttMs }: LinkStats): boolean => alive && rttMs !== null;

test("[one-link-lost] a guest that loses one replication link after the other stays protected, and its host may die while one is cut", () =>
  withPair((pair) =>
    expectUnnoticed(pair, async () => {
      const { lab, cluster, guest, primary, standby } = pair;
      const sinceMs = Date.now();
      await expectBalloonStats(pair, primary);
      await expectStats(lab, guest, primary);
      await expectRoundTrips(pair);
      for (const network of links) {
        await loseLink(pair, network);
        lab.restoreLink(network);
        await waitForLinks(pair, "both links are up", (stats) => stats.every(isUp));
      }
      expect(cluster.listTransitions(guest.name, sinceMs)).toEqual([]);
      await loseLink(pair, links[0]);
      await cluster.powerOff(primary);
      await waitForPrimary(pair, standby);
      lab.restoreLink(links[0]);
      cluster.powerOn(primary);
      await cluster.waitUntilProtected(waitTimeoutMs);
    }),
  ));

test("[uplink-lost] a guest whose clients cannot reach it any more moves to the other host, without losing a connection", () =>
  withPair((pair) =>
    expectUnnoticed(
      pair,
      async (witnesses) => {
        const { lab, cluster, guest, primary, standby } = pair;
        const pulledAtMs = Date.now();
        lab.pullCable("guest", primary);
        await waitForPrimary(pair, standby);
        await waitForReplies(witnesses, 20, waitTimeoutMs);
        // It was handed over, and with the cable still out its new standby is in sync.
        await cluster.waitUntilProtected(waitTimeoutMs);
        expect(cluster.listTransitions(guest.name, pulledAtMs).map(({ to }) => to)).toContain("handingOver");
        expect((await cluster.readGuest(guest.name)).primary).toBe(standby);

        // The standby is in sync, but the primary's agent says that it is of no use.
        const blocker = expect.stringContaining("clients could not reach");
        expect((await cluster.readGuest(guest.name)).sides[standby]).toMatchObject({ failoverBlocker: blocker });
        expect(await cluster.switchOver(standby, guest.name)).toEqual({ accepted: false, message: blocker });

        // It does not move to a host whose uplink is also down.
        lab.pullCable("guest", standby);
        await sleep(3000);
        expect((await cluster.readGuest(guest.name)).primary).toBe(standby);
        lab.plugCable("guest", standby);
        lab.plugCable("guest", primary);
      },
      { connectionsCount: 4, thinkMs: 10, stallMs: waitTimeoutMs },
    ),
  ));

test("[bridge-recreated] a guest keeps its connections and is protected again when the bridge is recreated on either host, or on both", () =>
  withPair((pair) =>
    expectUnnoticed(
      pair,
      async (witnesses) => {
        const { lab, cluster, primary, standby } = pair;
        const recreateBridges = async (hosts: readonly PairHost[], options = {}): Promise<void> => {
          const sinceMs = Date.now() - 1_000;
          hosts.forEach((host) => lab.recreateBridge(host, options));
          await Promise.all(hosts.map((host) => waitForPortRepair(pair, host, sinceMs)));
          await cluster.waitUntilProtected(waitTimeoutMs);
          await waitForReplies(witnesses, 20, waitTimeoutMs);
        };
        await recreateBridges([primary]);
        await waitForPrimary(pair, standby);
        await recreateBridges([primary, standby]);
        await recreateBridges([primary, standby], { taps: true });

        // The failover proves that the standby's new QEMU has a port.
        const running = present((await cluster.readGuest(pair.guest.name)).primary, "a primary");
        await recreateBridges([otherHost(running)]);
        await recreateBridges([otherHost(running)], { taps: true });
        await cluster.powerOff(running);
        await waitForPrimary(pair, otherHost(running));
      },
      { connectionsCount: 4, thinkMs: 10, stallMs: waitTimeoutMs },
    ),
  ));

// A new standby's pod has the guest's MAC address before its QEMU is there, and switches learn the wrong port from it.
test("[announce-while-waiting] a silent guest that waits for its standby gets its clients' packets back from the other host", () =>
  withPair(async (pair) => {
    const { lab, cluster, guest, primary, standby } = pair;
    const { mac } = present(guest.specs.a.nics[0], "a network card");
    await cluster.agents[standby].stop();
    await cluster.waitFor(
      "the guest runs alone",
      ([view]) => view?.sides[primary]?.report?.state === "alone",
      waitTimeoutMs,
    );

    // The client does not ask for the address by broadcast, which the guest would hear and answer.
    const route = await lab.execute("c", ["ip", "route", "get", guest.address]);
    const device = present(/ dev (\S+)/.exec(route)?.[1], "the client's interface");
    await lab.execute("c", ["ip", "neighbour", "replace", guest.address, "lladdr", mac, "dev", device]);
    const pod = [
      `ip link add pod address ${mac} type veth peer name pod-port`,
      "ip link set pod-port master br-guest up",
      "ip link set pod up",
      "ip address add 192.0.2.1/24 dev pod",
      // Longer than QEMU repeats the announcement with which the guest began to run alone.
      "for _ in 1 2 3 4 5 6; do echo >/dev/udp/192.0.2.2/9; sleep 1; done",
      "ip link delete pod",
    ];
    await lab.execute(standby, ["bash", "-ec", pod.join("\n")]);

    expect(await runInGuest(pair, "devices")).toBe("vda vdb eth0 1");
    expect(countBoots(guest)).toBe(1);
  }));

/** Waits until the host's agent has reported a lost port, and its end. */
async function waitForPortRepair({ cluster }: Scenario, host: PairHost, sinceMs: number): Promise<void> {
  await cluster.waitFor(
    `${host} has lost a port, and has it back`,
    ([view]) => {
      const { faults = [] } = (view?.sides[host] ?? {}) as { faults?: readonly FaultRecord[] };
      const ports = faults.filter(({ component }) => component.startsWith("uplink/port:"));
      return (
        ports.some(({ lastAt }) => Date.parse(lastAt) >= sinceMs) && ports.every(({ state }) => state === "InService")
      );
    },
    waitTimeoutMs,
  );
}

/** Cuts the link, and waits until both sides report it down. */
async function loseLink(scenario: Scenario, network: (typeof links)[number]): Promise<void> {
  scenario.lab.cutLink(network);
  await waitForLinks(scenario, `${network} is reported down`, (stats) =>
    stats.some(({ name, alive }) => name === network && !alive),
  );
}

/** Waits for the link states that both sides report. */
async function waitForLinks(
  { cluster, guest }: Scenario,
  what: string,
  condition: (links: readonly LinkStats[]) => boolean,
): Promise<void> {
  await cluster.waitFor(
    what,
    ([view]) => Object.values(present(view, guest.name).sides).every((side) => condition(side?.report?.links ?? [])),
    waitTimeoutMs,
  );
}
