/**
 * Anti-affinity between guests (spec.placement.apartFrom). It applies if either guest requests it, so creation order
 * does not matter. If two guests share a node after a label or spec change, the younger one moves as soon as a node is
 * available.
 */
import { isTerminating } from "../objects/cluster-objects.ts";
import { compareAge, listNodesOf, type Neighbour, type NeighbourVm } from "../objects/neighbours.ts";
import type { Labels } from "../objects/placement-rule.ts";
import type { Observed } from "../guest/plan-types.ts";

/** The nodes to avoid, each with the ProtectedVM that is there. */
export type AvoidedNodes = ReadonlyMap<string, string>;

export const listAvoidedNodes = (observed: Observed): AvoidedNodes => toAvoidedNodes(listConflictingVms(observed));

/** Lists the nodes to avoid because of older guests. */
export const listNodesAvoidedForOlderVms = (observed: Observed<"neighbours" | "protectedVm">): AvoidedNodes =>
  toAvoidedNodes(
    listConflictingVms(observed).filter((other) => compareAge(other.protectedVm, observed.protectedVm) < 0),
  );

function listConflictingVms({ protectedVm, neighbours }: Observed<"neighbours" | "protectedVm">): readonly Neighbour[] {
  return neighbours.filter(
    (other) =>
      !isTerminating(other.protectedVm) &&
      (avoids(protectedVm, other.protectedVm) || avoids(other.protectedVm, protectedVm)),
  );
}

function avoids({ spec }: NeighbourVm, { metadata }: NeighbourVm): boolean {
  const labels = Object.entries<string>(spec?.placement?.apartFrom ?? ({} satisfies Labels));
  return labels.length > 0 && labels.every(([name, value]) => metadata.labels?.[name] === value);
}

const toAvoidedNodes = (others: readonly Neighbour[]): AvoidedNodes =>
  new Map(
    others.flatMap(({ protectedVm, pair }) =>
      listNodesOf(pair).map((node) => [node, protectedVm.metadata.name] as const),
    ),
  );
