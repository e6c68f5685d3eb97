/** The VM has run alone on B. Then B loses power, and the quorum returns with an empty store or with an old backup. */
import { expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { present } from "../../../src/lib/assert.ts";
import type { Problem } from "../../lab/cluster.ts";
import { otherHost, pairHosts, type PairHost } from "../../lab/placement.ts";
import {
  backUpQuorum,
  forceOwnerOnHost,
  recordLost,
  releaseOnHost,
  replaceQuorumStore,
  volumesRetired,
} from "../../lab/quorum-store.ts";
import { waitTimeoutMs, type Scenario, runGuestScenario, waitUntilOn } from "../guest-scenario.ts";
import { tryWrite, writeNumber } from "../numbered-writes.ts";

const conflict: Problem = { type: "InSync", reason: "GenerationConflict", names: ["term 1", "term 2", "force-owner"] };
const [ON_B, ON_A] = [1002, 1003];

const listHostsWith = ({ guest }: Scenario, number: number): PairHost[] =>
  pairHosts.filter((host) =>
    readFileSync(present(guest.specs[host].disks[0], "a disk").path).includes(`0 ${number}\n`),
  );

async function loseStoreAfterFailover(scenario: Scenario, store: "empty" | "backup"): Promise<void> {
  const { cluster } = scenario;
  const backup = backUpQuorum(cluster);
  await cluster.powerOff("a");
  await writeNumber(scenario, ON_B);
  await cluster.powerOff("b");
  await replaceQuorumStore(cluster, store === "backup" ? backup : undefined);
}

test(
  "with an empty store neither replica starts until a user selects one",
  () =>
    runGuestScenario({}, async (scenario) => {
      const { cluster, guest } = scenario;
      await loseStoreAfterFailover(scenario, "empty");
      for (const host of pairHosts) {
        cluster.powerOn(host);
        const { sides } = await cluster.waitForProblem(host, guest.name, recordLost, waitTimeoutMs);
        expect(sides[host]?.qemu).toBeNull();
      }
      await forceOwnerOnHost(cluster, "b", guest.name, waitTimeoutMs);
      await waitUntilOn(scenario, "b");
      await writeNumber(scenario, 1);
      expect(listHostsWith(scenario, ON_B)).toEqual(["a", "b"]);
    }),
  4 * waitTimeoutMs,
);

test.each([
  ["FaultTolerant", "b", ON_B, ON_A],
  ["HighAvailability", "a", ON_A, ON_B],
] as const)(
  "%s: after a restore both histories survive until a user selects %s and releases the other",
  (mode, host, retained, discarded) =>
    runGuestScenario({ mode }, async (scenario) => {
      const { cluster, guest } = scenario;
      await loseStoreAfterFailover(scenario, "backup");
      cluster.powerOn("a");
      await writeNumber(scenario, ON_A);
      cluster.powerOn("b");
      await cluster.waitForProblem("b", guest.name, recordLost, waitTimeoutMs);
      await cluster.waitForProblem("a", guest.name, conflict, waitTimeoutMs);
      expect(await tryWrite(scenario, 2)).toBe(false);
      expect([listHostsWith(scenario, ON_A), listHostsWith(scenario, ON_B)]).toEqual([["a"], ["b"]]);
      await forceOwnerOnHost(cluster, host, guest.name, waitTimeoutMs);
      await cluster.waitForProblem(host, guest.name, volumesRetired, waitTimeoutMs);
      await writeNumber(scenario, 1);
      expect([listHostsWith(scenario, ON_A), listHostsWith(scenario, ON_B)]).toEqual([["a"], ["b"]]);
      await releaseOnHost(cluster, otherHost(host), guest.name, waitTimeoutMs);
      await waitUntilOn(scenario, host);
      expect([listHostsWith(scenario, retained), listHostsWith(scenario, discarded)]).toEqual([["a", "b"], []]);
    }),
  4 * waitTimeoutMs,
);
