/** Placement input for a new guest or a replacement side. */
import type { FaultStatus } from "../../../api/fault.ts";
import { listAvoidedNodes } from "./anti-affinity.ts";
import { findIsolation } from "../faults/component-faults.ts";
import type { GuestContext } from "./pair-spec.ts";
import type { PlacementInput } from "./placement.ts";
import { type PlacementRule, resolvePlacement } from "../objects/placement-rule.ts";
import type { Observed } from "../guest/plan-types.ts";
import { listFullNodes } from "./pair-admission.ts";

type GuestConstraints = { readonly faults: readonly FaultStatus[] } & Pick<
  PlacementInput,
  "current" | "unreachable" | "group" | "saturatedLinks"
>;

export function encodePlacementInput(
  { observed, source }: GuestContext,
  { faults, ...constraints }: GuestConstraints,
): PlacementInput {
  const { nodes, agents, load, isolatedNodes: isolatedForOthers } = observed;
  const names = nodes.map(({ metadata }) => metadata.name);
  const isolated = new Set(names.filter((name) => findIsolation(faults, name) !== undefined));
  const rule = ruleOf(observed);
  const avoided = listAvoidedNodes(observed);
  const fullNodes = listFullNodes(observed, observed.protectedVm.metadata.namespace);
  return {
    rule,
    instanceSpec: source.spec,
    nodes,
    agents,
    load,
    isolated,
    isolatedForOthers,
    avoided,
    fullNodes,
    ...constraints,
  };
}

export const ruleOf = ({ protectedVm, splitSitePair }: Observed): PlacementRule =>
  resolvePlacement(protectedVm.spec.placement, splitSitePair);
