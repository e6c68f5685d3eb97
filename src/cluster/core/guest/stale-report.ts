/**
 * Staleness check for the primary's last report. The operator waits longer before it acts, see `isUnresponsive` in
 * pair-view.ts.
 */
import { isNodeReady, type NodeState } from "../objects/node-eligibility.ts";
import { isUnavailableFor, type PairSide, type PairView, peerOf } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";

/** A primary reports every minute; the rest allows for clock skew. */
export const PRIMARY_REPORT_AGE_MAX_MS = 300_000;
/**
 * An outage of the API server ends the operator's leadership, and Kubernetes marks healthy nodes as not Ready right afterwards.
 * A node that is marked so early in a leadership is therefore left to `isUnresponsive`.
 */
const SETTLING_MS = 30_000;

/** A report that is newer than the node's failure proves that only the kubelet has failed. */
export const hasFailedSince = (
  { node, unavailableSinceMs = 0 }: NodeState,
  reportedMs: number,
  leadingSinceMs = 0,
): boolean => !isNodeReady(node) && unavailableSinceMs >= Math.max(reportedMs, leadingSinceMs + SETTLING_MS);

/** An engine ends with its agent. A later report of either side proves that the standby has survived. */
function isStandbyLost(
  { state, report, isUnresponsive }: PairSide,
  primaryReportedMs: number,
  { nowMs, leadingSinceMs = 0 }: { readonly nowMs: number; readonly leadingSinceMs: number | undefined },
): boolean {
  const { node, unavailableSinceMs = 0 } = state;
  const reportedMs = Math.max(primaryReportedMs, Date.parse(report?.reportedAt ?? "") || 0);
  const isSettled = isUnresponsive || unavailableSinceMs >= leadingSinceMs + SETTLING_MS;
  return node === undefined
    ? isUnresponsive
    : isUnavailableFor(state, nowMs, 0) && unavailableSinceMs >= reportedMs && isSettled;
}

/** The time until the report becomes too old, which no event signals. */
export function findReportExpiry(view: PairView | undefined, nowMs: number): number | undefined {
  const leftMs = Date.parse(view?.primary?.report?.reportedAt ?? "") + PRIMARY_REPORT_AGE_MAX_MS - nowMs;
  return leftMs >= 0 ? Math.min(leftMs, PRIMARY_REPORT_AGE_MAX_MS) + 1 : undefined;
}

/** Undefined if the report is current, or there is no primary. */
export function explainStaleReport(
  view: PairView | undefined,
  { nowMs, leadingSinceMs }: Observed<"nowMs" | "leadingSinceMs">,
): string | undefined {
  const primary = view?.primary;
  if (view === undefined || primary?.report === undefined) {
    return undefined;
  }
  const { node, state, report } = primary;
  const reportedMs = Date.parse(report.reportedAt);
  if (hasFailedSince(state, reportedMs, leadingSinceMs)) {
    return `the primary's node ${node} is not Ready, and its agent has not reported since; check the node`;
  }
  const standby = peerOf(view, primary);
  if (view.isInSync && isStandbyLost(standby, reportedMs, { nowMs, leadingSinceMs })) {
    const what = isNodeReady(standby.state.node) ? "has no ready agent" : "is not Ready";
    return `the standby's node ${standby.node} ${what}, and the agent on ${node} has not reported since; check both nodes`;
  }
  return nowMs - reportedMs > PRIMARY_REPORT_AGE_MAX_MS
    ? `the agent on ${node} last reported at ${report.reportedAt}; check its log and the node's clock`
    : undefined;
}
