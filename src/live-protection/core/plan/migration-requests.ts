/** User requests during a migration. Only a quorum override is accepted, and only during the switch. */
import { LAST_OVERRIDE_ANNOTATION, parseOverrideRequest, requestAnnotations } from "../../../api/requests.ts";
import type { Observed, PlannedEvent } from "../../../cluster/core/guest/plan-types.ts";
import { planRoles, type RolePlan } from "../../../cluster/core/pair/pair-roles.ts";
import { isSideUnavailable, isOwnedElsewhere, hasTargetFullCopy, type Migration } from "./migration-view.ts";

export type RequestResponses = Pick<RolePlan, "actions" | "events" | "override" | "rolesAt">;

/** Before the switch the target's copy is incomplete, and a queued override would apply to the next attempt. */
export function planResponses(observed: Observed, migration: Migration): RequestResponses {
  const request = observed.protectedVm.metadata.annotations?.[requestAnnotations.forceOwner];
  const { source, sourceReport } = migration;
  const isUndecided = isSideUnavailable(source)
    ? sourceReport?.phase !== "Stayed" && hasTargetFullCopy(migration)
    : sourceReport?.phase === "Switch";
  return request === undefined || isUndecided
    ? planRoles(observed, migration.view)
    : respondToOverride(migration, request);
}

/**
 * The target has reported that the guest has moved, but a frozen source may still be given the guest back. Undefined if there is no
 * override to pass on or to take back; other requests wait until the guest has arrived.
 */
export function planLateResponses(observed: Observed, { view, sourceReport }: Migration): RequestResponses | undefined {
  const [isRequested, wasRequested] = [observed.protectedVm, view.pair].map(
    ({ metadata }) => metadata.annotations?.[requestAnnotations.forceOwner] !== undefined,
  );
  if (sourceReport?.phase !== "Switch") {
    return undefined;
  }
  const withdrawn = wasRequested === true ? { actions: [], events: [], rolesAt: undefined } : undefined;
  return isRequested === true ? planRoles(observed, view) : withdrawn;
}

function respondToOverride(migration: Migration, request: string): RequestResponses {
  const { view, source, target, sourceReport } = migration;
  if (isOwnedElsewhere(migration)) {
    const message = `the quorum's record gives the VM to ${target.node}, and the migration has ended on ${source.node}`;
    return completeRequest({ type: "Warning", reason: "OverrideRefused", message });
  }
  const wasRequested = view.pair.metadata.annotations?.[requestAnnotations.forceOwner] !== undefined;
  const override = parseOverrideRequest(request);
  if (wasRequested && sourceReport?.phase === "Stayed" && override?.node === source.node) {
    const message = `${override.who} made ${source.node} the owner of the VM: ${override.why}`;
    return completeRequest(
      { type: "Warning", reason: "OwnerForced", message },
      { [LAST_OVERRIDE_ANNOTATION]: request },
    );
  }
  const message = `the VM is in its original VMI on ${source.node}, and no other node has a complete copy`;
  return completeRequest({ type: "Warning", reason: "OverrideRefused", message });
}

const completeRequest = (
  event: PlannedEvent,
  resultAnnotations?: Readonly<Record<string, string>>,
): RequestResponses => ({
  actions: [{ tag: "clearRequest", annotation: requestAnnotations.forceOwner, resultAnnotations }],
  events: [event],
  rolesAt: undefined,
});
