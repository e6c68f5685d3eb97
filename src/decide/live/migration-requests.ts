/** What people ask for by annotations while a guest migrates. Only an override of the quorum can be obeyed, and only in the switch. */
import { LAST_OVERRIDE_ANNOTATION, parseOverrideRequest, requestAnnotations } from "../../api/requests.ts";
import { type Observed, type PlannedEvent } from "../guest/plan-vocabulary.ts";
import { planRoles, type RolePlan } from "../pair/pair-roles.ts";
import { type Migration } from "./migration-view.ts";

export type Answers = Pick<RolePlan, "actions" | "events" | "override" | "rolesAt">;

/** Before the switch the target has half a guest, and an override that waited would hit the next attempt. */
export function planAnswers(observed: Observed, { view, source, ofSource, ofTarget }: Migration): Answers {
  const { forceOwner: annotation } = requestAnnotations;
  const request = observed.protectedVm.metadata.annotations?.[annotation];
  const hasStayed = ofSource?.phase === "Stayed";
  const isSwitch = !hasStayed && [ofSource, ofTarget].some((report) => report?.phase === "Switch");
  if (request === undefined || isSwitch) {
    return planRoles(observed, view);
  }
  const override = parseOverrideRequest(request);
  if (hasStayed && override?.node === source.node && view.pair.metadata.annotations?.[annotation] !== undefined) {
    const message = `${override.who} made ${source.node} the owner of the guest: ${override.why}`;
    return close({ type: "Warning", reason: "OwnerForced", message }, { [LAST_OVERRIDE_ANNOTATION]: request });
  }
  const message = `the guest is in its ordinary instance on ${source.node}, and no other node has all of it`;
  return close({ type: "Warning", reason: "OverrideRefused", message });
}

const close = (event: PlannedEvent, leaves?: Readonly<Record<string, string>>): Answers => ({
  actions: [{ tag: "clearRequest", annotation: requestAnnotations.forceOwner, leaves }],
  events: [event],
  rolesAt: undefined,
});
