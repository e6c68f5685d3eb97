/** The failure detection of a lab's VMs, as their status describes it. */
import type { Cluster, ClusterOptions, GuestView } from "./cluster.ts";

/** No timeout is set, so FaultTolerant VMs have host probes. */
export const defaultFailover: NonNullable<ClusterOptions["failover"]> = { detectionTimeoutMs: undefined };

export const readDetection = ({ report }: GuestView): string =>
  report?.conditions.find(({ type }) => type === "LinksHealthy")?.message ?? "";

export const hasHostProbes = (view: GuestView): boolean =>
  view.isProtected && /a failed host is detected after \d+ ms/.test(readDetection(view));

export function waitForHostProbes(cluster: Cluster, timeoutMs: number): Promise<GuestView[]> {
  return cluster.waitFor("host probes are in force", (views) => views.every(hasHostProbes), timeoutMs);
}
