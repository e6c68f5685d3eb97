/** The quorum's store is lost, or restored from a backup. Each VM has to report that, and loses nothing by the override. */
import { present } from "../../src/lib/assert.ts";
import { type Cluster, type GuestView } from "../lab/cluster.ts";
import { otherHost, pairHosts } from "../lab/placement.ts";
import {
  backUpQuorum,
  forceOwnerOnHost,
  type QuorumBackup,
  recordLost,
  replaceQuorumStore,
} from "../lab/quorum-store.ts";
import { type Situation, type SoakFault, type Struck } from "./fault.ts";
import { plainFaults } from "./faults.ts";
import { type Restart } from "./restarts.ts";

type Loss = "lost" | "restored";

const TIMEOUT_MS = 120_000;

/** A switchover of each VM follows the backup, so that it names the wrong owners. */
async function takeOutdatedBackup(situation: Situation): Promise<QuorumBackup> {
  const { cluster } = situation;
  const backup = backUpQuorum(cluster);
  for (const { name: guest } of cluster.guests) {
    const before = await cluster.waitUntilProtected(TIMEOUT_MS);
    const primary = present(before.find(({ name }) => name === guest)?.primary, "a primary");
    await plainFaults.switchOver.strike({ ...situation, guest, primary });
    await cluster.waitFor(
      `${guest} has switched over`,
      (views) => views.some((view) => view.name === guest && view.primary === otherHost(primary)),
      TIMEOUT_MS,
    );
  }
  return backup;
}

async function forceOwners(cluster: Cluster, views: readonly GuestView[]): Promise<void> {
  for (const { name, primary } of views) {
    const host = present(primary, "a primary");
    await cluster.waitForProblem(host, name, recordLost, TIMEOUT_MS);
    await forceOwnerOnHost(cluster, host, name, TIMEOUT_MS);
  }
}

async function strike(situation: Situation, loss: Loss, losesPower: boolean): Promise<Struck> {
  const { cluster, disks } = situation;
  const backup = loss === "restored" ? await takeOutdatedBackup(situation) : undefined;
  const views = await cluster.waitUntilProtected(TIMEOUT_MS);
  const atMs = Date.now();
  const hosts = losesPower ? pairHosts : [];
  await replaceQuorumStore(cluster, backup);
  await Promise.all(hosts.map((host) => cluster.powerOff(host)));
  await Promise.all(hosts.map((host) => disks.powerOn(cluster, host)));
  return { atMs, heal: () => forceOwners(cluster, views) };
}

const whileRunning = (loss: Loss): SoakFault => ({
  weight: 1,
  duringCopy: false,
  says: () => `the quorum's store is ${loss}`,
  strike: (situation) => strike(situation, loss, false),
});

const withPowerLoss = (loss: Loss): Restart => ({
  weight: 1,
  level: "FaultTolerant",
  faults: [loss === "lost" ? "loseQuorumStore" : "restoreQuorumStore", "powerOffPrimary", "powerOffStandby"],
  says: () => `the quorum's store is ${loss}, and both hosts lose power`,
  strike: async (situation) => {
    const { atMs, heal } = await strike(situation, loss, true);
    // No replica is the owner before the override, and a round waits for the owner before it heals.
    await heal?.();
    return { atMs };
  },
  returnsTo: (primary) => (loss === "lost" ? primary : otherHost(primary)),
});

export const quorumLossFaults = { loseQuorumStore: whileRunning("lost"), restoreQuorumStore: whileRunning("restored") };

export const quorumLossRestarts = {
  loseQuorumStoreAndPower: withPowerLoss("lost"),
  restoreQuorumStoreAndPower: withPowerLoss("restored"),
};
