/** The quorum's store is lost, or restored from a backup. Each VM has to report that, and loses nothing by the override. */
import { present } from "../../src/lib/assert.ts";
import type { Cluster, GuestView } from "../lab/cluster.ts";
import { otherHost, pairHosts } from "../lab/placement.ts";
import {
  backUpQuorum,
  forceOwnerOnHost,
  type QuorumBackup,
  recordLost,
  replaceQuorumStore,
} from "../lab/quorum-store.ts";
import type { FaultContext, SoakFault, InjectedFault } from "./fault.ts";
import { plainFaults } from "./faults.ts";
import type { Restart } from "./restarts.ts";

type Loss = "lost" | "restored";

const TIMEOUT_MS = 120_000;

/** A switchover of each VM follows the backup, so that it names the wrong owners. */
async function takeOutdatedBackup(context: FaultContext): Promise<QuorumBackup> {
  const { cluster } = context;
  const backup = backUpQuorum(cluster);
  for (const { name: guest } of cluster.guests) {
    const before = await cluster.waitUntilProtected(TIMEOUT_MS);
    const primary = present(before.find(({ name }) => name === guest)?.primary, "a primary");
    await plainFaults.switchOver.inject({ ...context, guest, primary });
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

async function inject(context: FaultContext, loss: Loss, losesPower: boolean): Promise<InjectedFault> {
  const { cluster, disks } = context;
  const backup = loss === "restored" ? await takeOutdatedBackup(context) : undefined;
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
  describe: () => `the quorum's store is ${loss}`,
  inject: (context) => inject(context, loss, false),
});

const withPowerLoss = (loss: Loss): Restart => ({
  weight: 1,
  faults: [loss === "lost" ? "loseQuorumStore" : "restoreQuorumStore", "powerOffPrimary", "powerOffStandby"],
  describe: () => `the quorum's store is ${loss}, and both hosts lose power`,
  inject: async (context) => {
    const { atMs, heal } = await inject(context, loss, true);
    // No replica is the owner before the override, and a round waits for the owner before it heals.
    await heal?.();
    return { atMs };
  },
  bootsOn: (primary) => (loss === "lost" ? primary : otherHost(primary)),
});

export const quorumLossFaults = { loseQuorumStore: whileRunning("lost"), restoreQuorumStore: whileRunning("restored") };

export const quorumLossRestarts = {
  loseQuorumStoreAndPower: withPowerLoss("lost"),
  restoreQuorumStoreAndPower: withPowerLoss("restored"),
};
