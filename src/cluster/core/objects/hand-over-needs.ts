/**
 * What planned work has to wait for although a guest's standby is in sync. A takeover after a fault waits for none of it.
 *
 * Both say what the guest lacks, in words that go on after "it waits for"; undefined when it lacks nothing.
 */
import { type PairReport } from "./cluster-objects.ts";

/** What the guest lacks to survive the loss of either side. After such a loss it stands still until the quorum has agreed. */
export function findLack(primary: PairReport | undefined): string | undefined {
  const isUnheard = primary?.conditions.some(({ type, status }) => type === "QuorumReachable" && status === "False");
  return isUnheard === true ? "an answer of the quorum" : undefined;
}

/** What the guest lacks to be handed over. If clients cannot reach it on the other node, it is better off where it is. */
export function findLackToMove(primary: PairReport | undefined, standby: PairReport | undefined): string | undefined {
  const isUplinkDown = ({ component, state }: NonNullable<PairReport["faults"]>[number]): boolean =>
    component.startsWith("uplink/") && state === "OutOfService";
  const fault = standby?.faults?.find(isUplinkDown);
  return findLack(primary) ?? (fault && `a way to its clients on ${fault.node} (${fault.message})`);
}
