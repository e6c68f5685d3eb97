/**
 * Whether a new VMI of a placed VM could be scheduled on its node. Kubernetes applies scheduling rules only to new pods, so
 * a replica can run where it could not start again. It stays there, but nothing may stop it in order to start it again.
 */
import { chooseNextMachine } from "../guest/machine-pinning.ts";
import type { PairSide, PairView } from "../guest/pair-view.ts";
import type { ClusterNode } from "../objects/cluster-objects.ts";
import { canHostStandby } from "../objects/common-machine.ts";
import { prepareRuleCheck } from "./placement.ts";
import { encodeSchedulingInput, type SourceContext } from "./placement-input.ts";

/** Describes the rule that a new VMI of this side would break, beside the replica `peer` if that has a pod. */
export function findSideMismatch(context: SourceContext, side: PairSide, peer?: PairSide): string | undefined {
  const { node } = side.state;
  const mismatch = node && prepareRuleCheck(encodeSchedulingInput(context))(node, peer?.state.node);
  return mismatch === undefined ? undefined : `${side.node}: ${mismatch}`;
}

/** Finds why this side's node would not run a pod that boots the VM. An agent that is being replaced only delays the boot. */
export function findPodBlocker(context: SourceContext, view: PairView, side: PairSide): string | undefined {
  const { blocker, isAgentUnavailable, node } = side.state;
  if (node === undefined || (blocker !== undefined && !isAgentUnavailable)) {
    return `${side.node}: ${blocker ?? ""}`;
  }
  return findSideMismatch(context, side) ?? findMachineProblem(context, view, node);
}

/** The machine is chosen again after a shutdown, and the stored one stays if there is no other. */
function findMachineProblem(
  { observed: { virtualMachine }, source: { spec } }: SourceContext,
  view: PairView,
  node: ClusterNode,
): string | undefined {
  if (canHostStandby(node, undefined, spec, view.notes.machine)) {
    return undefined;
  }
  const [first = node, second = node] = view.sides.map(({ state }) => state.node);
  const choice = chooseNextMachine({ spec, virtualMachine }, view.notes.machine, [first, second]);
  return choice.tag === "none" ? choice.message : undefined;
}
