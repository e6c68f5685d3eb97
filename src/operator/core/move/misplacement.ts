/** Detection of placement violations: a replica differs from the spec, its group is elsewhere, or it breaks an anti-affinity. */
import type { ProtectedVmReason } from "../../../api/conditions.ts";
import {
  type AvoidedNodes,
  listAvoidedNodes,
  listNodesAvoidedForOlderVms,
} from "../../../cluster/core/pair/anti-affinity.ts";
import {
  findGroupRelocationReason,
  type Group,
  describeScatteredGroup,
  viewGroup,
} from "../../../cluster/core/pair/guest-group.ts";
import { listNodesOf } from "../../../cluster/core/objects/neighbours.ts";
import { type PairView, peerOf } from "../../../cluster/core/guest/pair-view.ts";
import { findPendingReturn } from "./preferred-node.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { listSpecDifferences, type SpecDifference } from "../../../cluster/core/pair/spec-difference.ts";
import type { Verdict } from "../../../cluster/core/guest/verdicts.ts";

export type Misplacement = { readonly side: "primary" | "standby"; readonly reason: string };

/** Finds only violations that this guest must fix: if two guests must be apart, the younger one moves. */
export function findMisplacement(
  observed: Observed,
  view: PairView,
  group: Group | undefined,
): Misplacement | undefined {
  const { primary } = view;
  if (primary === undefined) {
    return undefined;
  }
  const reason = findGroupRelocationReason(group, view);
  if (reason !== undefined) {
    return { side: "standby", reason };
  }
  const avoided = listNodesAvoidedForOlderVms(observed);
  const excluded = listSpecDifferences(observed, view).filter(
    ({ part, exemptFrom }) => part === "node" && exemptFrom === undefined,
  );
  const [standbyConflict, primaryConflict] = [peerOf(view, primary), primary].map(
    ({ node }) => excluded.find(({ side }) => side.node === node)?.reason ?? describeSharedNode(avoided, node),
  );
  if (standbyConflict !== undefined) {
    return { side: "standby", reason: standbyConflict };
  }
  return primaryConflict === undefined ? undefined : { side: "primary", reason: primaryConflict };
}

function describeSharedNode(avoided: AvoidedNodes, node: string): string | undefined {
  const other = avoided.get(node);
  return other === undefined ? undefined : `it must not share a node with ${other}, which is also on ${node}`;
}

export function evaluatePlacement(
  observed: Observed,
  view: PairView | undefined,
  group: Group | undefined,
): Verdict<ProtectedVmReason["PlacementMet"]> {
  if (view === undefined) {
    return { status: "Unknown", reason: "NotPlaced", message: "the VM has not been placed yet" };
  }
  const differences = listSpecDifferences(observed, view);
  // The class in a new ProtectedVM's spec is no request to leave the user's own claims.
  const difference = differences.find(
    ({ side, part, exemptFrom }) => exemptFrom === undefined || part === "node" || !side.isOrigin,
  );
  if (difference !== undefined) {
    return { status: "False", reason: "ReplicaDiffers", message: describeDifference(observed, view, difference) };
  }
  const scattered = describeScatteredGroup(group, view);
  if (scattered !== undefined) {
    return { status: "False", reason: "GroupScattered", message: scattered };
  }
  const avoided = listAvoidedNodes(observed);
  const shared = view.sides
    .map(({ node }) => describeSharedNode(avoided, node))
    .find((message) => message !== undefined);
  if (shared !== undefined) {
    const message = `${shared}: the newer VM moves when a node is available; if this persists, add an eligible node`;
    return { status: "False", reason: "NotApart", message };
  }
  const message = group === undefined ? "no placement conflicts with other VMs" : `it is with its group ${group.name}`;
  const exempt = differences[0] && describeDifference(observed, view, differences[0]);
  return { status: "True", reason: "Met", message: describePendingReturn(observed, view) ?? exempt ?? message };
}

function describeDifference({ protectedVm }: Observed, view: PairView, difference: SpecDifference): string {
  const { part, reason, exemptFrom } = difference;
  if (exemptFrom !== undefined) {
    return `${reason}, but only an edit moves a replica: change ${exemptFrom} to match this one, and then change it back`;
  }
  if (protectedVm.spec.failover.reprotect === "Manual") {
    return `${reason}: that replica moves when spec.failover.reprotect is Automatic`;
  }
  const need = part === "node" ? "an eligible node" : "its successor to start";
  return view.hasShutDown
    ? `${reason}: that replica moves after the VM's next start`
    : `${reason}: that replica moves, which needs ${need} and the VM's turn`;
}

/** A preference is no rule, so it changes only the message. */
function describePendingReturn(observed: Observed, view: PairView): string | undefined {
  const { node, blocker } = findPendingReturn(observed, view) ?? {};
  const hasReplica = view.sides.some((side) => side.node === node);
  const step = hasReplica ? "its turn" : "a replica there, which needs its turn and a placement that allows that node";
  return node === undefined ? undefined : `its return to the preferred node ${node} waits for ${blocker ?? step}`;
}

/**
 * Detects a concurrent placement that rules out `nodes`. Called just before the write, with the current state of the
 * other guests. Nodes that the guest already has are ignored.
 */
export function findPlacementRace(observed: Observed, nodes: readonly string[]): string | undefined {
  const before = listNodesOf(observed.pair);
  const added = nodes.filter((node) => !before.includes(node));
  if (added.length === 0) {
    return undefined;
  }
  const other = added.flatMap((node) => listAvoidedNodes(observed).get(node) ?? [])[0];
  if (other !== undefined) {
    return `${other} was placed there concurrently`;
  }
  const group = observed.pair === undefined ? viewGroup(observed) : undefined;
  const isElsewhere = nodes.some((node) => group?.nodes?.includes(node) === false);
  return isElsewhere ? "its group was placed elsewhere concurrently" : undefined;
}
