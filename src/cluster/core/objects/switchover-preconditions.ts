/**
 * Preconditions for planned disruptions, beyond an in-sync standby. A takeover after a fault ignores them.
 *
 * An unmet precondition is returned as a phrase that follows "it waits for".
 */
import { LOST_PORT_PREFIX } from "../../../api/fault.ts";
import type { PairReport } from "./cluster-objects.ts";

export const findQuorumFailure = (report: PairReport | undefined): PairReport["conditions"][number] | undefined =>
  report?.conditions.find(({ type, status }) => type === "QuorumReachable" && status === "False");

type ReportedFault = NonNullable<PairReport["faults"]>[number];

const listUplinkFaults = (report: PairReport | undefined): readonly ReportedFault[] =>
  (report?.faults ?? []).filter(({ component, state }) => component.startsWith("uplink/") && state === "OutOfService");

export const isLostPort = ({ component }: Pick<ReportedFault, "component">): boolean =>
  component.startsWith(`uplink/${LOST_PORT_PREFIX}`);

/** Finds a port of the VM that has left its bridge. */
export const findLostPort = (report: PairReport | undefined): ReportedFault | undefined =>
  listUplinkFaults(report).find(isLostPort);

/** A fault's time has whole seconds, and comes from the other node's clock. */
const CONFIRMATION_MS = 2_000;

/**
 * True if the standby has lost a port, and the primary has not reported since. It may then have begun a switchover just before,
 * and a restart of its own network can hold that report up.
 */
export function predatesLostPort(primary: PairReport | undefined, standby: PairReport | undefined): boolean {
  const lost = findLostPort(standby);
  return lost !== undefined && !(Date.parse(primary?.reportedAt ?? "") >= Date.parse(lost.lastAt) + CONFIRMATION_MS);
}

/** True if the primary's next report would end that doubt. The operator waits for it before it replaces the standby. */
export const isConfirmationDue = (
  now: PairReport,
  written: PairReport | undefined,
  peer: PairReport | undefined,
): boolean => now.role === "primary" && predatesLostPort(written, peer) && !predatesLostPort(now, peer);

/** A lost port comes last, because a new one does not help while the node's own uplink is down. */
export const findUplinkFault = (report: PairReport | undefined): ReportedFault | undefined =>
  listUplinkFaults(report).find((fault) => !isLostPort(fault)) ?? findLostPort(report);

/** Checks that the guest can survive the loss of either side, after which it is paused until the quorum agrees. */
export const findUnmetFailoverCondition = (report: PairReport | undefined): string | undefined =>
  findQuorumFailure(report) && "a response from the quorum";

export const findUnmetVerification = (primary: PairReport | undefined): string | undefined =>
  primary?.verification?.isRequired === true ? "the verification of its standby" : undefined;

/** True if the replicas' disks differ, and either may be the only good copy (replication/core/dispute.ts). */
export const hasDispute = (...reports: readonly (PairReport | undefined)[]): boolean =>
  reports.some((report) => report?.content?.isDisputed === true);

/** For a switchover that Twinrun begins by itself. It must not move a running VM to disks that may be damaged. */
export const findUnmetSwitchoverCondition = (
  primary: PairReport | undefined,
  standby: PairReport | undefined,
): string | undefined =>
  findUnmetRequestCondition(primary, standby) ??
  (hasDispute(primary, standby)
    ? "your decision on its disks, which differ (see the condition DisksHealthy)"
    : undefined);

/** Also checks that the other node reaches the quorum, that its disks are proven, and that clients can reach the guest there. */
export function findUnmetRequestCondition(
  primary: PairReport | undefined,
  standby: PairReport | undefined,
): string | undefined {
  const fault = findUplinkFault(standby);
  return (
    findUnmetFailoverCondition(primary) ??
    findUnmetFailoverCondition(standby) ??
    findUnmetVerification(primary) ??
    (fault && `a working uplink on ${fault.node} (${fault.message})`)
  );
}

/** True for the problems of agent/core/uplink-derivation.ts that leave a bridged VM without any path to its clients. */
export const isDeadEnd = (problem: string): boolean =>
  /(has no physical port|is not a port of a bridge)$/.test(problem);
