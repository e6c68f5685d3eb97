/** The pod that KubeVirt creates for a replica, as far as scheduling rules select it. */
import { CREATED_BY_LABEL, GUEST_LABEL } from "../../../api/vmi-contract.ts";
import type { ClusterNode, ClusterObject } from "./cluster-objects.ts";
import { isNodeReady } from "./node-eligibility.ts";
import type { Labels } from "./placement-rule.ts";
import type { PlannedPod, ScheduledPod, SchedulingFacts } from "./pod-topology.ts";
import type { InstanceSpec } from "../../../api/kube-types.ts";
import { asText } from "../../../lib/json-merge.ts";

type SchedulingSubject = {
  readonly namespace: string;
  /** The name of the VirtualMachine, or else of the ProtectedVM. */
  readonly name: string;
  readonly guest: string;
  readonly template: { readonly labels: Labels; readonly spec: InstanceSpec };
  /** The VM's present instances. */
  readonly vmis: readonly Pick<ClusterObject, "metadata">[];
};

/** The VM's own pods make way for the new one, except on a failed node, where they remain until a user removes them. */
export function describeReplicaPod(
  { namespace, name, guest, template, vmis }: SchedulingSubject,
  facts: SchedulingFacts,
  nodes: readonly ClusterNode[],
): PlannedPod {
  const isOwn = ({ labels }: ScheduledPod): boolean =>
    labels[GUEST_LABEL] === guest || vmis.some(({ metadata: { uid = "" } }) => labels[CREATED_BY_LABEL] === uid);
  const isStuck = ({ node }: ScheduledPod): boolean =>
    !isNodeReady(nodes.find(({ metadata }) => metadata.name === node));
  return {
    kubevirt: facts.kubevirt,
    findNamespaceLabels: facts.findNamespaceLabels,
    pods: facts.pods?.filter((pod) => !isOwn(pod) || isStuck(pod)),
    namespace,
    labels: {
      ...template.labels,
      [GUEST_LABEL]: guest,
      "kubevirt.io": "virt-launcher",
      "vm.kubevirt.io/name": asText(template.spec.hostname) ?? name,
    },
  };
}
