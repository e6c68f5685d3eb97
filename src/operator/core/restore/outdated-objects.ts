/**
 * Guard against objects from a restored backup of the control plane. Their reports may show the VMI that runs the VM by now as a
 * standby that is to be replaced, and their requests have been carried out long ago.
 *
 * A restore ends the operator's leadership, and a primary reports every minute. So a new leader that finds only old reports of a VM
 * with a live VMI waits for the agents. The wait is limited, because an agent may be down, or its clock wrong. Requests that
 * are as old as those reports are refused, and later ones are carried out after the wait.
 */
import { POWER_ERROR_ANNOTATION, requestAnnotations } from "../../../api/requests.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import type { Action, Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { findRunningSide, hasLiveInstance } from "../../../cluster/core/guest/power-view.ts";
import { PRIMARY_REPORT_AGE_MAX_MS } from "../../../cluster/core/guest/stale-report.ts";
import { DISRUPTIVE_REQUESTS } from "../../../cluster/core/objects/request-time.ts";
import type { Findings, VmFacts, Outcome } from "../../../cluster/core/operation.ts";

/** By then a node that is down is no longer Ready, and its agent counts as unresponsive. */
const WAIT_MS = 90_000;

/** The events for which clients wait. Those of power requests read an annotation instead. */
const ROLE_REFUSALS: Readonly<Record<string, PlannedEvent["reason"]>> = {
  [requestAnnotations.failoverFrom]: "FailoverRefused",
  [requestAnnotations.forceOwner]: "OverrideRefused",
};

/** Undefined unless the VM has to wait. */
export function planReportWait({ observed, view }: VmFacts<"observed" | "view">): Outcome | undefined {
  if (view === undefined || !hasOnlyOldReports(observed, view)) {
    return undefined;
  }
  const refusals = DISRUPTIVE_REQUESTS.filter((name) => isOldRequest(observed, name)).map(refuseOldRequest);
  return {
    actions: refusals.map(({ action }) => action),
    events: refusals.map(({ event }) => event),
    findings: { waitsFor: "the agents to report, because their last reports are old" },
  };
}

const predatesLeader = (atMs: number, { leadingSinceMs = 0 }: Observed<"leadingSinceMs">): boolean =>
  leadingSinceMs - atMs > PRIMARY_REPORT_AGE_MAX_MS;

const isOldRequest = (observed: Observed, annotation: string): boolean =>
  observed.protectedVm.metadata.annotations?.[annotation] !== undefined &&
  predatesLeader(observed.findRequestTimeMs?.(annotation) ?? 0, observed);

function refuseOldRequest(annotation: string): { readonly action: Action; readonly event: PlannedEvent } {
  const message = `${annotation} was dropped, because it is old and may come from a backup of the control plane: repeat it if needed`;
  const reason = ROLE_REFUSALS[annotation];
  const resultAnnotations = reason === undefined ? { [POWER_ERROR_ANNOTATION]: message } : {};
  return {
    action: { tag: "clearRequest", annotation, resultAnnotations },
    event: { type: "Warning", reason: reason ?? "PowerRefused", message },
  };
}

function hasOnlyOldReports(observed: Observed<"leadingSinceMs" | "nowMs">, { primary, sides }: PairView): boolean {
  const { nowMs, leadingSinceMs = 0 } = observed;
  const reports = (primary === undefined ? sides : [primary]).flatMap(({ report }) => report ?? []);
  return (
    nowMs - leadingSinceMs < WAIT_MS &&
    sides.some(hasLiveInstance) &&
    reports.length > 0 &&
    reports.every(({ reportedAt }) => predatesLeader(Date.parse(reportedAt), observed))
  );
}

/**
 * Explains why the VM may run in a VMI that the GuestPair does not name: in a successor that has taken its replica's place since the
 * backup. Its engine retains that QEMU, so the next switchover ends this.
 */
export function findUnlistedPrimary({ vmis, protectedVm: { metadata } }: Observed, view: PairView): string | undefined {
  const running = findRunningSide(view);
  const other =
    running === undefined || hasLiveInstance(running)
      ? undefined
      : vmis.find(({ status }) => status?.phase === "Running" && status.nodeName === running.node);
  return (
    other &&
    `the VM may run in VMI ${other.metadata.name}, which its GuestPair does not name; if this persists, run ` +
      `kubectl twinrun switchover ${metadata.name} -n ${metadata.namespace ?? ""}`
  );
}

/** Stalls a VM that has moved to a third node since the backup: both replicas wait for a primary that has no engine. */
export function findUnlistedOwner({ primary, sides, term }: PairView): Findings["stalled"] {
  const owner = sides.find(({ report }) => report?.term === term)?.report?.primaryNode;
  if (primary !== undefined || owner === undefined || sides.some(({ node }) => node === owner)) {
    return undefined;
  }
  const message =
    `the VM last ran on ${owner}, where its GuestPair has no replica, as after a restore from an older backup: restore a ` +
    "later backup, or select the newer of its replicas with kubectl twinrun failover --force-owner, which may lose writes";
  return { reason: "NodesMissing", message };
}
