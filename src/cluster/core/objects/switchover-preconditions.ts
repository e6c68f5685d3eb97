/**
 * Preconditions for planned disruptions, beyond an in-sync standby. A takeover after a fault ignores them.
 *
 * Both functions return the unmet precondition as a phrase that follows "it waits for", or undefined.
 */
import type { PairReport } from "./cluster-objects.ts";

/** Checks that the guest can survive the loss of either side, after which it is paused until the quorum agrees. */
export function findUnmetFailoverCondition(primary: PairReport | undefined): string | undefined {
  const isQuorumUnreachable = primary?.conditions.some(
    ({ type, status }) => type === "QuorumReachable" && status === "False",
  );
  return isQuorumUnreachable === true ? "a response from the quorum" : undefined;
}

/** Also checks that clients can reach the guest on the other node. */
export function findUnmetSwitchoverCondition(
  primary: PairReport | undefined,
  standby: PairReport | undefined,
): string | undefined {
  const isUplinkDown = ({ component, state }: NonNullable<PairReport["faults"]>[number]): boolean =>
    component.startsWith("uplink/") && state === "OutOfService";
  const fault = standby?.faults?.find(isUplinkDown);
  return findUnmetFailoverCondition(primary) ?? (fault && `a working uplink on ${fault.node} (${fault.message})`);
}
