/** Assertions that the shim takes a VM's checkpoints. An engine that falls back to the monitor passes every other check. */
import type { GuestStatus } from "../../src/agent/guest-status.ts";
import { assert } from "../../src/lib/assert.ts";
import type { Cluster } from "./cluster.ts";

type Report = GuestStatus["report"] | undefined;

const findCheckpointFallback = (report: Report): string | undefined =>
  report?.trackersPassedOver?.find((reason) => reason.startsWith("fast checkpoints:"));

/** Only checkpoints that the shim has encoded have the phase `resume`. Throws if the engine has given up on them. */
export function countShimCheckpoints(report: Report): number {
  const fallback = findCheckpointFallback(report);
  assert(fallback === undefined, `the engine has skipped ${fallback ?? ""}`);
  return report?.checkpoint.phases.resume?.count ?? 0;
}

/** Waits until the primary of a running FaultTolerant VM reports further checkpoints of the shim. */
export async function waitForShimCheckpoints(cluster: Cluster, guest: string, timeoutMs: number): Promise<void> {
  let least = Infinity; // A new engine counts from 0.
  await cluster.waitFor(
    `the shim takes the checkpoints of ${guest}`,
    (views) => {
      const count = countShimCheckpoints(views.find(({ name }) => name === guest)?.report);
      least = Math.min(least, count);
      return count > least;
    },
    timeoutMs,
  );
}
