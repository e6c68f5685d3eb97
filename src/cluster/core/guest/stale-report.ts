/**
 * Staleness check for the primary's last report. This affects only the status: the operator waits longer before it acts,
 * see `isUnresponsive` in pair-view.ts.
 */
import { isNodeReady, type NodeState } from "../objects/node-eligibility.ts";
import type { PairView } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";

/** A primary reports every minute; the rest allows for clock skew. */
const REPORT_AGE_MAX_MS = 300_000;
/**
 * An outage of the API server ends the operator's leadership, and Kubernetes marks healthy nodes as not Ready right afterwards.
 * A node that is marked so early in a leadership is therefore left to `isUnresponsive`.
 */
const SETTLING_MS = 30_000;

/** A report that is newer than the node's failure proves that only the kubelet has failed. */
const hasFailedSince = ({ node, unavailableSinceMs = 0 }: NodeState, reportedMs: number, leadingSinceMs = 0): boolean =>
  !isNodeReady(node) && unavailableSinceMs >= Math.max(reportedMs, leadingSinceMs + SETTLING_MS);

/** Undefined if the report is current, or there is no primary. */
export function explainStaleReport(
  view: PairView | undefined,
  { nowMs, leadingSinceMs }: Pick<Observed, "nowMs" | "leadingSinceMs">,
): string | undefined {
  const primary = view?.primary;
  if (primary?.report === undefined) {
    return undefined;
  }
  const { node, state, report } = primary;
  const reportedMs = Date.parse(report.reportedAt);
  if (hasFailedSince(state, reportedMs, leadingSinceMs)) {
    return `the primary's node ${node} is not Ready, and its agent has not reported since; check the node`;
  }
  return nowMs - reportedMs > REPORT_AGE_MAX_MS
    ? `the agent on ${node} last reported at ${report.reportedAt}; check its log and the node's clock`
    : undefined;
}
