/** The documented upgrade of standalone hosts from 0.5.0, whose default has no durable commits, and its rollback. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { present } from "../../../src/lib/assert.ts";
import { readReplicaRecord, REPLICA_SUFFIX } from "../../../src/replication/engine/volumes/record-reader.ts";
import { until } from "../../fixtures/replication/agent-host.ts";
import { createCluster } from "../../lab/cluster.ts";
import { waitForGuest } from "../../lab/guest-health.ts";
import { withLab } from "../../lab/hosts.ts";
import { provideImage } from "../../lab/images.ts";
import { type PairHost, placeGuest } from "../../lab/placement.ts";
import { countBoots, expectUnnoticed, type Scenario, waitTimeoutMs, waitUntilOn } from "../guest-scenario.ts";
import { buildEarlierRelease, installOnHosts } from "../installed-release.ts";

async function replaceAgent(scenario: Scenario, host: PairHost): Promise<void> {
  const { lab, cluster } = scenario;
  const countWaits = (): number =>
    readFileSync(join(lab.logDirectory, `agent-${host}.log`), "utf8").split("another agent is running").length;
  const before = countWaits();
  await cluster.replaceAgent(host, () => until("the successor waits", () => countWaits() > before || undefined));
  await waitUntilOn(scenario, "a");
}

/** The standby records the guarantee that its session has. */
async function expectDurability({ guest }: Scenario, isDurable: boolean): Promise<void> {
  const path = present(guest.specs.b.disks[0], "a disk").path + REPLICA_SUFFIX;
  const record = await until(`durable commits are ${isDurable ? "on" : "off"}`, async () => {
    const found = await readReplicaRecord(path);
    return found !== undefined && (found.durableSince !== undefined) === isDurable ? found : undefined;
  });
  expect(record.state).toBe("Consistent");
}

test(
  "durable commits follow the primary's release, and no change of an agent costs a connection",
  () =>
    withLab({}, async (lab) => {
      buildEarlierRelease(lab, "0.5.0");
      const sourceTree = installOnHosts(lab, "earlier");
      const image = await provideImage("busybox", () => undefined);
      const guest = placeGuest(lab, { name: "guest", kind: "busybox", image, index: 0 }, "a");
      const checkpoint = { durableCommits: undefined };
      const cluster = await createCluster(lab, { guests: [guest], firstPrimary: "a", checkpoint, sourceTree });
      const scenario = { lab, cluster, guest };
      cluster.start();
      await cluster.waitUntilProtected(waitTimeoutMs);
      await waitForGuest(guest, waitTimeoutMs);
      await expectUnnoticed(scenario, async () => {
        // The four steps reach both mixed states.
        for (const [host, release, isDurable] of [
          ["b", "current", false],
          ["a", "current", true],
          ["b", "earlier", true],
          ["a", "earlier", false],
        ] as const) {
          installOnHosts(lab, release);
          await replaceAgent(scenario, host);
          await expectDurability(scenario, isDurable);
        }
      });
      expect(countBoots(guest)).toBe(1);
    }),
  6 * waitTimeoutMs,
);
