/**
 * Status masking during an operator outage. A dead operator cannot retract its status, so readers check its Lease and
 * show stale conditions as Unknown. The stored objects are not changed.
 */
import type { QuorumReport } from "../../../api/quorum-report-schema.ts";
import type { Condition } from "../../../api/conditions.ts";
import { OPERATOR_LEASE } from "../../../api/custom-resource.ts";
import type { DisasterRecoveryStatus } from "../../../api/recovery-schemas.ts";
import type { ProtectedVmView } from "./vm-views.ts";

export type OperatorHealth =
  | { readonly tag: "alive"; readonly quorum?: QuorumReport }
  | { readonly tag: "expired"; readonly renewedAt: string }
  | { readonly tag: "unreadable"; readonly why: string };

export type OperatorOutage = { readonly message: string; readonly since?: string };

type WithConditions = { readonly status?: { readonly conditions?: readonly Condition[] | undefined } };

const REASON = "OperatorUnavailable";

/** A tenant need not know where Twinrun is installed. Undefined with an operator of version 0.1. */
export const findOperatorNamespace = (vms: readonly ProtectedVmView[]): string | undefined =>
  vms.find(({ status }) => status?.operatorNamespace !== undefined)?.status?.operatorNamespace;

export function findOperatorOutage(
  health: OperatorHealth,
  vms: readonly ProtectedVmView[],
): OperatorOutage | undefined {
  if (health.tag === "expired") {
    const message = `no operator has updated the status since ${health.renewedAt}; check the pods of twinrun-operator and their nodes`;
    return { message, since: health.renewedAt };
  }
  const namespace = findOperatorNamespace(vms);
  // No status names the Lease before an operator has written one, so there is nothing to verify then.
  if (health.tag === "alive" || namespace === undefined) {
    return undefined;
  }
  return {
    message:
      `the status cannot be verified without Lease ${namespace}/${OPERATOR_LEASE} (${health.why}); ` +
      "check that the operator runs, and that the chart's operator.leaseReaderGroups includes you",
  };
}

/** The message of the outage with which the object was masked. */
export const readOutageMessage = ({ status }: WithConditions): string | undefined =>
  status?.conditions?.find(({ reason }) => reason === REASON)?.message;

/** Conditions that report a problem stay, because they are the best hint at what happened. */
const needsOperator = ({ type, status }: Condition): boolean =>
  type === "Ready" || type === "Running" || (status === "True" && type !== "Stalled" && type !== "CertificateExpiring");

export function maskConditions<T extends WithConditions>(object: T, outage: OperatorOutage | undefined): T {
  if (outage === undefined || object.status?.conditions === undefined) {
    return object;
  }
  const { message, since } = outage;
  const conditions = object.status.conditions.map((each): Condition =>
    needsOperator(each)
      ? { ...each, status: "Unknown", reason: REASON, message, lastTransitionTime: since ?? each.lastTransitionTime }
      : each,
  );
  return { ...object, status: { ...object.status, conditions } };
}

/**
 * Also marks the outage as unprotected in the history and unobserved in the RPO report. A recovery test's result stays valid.
 */
export function maskVm(vm: ProtectedVmView, outage: OperatorOutage | undefined): ProtectedVmView {
  if (outage === undefined || vm.spec?.recoverFrom?.use === "Test") {
    return vm;
  }
  const masked = maskConditions(vm, outage);
  const { since, message } = outage;
  if (since === undefined || masked.status === undefined) {
    return masked;
  }
  const { history, disasterRecovery } = masked.status;
  return {
    ...masked,
    status: {
      ...masked.status,
      ...(history && { history: [{ at: since, ready: false, says: message }, ...history] }),
      ...(disasterRecovery && { disasterRecovery: addUnobservedPeriod(disasterRecovery, since) }),
    },
  };
}

function addUnobservedPeriod(recovery: DisasterRecoveryStatus, from: string): DisasterRecoveryStatus {
  const { lapses = [] } = recovery;
  return lapses.some(({ until }) => until === undefined)
    ? recovery
    : { ...recovery, lapses: [{ from, reason: "NotObserved" }, ...lapses] };
}
