/**
 * Checks of a standby that the primary reports as in sync. The primary knows neither what the standby can reach, nor what has
 * happened since its own last report.
 */
import { isTrue, type ReadyReason } from "../../../api/conditions.ts";
import { type PairSide, type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";
import {
  findLostPort,
  findQuorumFailure,
  findUplinkFault,
  hasDispute,
  isDeadEnd,
} from "../../../cluster/core/objects/switchover-preconditions.ts";

/** Returns the condition Ready if a failover would not work, and otherwise undefined. */
export function findFailoverProblem(view: PairView, primary: PairSide): Verdict<ReadyReason> | undefined {
  const standby = peerOf(view, primary);
  const loss = explainLoss(primary, standby);
  if (loss !== undefined) {
    return { status: "False", reason: "Unprotected", message: `the standby on ${standby.node} ${loss}` };
  }
  const blocker =
    explainQuorumFailure(primary) ??
    explainQuorumFailure(standby) ??
    explainUplinkFault(standby) ??
    explainDeadEnd(view, primary);
  return blocker === undefined
    ? undefined
    : { status: "False", reason: "FailoverBlocked", message: `the VM is in sync, but cannot fail over: ${blocker}` };
}

function explainLoss(primary: PairSide, { ending, report }: PairSide): string | undefined {
  if (ending !== undefined) {
    return ending;
  }
  if (report === undefined) {
    return "has not reported yet";
  }
  if (hasDispute(primary.report, report)) {
    return "differs from the primary, and either may be damaged; see the condition DisksHealthy";
  }
  const isNewer = Date.parse(report.reportedAt) > Date.parse(primary.report?.reportedAt ?? "");
  return isNewer && !isTrue(report.conditions, "InSync") ? "reports that it is not in sync" : undefined;
}

/** Both need it: the standby to take over, and the primary to continue without the standby. */
const explainQuorumFailure = ({ node, report }: PairSide): string | undefined =>
  findQuorumFailure(report) && `${node} cannot use the quorum; see the condition QuorumReachable`;

function explainUplinkFault({ node, report }: PairSide): string | undefined {
  const fault = findUplinkFault(report);
  const remedy = fault === findLostPort(report) ? "that replica has to be replaced" : "repair that uplink";
  return fault && `clients could not reach it on ${node} (${fault.message}); ${remedy}`;
}

/**
 * The bridge plugin creates a missing bridge without any uplink. A routed network looks the same, so this counts only if the
 * primary's node has derived an uplink for each of the same networks.
 */
function explainDeadEnd(view: PairView, primary: PairSide): string | undefined {
  const { node, report } = peerOf(view, primary);
  const { problem = "" } = report?.clientNetwork ?? {};
  const own = primary.report?.clientNetwork;
  const isConfigured = view.pair.spec.sides.some(({ uplinks }) => uplinks !== undefined);
  return isDeadEnd(problem) && own !== undefined && own.problem === undefined && !isConfigured
    ? `clients could not reach it on ${node} (${problem}); connect that bridge as on ${primary.node}`
    : undefined;
}
