/** Placement input for a new guest or a replacement side. */
import type { FaultStatus } from "../../../api/fault.ts";
import { listAvoidedNodes } from "./anti-affinity.ts";
import { findIsolation } from "../faults/component-faults.ts";
import type { GuestSource } from "../guest/guest-source.ts";
import { describeReplicaPod } from "../objects/replica-pod.ts";
import type { PlacementInput, SchedulingInput } from "./placement.ts";
import { type PlacementRule, resolvePlacement } from "../objects/placement-rule.ts";
import type { Observed } from "../guest/plan-types.ts";
import { listFullNodes } from "./pair-admission.ts";

type GuestConstraints = { readonly faults: readonly FaultStatus[] } & Pick<
  PlacementInput,
  "current" | "unreachable" | "group" | "saturatedLinks"
>;

export type SourceContext = { readonly observed: Observed; readonly source: Pick<GuestSource, "labels" | "spec"> };

export function encodeSchedulingInput({ observed, source }: SourceContext): SchedulingInput {
  const { protectedVm, guest, vmis, nodes, scheduling } = observed;
  const { namespace = "", name } = (observed.virtualMachine ?? protectedVm).metadata;
  const pod = describeReplicaPod({ namespace, name, guest, template: source, vmis }, scheduling, nodes);
  return { instanceSpec: source.spec, nodes, pod };
}

export function encodePlacementInput(
  { observed, source }: SourceContext,
  { faults, ...constraints }: GuestConstraints,
): PlacementInput {
  const { nodes, agents, load, isolatedNodes: isolatedForOthers } = observed;
  const names = nodes.map(({ metadata }) => metadata.name);
  const isolated = new Set(names.filter((name) => findIsolation(faults, name) !== undefined));
  const rule = ruleOf(observed);
  const avoided = listAvoidedNodes(observed);
  const fullNodes = listFullNodes(observed, observed.protectedVm.metadata.namespace);
  return {
    ...encodeSchedulingInput({ observed, source }),
    rule,
    agents,
    load,
    preferredNode: observed.protectedVm.spec.placement.preferredNode,
    isolated,
    isolatedForOthers,
    avoided,
    fullNodes,
    ...constraints,
  };
}

export const ruleOf = ({ protectedVm, splitSitePair }: Observed<"protectedVm" | "splitSitePair">): PlacementRule =>
  resolvePlacement(protectedVm.spec.placement, splitSitePair);
