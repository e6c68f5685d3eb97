/** Detection of placement violations: the guest's group is elsewhere, or it shares a node in violation of anti-affinity. */
import { type ProtectedVmReason } from "../../../api/conditions.ts";
import { type Avoided, listAvoided, listAvoidedElders } from "./anti-affinity.ts";
import { findWhyToJoin, type Group, sayScattered, viewGroup } from "./guest-group.ts";
import { listNodesOf } from "../objects/neighbours.ts";
import { type PairView, peerOf } from "../guest/pair-view.ts";
import { type Observed } from "../guest/plan-types.ts";
import { type Verdict } from "../guest/verdicts.ts";

export type Misplacement = { readonly side: "primary" | "standby"; readonly why: string };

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
  const why = findWhyToJoin(group, view);
  if (why !== undefined) {
    return { side: "standby", why };
  }
  const elders = listAvoidedElders(observed);
  const [ofStandby, ofPrimary] = [sayShared(elders, peerOf(view, primary).node), sayShared(elders, primary.node)];
  if (ofStandby !== undefined) {
    return { side: "standby", why: ofStandby };
  }
  return ofPrimary === undefined ? undefined : { side: "primary", why: ofPrimary };
}

function sayShared(avoided: Avoided, node: string): string | undefined {
  const other = avoided.get(node);
  return other === undefined ? undefined : `it must not share a node with ${other}, which is also on ${node}`;
}

export function judgePlacement(
  observed: Observed,
  view: PairView | undefined,
  group: Group | undefined,
): Verdict<ProtectedVmReason["PlacementMet"]> {
  if (view === undefined) {
    return { status: "Unknown", reason: "NotPlaced", message: "the VM has not been placed yet" };
  }
  const scattered = sayScattered(group, view);
  if (scattered !== undefined) {
    return { status: "False", reason: "GroupScattered", message: scattered };
  }
  const avoided = listAvoided(observed);
  const shared = view.sides.map(({ node }) => sayShared(avoided, node)).find((says) => says !== undefined);
  if (shared !== undefined) {
    const message = `${shared}: the newer VM moves when a node is available; if this persists, add an eligible node`;
    return { status: "False", reason: "NotApart", message };
  }
  const message = group === undefined ? "no placement conflicts with other VMs" : `it is with its group ${group.name}`;
  return { status: "True", reason: "Met", message };
}

/**
 * Detects a concurrent placement that rules out `nodes`. Called just before the write, with the current state of the
 * other guests. Nodes that the guest already has are ignored.
 */
export function findPlaceTaken(observed: Observed, nodes: readonly string[]): string | undefined {
  const before = listNodesOf(observed.pair);
  const fresh = nodes.filter((node) => !before.includes(node));
  if (fresh.length === 0) {
    return undefined;
  }
  const other = fresh.flatMap((node) => listAvoided(observed).get(node) ?? [])[0];
  if (other !== undefined) {
    return `${other} was placed there concurrently`;
  }
  const group = observed.pair === undefined ? viewGroup(observed) : undefined;
  const isElsewhere = nodes.some((node) => group?.nodes?.includes(node) === false);
  return isElsewhere ? "its group was placed elsewhere concurrently" : undefined;
}
