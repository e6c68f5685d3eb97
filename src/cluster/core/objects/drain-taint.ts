/**
 * KubeVirt's drain taint. KubeVirt migrates the VMIs of a node that has it, whatever they tolerate, but ignores those with the
 * eviction strategy External. So for replicas it counts as a cordon together with an eviction.
 */
import type { ClusterNode, Pod } from "./cluster-objects.ts";
import { type NodeState, readNodeState } from "./node-eligibility.ts";
import type { KubeVirt } from "./object-views.ts";
import { asText } from "../../../lib/json-merge.ts";

const DEFAULT_KEY = "kubevirt.io/drain";

type Scheduling = { readonly kubevirt?: KubeVirt | undefined };

export function hasDrainTaint(node: ClusterNode | undefined, { kubevirt }: Scheduling = {}): boolean {
  const drainKey = asText(kubevirt?.spec?.configuration?.migrations?.nodeDrainTaintKey) ?? DEFAULT_KEY;
  return node?.spec?.taints?.some(({ key, effect }) => key === drainKey && effect === "NoSchedule") === true;
}

export type ReplicaNodeState = NodeState & { readonly isDrainTainted: boolean };

export function readReplicaNodeState(
  name: string,
  { nodes, agents }: { readonly nodes: readonly ClusterNode[]; readonly agents: readonly Pod[] },
  scheduling: Scheduling | undefined,
): ReplicaNodeState {
  const state = readNodeState(name, nodes, agents);
  return hasDrainTaint(state.node, scheduling)
    ? {
        ...state,
        blocker: state.blocker ?? "it has KubeVirt's drain taint",
        isAgentUnavailable: false,
        isDrainTainted: true,
      }
    : { ...state, isDrainTainted: false };
}
