/** A server of a pair without a witness loses its whole network while its processes run, as in an ordinary reboot. */
import { expect, jest, test } from "@jest/globals";
import { shutDownNetworkFirst } from "../../lab/host-shutdown.ts";
import { otherHost, type PairHost } from "../../lab/placement.ts";
import { waitForReplies } from "../../lab/load.ts";
import { countBoots, expectUnnoticed, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";

jest.setTimeout(4 * waitTimeoutMs);

const withPair = sharePair({ store: "pair without witness" });

type Outage = { readonly begin: () => Promise<unknown>; readonly end: () => void };

/** Clients keep writing on the other server throughout, and `host` never continues alone. */
async function expectSurvival(pair: Pair, host: PairHost, { begin, end }: Outage): Promise<void> {
  const { cluster, guest } = pair;
  await cluster.waitUntilRedundant(waitTimeoutMs);
  await expectUnnoticed(pair, async (clients) => {
    const sinceMs = Date.now();
    await begin();
    await waitForReplies(clients, 20, waitTimeoutMs);
    end();
    await waitUntilOn(pair, otherHost(host));
    cluster.readTransitions();
    expect(cluster.transitions[host].all.filter(({ atMs, to }) => atMs >= sinceMs && to === "alone")).toEqual([]);
  });
  expect(countBoots(guest)).toBe(1);
}

test("clients do not notice a reboot of the standby's server, and then of the primary's", () =>
  withPair(async (pair) => {
    for (const host of [pair.standby, pair.primary]) {
      await expectSurvival(pair, host, {
        begin: () => shutDownNetworkFirst(pair.cluster, host),
        end: () => pair.cluster.powerOn(host),
      });
    }
  }));

test("a standby whose network restarts reports why it waits, and does not take over afterwards", () =>
  withPair((pair) => {
    const { lab, cluster, guest, standby } = pair;
    const problem = { type: "QuorumReachable", reason: "Unreachable", names: ["uplink", "witness"] } as const;
    return expectSurvival(pair, standby, {
      begin: () => {
        lab.setInterfaces(standby, "down");
        return cluster.waitForProblem(standby, guest.name, problem, waitTimeoutMs);
      },
      end: () => lab.setInterfaces(standby, "up"),
    });
  }));
