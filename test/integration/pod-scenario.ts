/** Setup and teardown for scenarios with guests in pods. */
import { expect } from "@jest/globals";
import { waitForGuest } from "../lab/guest-health.ts";
import { isFlawless, stopWitnesses, sumVerdicts } from "../lab/load.ts";
import type { PodCluster } from "../lab/pod-cluster.ts";

export type PodScenario = {
  readonly cluster: PodCluster;
  /** The timeout for the guest's boot, and for its protection. */
  readonly waitTimeoutMs: number;
  /** Runs once the guest is protected. */
  readonly run: () => Promise<void>;
};

/** Runs the scenario and always stops the cluster and API server. On failure, prints the latest logs of all processes. */
export async function runPodScenario({ cluster, waitTimeoutMs, run }: PodScenario): Promise<void> {
  try {
    await cluster.start();
    await cluster.createPair();
    await waitForGuest(cluster.guest, waitTimeoutMs);
    await cluster.waitUntilProtected("a", waitTimeoutMs);
    await run();
  } catch (error) {
    process.stderr.write(`${cluster.describe()}\n`);
    throw error;
  } finally {
    await cluster.stop();
    await cluster.plane.stop();
  }
}

/** Checks the scenario's two connections, and returns the number of replies. */
export async function expectNoClientErrors(witnesses: Parameters<typeof stopWitnesses>[0]): Promise<number> {
  const verdict = sumVerdicts(await stopWitnesses(witnesses));
  expect(verdict).toMatchObject({ survived: 2, lost: 0, duplicated: 0, reordered: 0, broken: 0, wrong: 0 });
  expect(isFlawless(verdict)).toBe(true);
  return verdict.replies;
}
