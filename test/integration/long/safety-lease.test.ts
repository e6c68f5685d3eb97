/**
 * The primary's agent dies with its engine, and QEMU keeps running. Without durable commits, only the end of the output lease keeps
 * the VM from confirming writes that the standby lacks.
 */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Client, startClient } from "../../lab/clients/client-process.ts";
import { findMissingInImage } from "../../lab/clients/synced-disk.ts";
import { runGuestScenario, type Scenario, waitForPrimary, waitTimeoutMs } from "../guest-scenario.ts";

async function waitForCommits({ cluster }: Scenario, client: Client, count: number): Promise<void> {
  const goal = client.progress.repliesCount + count;
  await cluster.waitFor(`${count} more commits`, () => client.progress.repliesCount >= goal, waitTimeoutMs);
}

test(
  "no commit is confirmed without the standby after the detection timeout was raised",
  () => {
    const settings = { checkpoint: { durableCommits: false }, failover: { detectionTimeoutMs: 1_600 } };
    return runGuestScenario({ ...settings, mode: "HighAvailability" }, async (scenario) => {
      const { lab, cluster, guest } = scenario;
      const options = { connectionsCount: 1, thinkMs: 20, stallMs: waitTimeoutMs, verifiesOnlyAtStop: true };
      const client = startClient(lab, "counted", { ...options, host: guest.address, disksCount: 1 });
      await waitForCommits(scenario, client, 10);
      cluster.setDetectionTimeout(6_000, guest.name);
      await waitForCommits(scenario, client, 100);
      await cluster.waitUntilProtected(waitTimeoutMs);

      await cluster.killAgentAndEngines("a");
      await waitForPrimary(scenario, "b");
      const [count = 0] = (await client.stop("abandon")).acknowledged;
      const images = guest.specs.b.disks.map(({ path }) => path);
      expect(count).toBeGreaterThanOrEqual(110);
      expect(findMissingInImage(images, 0, count)).toBeUndefined();
      // With the earlier block, the lease would end between two heartbeats, and replies would wait.
      expect(readFileSync(join(lab.logDirectory, "agent-a.log"), "utf8")).toContain('"blockMs":4000');
    });
  },
  3 * waitTimeoutMs,
);
