/** A node's CPU, as KubeVirt's node labeller describes it from libvirt's domain capabilities. */
import type { ClusterNode } from "./cluster-objects.ts";

export type NodeCpu = {
  readonly node: string;
  readonly vendor: string | undefined;
  /** The model that `host-model` starts from. The node often lacks some of its features, and then it is not in `models`. */
  readonly hostModel: string | undefined;
  /** KubeVirt schedules no `host-model` VMI on such a node. */
  readonly isHostModelObsolete: boolean;
  /** The models of which the node has every feature. KubeVirt schedules a VMI that names a model only by these. */
  readonly models: readonly string[];
  /** The models with which KubeVirt migrates a `host-model` VMI here. From KubeVirt 1.8 these are all that QEMU knows. */
  readonly migrationModels: readonly string[];
  /** Every feature that a VM can get. */
  readonly features: readonly string[];
  /** What `host-model` adds to its model. With a recent libvirt, KubeVirt 1.9 also lists the model's own features. */
  readonly requiredFeatures: readonly string[];
};

export function readNodeCpu(node: ClusterNode): NodeCpu {
  const [hostModel] = listKubevirtLabels(node, "host-model-cpu");
  return {
    node: node.metadata.name,
    vendor: listKubevirtLabels(node, "cpu-vendor")[0] ?? findVendor(hostModel),
    hostModel,
    isHostModelObsolete: node.metadata.labels?.["node-labeller.kubevirt.io/obsolete-host-model"] !== undefined,
    models: listKubevirtLabels(node, "cpu-model"),
    migrationModels: listKubevirtLabels(node, "cpu-model-migration"),
    features: listKubevirtLabels(node, "cpu-feature"),
    requiredFeatures: listKubevirtLabels(node, "host-model-required-features"),
  };
}

/** For a node whose labels an administrator maintains, and which may lack the vendor's. */
function findVendor(hostModel: string | undefined): string | undefined {
  if (/^(EPYC|Opteron)/.test(hostModel ?? "")) {
    return "AMD";
  }
  return /lake|well|ridge|Rapids|Forest|^Nehalem|^Westmere/.test(hostModel ?? "") ? "Intel" : undefined;
}

/** The names in the labels `KIND.node.kubevirt.io/NAME`. */
export function listKubevirtLabels({ metadata }: ClusterNode, kind: string): readonly string[] {
  const prefix = `${kind}.node.kubevirt.io/`;
  return Object.entries(metadata.labels ?? {}).flatMap(([name, value]) =>
    name.startsWith(prefix) && value === "true" ? [name.slice(prefix.length)] : [],
  );
}
