/** Finds a node to which an edit of `spec.placement.nodes` could move a replica, for the remedy of a slow disk. */
import type { GuestPair } from "../../../api/guest-pair.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";
import type { ProtectedVm } from "../../../api/protected-vm.ts";
import type { ClusterNode, Pod } from "../../../cluster/core/objects/cluster-objects.ts";
import { canHostStandby } from "../../../cluster/core/objects/common-machine.ts";
import { parseNotes } from "../../../cluster/core/objects/guest-notes.ts";
import { findNodeBlocker } from "../../../cluster/core/objects/node-eligibility.ts";
import { prepareRuleCheck } from "../../../cluster/core/pair/placement.ts";
import { readObject } from "../../../lib/json-merge.ts";
import type { SpareNode } from "../slowdown/monitoring-round.ts";

export type SpareFacts = {
  readonly protectedVm: Pick<ProtectedVm, "spec">;
  readonly pair: GuestPair | undefined;
  /** The VirtualMachine that is adopted. */
  readonly machine: unknown;
  readonly nodes: readonly ClusterNode[];
  readonly agents: readonly Pod[];
};

/** Empty if that edit alone would not move a replica, or would break another rule of the VM. */
function listEditableNodes({ protectedVm: { spec }, pair }: SpareFacts): readonly string[] {
  const { nodes = [], preferredNode, apartFrom } = spec.placement;
  const isRestricted = [preferredNode, apartFrom, spec.failover.group].some((rule) => rule !== undefined);
  const isMet = pair?.spec.sides.every(({ node }) => nodes.includes(node)) === true;
  return isMet && !isRestricted && spec.failover.reprotect !== "Manual" ? nodes : [];
}

/** The operator also checks rules that depend on other VMs. If one of them fails, the VM stays protected where it is. */
export function findSpareNode(facts: SpareFacts): SpareNode | undefined {
  const { protectedVm, pair, machine, nodes, agents } = facts;
  const placement = listEditableNodes(facts);
  const model = pair && parseNotes(pair)?.machine;
  if (placement.length === 0 || model === undefined) {
    return undefined;
  }
  const source = protectedVm.spec.virtualMachineTemplate ?? machine;
  const instanceSpec: InstanceSpec = readObject(source, "spec", "template", "spec");
  const checkRules = prepareRuleCheck({ instanceSpec, nodes });
  const peer = nodes.find(({ metadata }) => metadata.name === placement[0]);
  const spare = nodes.find(
    (node) =>
      !placement.includes(node.metadata.name) &&
      (findNodeBlocker(node, agents) ?? checkRules(node)) === undefined &&
      canHostStandby(node, peer, instanceSpec, model),
  );
  return spare && { node: spare.metadata.name, placement };
}
