/** The condition StoreRedundant: which failures the cluster's pair store survives now. */
import type { ReadyReason } from "../../../api/conditions.ts";
import type { StoreRedundancy } from "../../../cluster/core/guest/plan-types.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";
import type { PairStoreReport } from "../../../replication/core/pair-store-report.ts";
import { evaluateSurvival } from "../../../replication/core/pair-survival.ts";

/** Takes the current report of each server that answers. If they differ, the worse one counts. */
export function evaluateRedundancy(reports: readonly PairStoreReport[], problem: string | undefined): StoreRedundancy {
  const survivals = reports.map(evaluateSurvival);
  const worst =
    survivals.find(({ survivesEitherServer }) => !survivesEitherServer) ??
    survivals.find(({ isOnLastLink }) => isOnLastLink) ??
    survivals[0];
  if (worst === undefined) {
    const message = problem ?? "no server of the pair store answers the operator; check the pods of twinrun-quorum";
    return { status: "Unknown", reason: "NotReported", message };
  }
  const message = problem === undefined ? worst.message : `${worst.message} In addition, ${problem}.`;
  if (!worst.survivesEitherServer) {
    return { status: "False", reason: "NotRedundant", message };
  }
  return { status: "True", reason: worst.isOnLastLink || problem !== undefined ? "AtRisk" : "Redundant", message };
}

/** Returns the condition Ready: a VM is not protected while the loss of one server would take the quorum with it. */
export function limitByRedundancy(
  ready: Verdict<ReadyReason>,
  redundancy: StoreRedundancy | undefined,
): Verdict<ReadyReason> {
  if (ready.reason !== "Protected" || redundancy === undefined || redundancy.status === "True") {
    return ready;
  }
  const { status, message } = redundancy;
  return status === "False"
    ? { status, reason: "FailoverBlocked", message: `the VM is in sync, but its quorum is not redundant. ${message}` }
    : { status, reason: "NotReported", message: `the VM is in sync, but ${message}` };
}
