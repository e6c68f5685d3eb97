/** A guest that dirties more memory than the links can transfer within the standby's acknowledgement timeout. */
import { expect, test, jest } from "@jest/globals";
import { runInGuest, countBoots, expectUnnoticed, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { type Pair, sharePair } from "../shared-pair.ts";

/** The last epoch takes 6 s to transfer. An epoch is overdue after 4 s. */
const HOT_MIB = 24;
const LINK_MIB_PER_SECOND = 4;

jest.setTimeout(3 * waitTimeoutMs);

const links = ["replication1", "replication2"] as const;
const withPair = sharePair({ mode: "HighAvailability", options: { memoryMiB: 256 } });

function withHotMemory(mibPerSecond: number, body: (pair: Pair) => Promise<void>): Promise<void> {
  return withPair(async (pair) => {
    expect(await runInGuest(pair, `churn ${HOT_MIB}`)).toBe("done");
    links.forEach((network) => pair.lab.narrowLink(network, { mibPerSecond, bufferMs: 100 }));
    await body(pair);
    expect(countBoots(pair.guest)).toBe(1);
    links.forEach((network) => pair.lab.widenLink(network));
    expect(await runInGuest(pair, "rest")).toBe("done");
  });
}

test("it is moved with its memory", () =>
  withHotMemory(LINK_MIB_PER_SECOND, async (pair) => {
    expect((await pair.cluster.switchOver(pair.primary, pair.guest.name)).accepted).toBe(true);
    await waitUntilOn(pair, pair.standby);
  }));

test("it stays where it is when its agent is replaced before the memory is copied", () =>
  withHotMemory(1, (pair) =>
    expectUnnoticed(pair, async () => {
      const { cluster, primary } = pair;
      await cluster.agents[primary].stop("SIGTERM");
      cluster.agents[primary].start();
      const [view] = await cluster.waitUntilProtected(waitTimeoutMs);
      expect(view?.primary).toBe(primary);
    }),
  ));
