/** Doctor's placement checks: the guest's nodes are eligible and compatible, and the quorum has a replica elsewhere. */
import { hasLabels } from "../../../cluster/core/objects/placement-rule.ts";
import { type ClusterFacts, isVersioned, listCommonCapabilities, listNodeCapabilities } from "./facts.ts";
import { componentOf } from "../../../cluster/core/objects/workloads.ts";
import { unknownFinding, failure, type Finding, ok, warning } from "./findings.ts";
import type { Node } from "../../../cluster/core/objects/object-views.ts";
import { valueOr } from "../../../lib/known.ts";
import { findNodeIneligibility } from "./node-checks.ts";
import { listNodes, type ProtectedVmView } from "../../../cluster/core/objects/vm-views.ts";

export function checkPlacement({ nodes, pods }: ClusterFacts, vm: ProtectedVmView): readonly Finding[] {
  const placement = vm.spec?.placement;
  if (placement === undefined || nodes.tag !== "known") {
    return placement === undefined
      ? []
      : [unknownFinding("Placement", nodes as Exclude<typeof nodes, { tag: "known" }>, "nodes")];
  }
  const isEligible = (node: Node): boolean => findNodeIneligibility(node, valueOr(pods, [])) === undefined;
  if (placement.nodes !== undefined) {
    const found = placement.nodes.flatMap((name) => nodes.value.filter(({ metadata }) => metadata.name === name));
    return [...checkNamedNodes(placement.nodes, nodes.value, valueOr(pods, [])), ...checkCompatibility(found)];
  }
  const selector = placement.nodeSelector ?? {};
  const matching = nodes.value.filter((node) => hasLabels(node, selector)).filter(isEligible);
  const labels = Object.entries(selector).map(([key, value]) => `${key}=${value}`);
  return matching.length < 2
    ? [
        failure(
          "Placement",
          `${matching.length} eligible nodes have the labels ${labels.join(",")}, and two are needed`,
          "label more nodes, or fix the node problems above",
        ),
      ]
    : [
        ok(
          "Placement",
          `${matching.length} eligible nodes: ${matching.map(({ metadata }) => metadata.name).join(", ")}`,
        ),
        ...checkAnyCompatiblePair(matching),
      ];
}

function checkNamedNodes(
  names: readonly string[],
  nodes: readonly Node[],
  pods: Parameters<typeof findNodeIneligibility>[1],
): readonly Finding[] {
  return names.map((name) => {
    const node = nodes.find(({ metadata }) => metadata.name === name);
    if (node === undefined) {
      const remedy = `name two of: ${nodes.map(({ metadata }) => metadata.name).join(", ")}`;
      return failure("Placement", `spec.placement.nodes names ${name}, and there is no such node`, remedy);
    }
    const ineligibility = findNodeIneligibility(node, pods);
    return ineligibility === undefined
      ? ok("Placement", `${name} is eligible`)
      : failure("Placement", ineligibility.why, ineligibility.remedy);
  });
}

/**
 * Both sides need the same machine type and CPU model. Nodes without these labels, as under emulation, count as compatible.
 */
function checkCompatibility(nodes: readonly Node[]): readonly Finding[] {
  if (nodes.length < 2) {
    return [];
  }
  const names = nodes.map(({ metadata }) => metadata.name).join(" and ");
  const machineTypes = listCommonCapabilities(nodes, "machine").filter(isVersioned);
  const models = listCommonCapabilities(nodes, "model");
  const hasLabelsFor = (what: "machine" | "model"): boolean =>
    nodes.some((node) => listNodeCapabilities(node, what).length > 0);
  const missing = [
    ...(machineTypes.length === 0 && hasLabelsFor("machine") ? ["machine type"] : []),
    ...(models.length === 0 && hasLabelsFor("model") ? ["CPU model"] : []),
  ];
  return missing.length === 0
    ? [ok("NodesAlike", `${names} have ${machineTypes.length} machine types and ${models.length} CPU models in common`)]
    : [
        failure(
          "NodesAlike",
          `${names} have no ${missing.join(" and no ")} in common`,
          "use nodes with the same CPUs and the same KubeVirt: kubectl get nodes --show-labels lists cpu-model.node.kubevirt.io and machine-type.node.kubevirt.io",
        ),
      ];
}

function checkAnyCompatiblePair(nodes: readonly Node[]): readonly Finding[] {
  const isCompatible = nodes.some((one, index) =>
    nodes.slice(index + 1).some((other) => checkCompatibility([one, other]).every(({ level }) => level === "ok")),
  );
  return isCompatible
    ? [ok("NodesAlike", "two of them have a machine type and a CPU model in common")]
    : checkCompatibility(nodes);
}

/** If all replicas of the quorum are on the two nodes of a guest, they are lost together with the guest. */
export function checkQuorumPlacement({ pods }: ClusterFacts, vm: ProtectedVmView): readonly Finding[] {
  const nodes = listNodes(vm);
  const quorumNodes = valueOr(pods, [])
    .filter((pod) => componentOf(pod) === "quorum")
    .flatMap(({ spec }) => spec?.nodeName ?? []);
  if (quorumNodes.length === 0 || nodes.length < 2) {
    return [];
  }
  return quorumNodes.every((node) => nodes.includes(node))
    ? [
        warning(
          "QuorumPlaces",
          `every replica of the quorum is on ${nodes.join(" or ")}, where this VM is`,
          "run a replica on a third node (quorum.replicas, quorum.nodeSelector)",
        ),
      ]
    : [ok("QuorumPlaces", "the quorum has a replica away from both nodes")];
}
