/** Node reconciler: sets virt-handler's labels and heartbeat on Ready nodes, and marks stale nodes unschedulable. */
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf } from "../../../../src/platform/kube/kube-object.ts";
import type { Caches } from "./controller.ts";
import { machineTypeLabel, schedulableLabel } from "./launcher-pod.ts";
import { planMergePatch } from "./merge-patch.ts";
import type { Release } from "./release-reconciler.ts";
import { planTscLabels, tscFrequencyLabel } from "./topology-hints.ts";
import type { Condition, ObjectMeta } from "./vmi.ts";

export type LabNodeObject = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec?: { readonly taints?: readonly { readonly key: string; readonly effect: string }[] };
  readonly status?: { readonly conditions?: readonly Condition[] };
};

const cpuModelLabel = "cpu-model.node.kubevirt.io/";
const heartbeatAnnotation = "kubevirt.io/heartbeat";
/** An emulated node has no frequency of its own. A test may set another. */
const tscFrequency = "2100000000";
const heartbeatMs = 60_000;
/** virt-controller's timeout for a virt-handler heartbeat. */
const heartbeatTimeoutMs = 300_000;

/** virt-handler is not scheduled to a node with a role's taint. */
const hasHandler = ({ metadata, spec }: LabNodeObject): boolean =>
  metadata.annotations?.[heartbeatAnnotation] !== undefined ||
  !(spec?.taints ?? []).some(({ key }) => key.startsWith("node-role.kubernetes.io/"));

export class NodeReconciler {
  readonly #cluster: Cluster;
  readonly #caches: Caches;
  readonly #readRelease: () => Release;

  constructor(cluster: Cluster, caches: Caches, readRelease: () => Release) {
    this.#cluster = cluster;
    this.#caches = caches;
    this.#readRelease = readRelease;
  }

  async reconcile(): Promise<void> {
    for (const node of this.#caches.nodes.list().filter(hasHandler)) {
      const metadata = this.#planMetadata(node);
      const labels = planTscLabels({ metadata }, this.#caches.nodes.list(), this.#caches.vmis.list());
      const patch = planMergePatch(node, { ...node, metadata: { ...metadata, labels } });
      if (patch !== undefined) {
        await this.#cluster.patch({ kind: kindOf("v1", "Node"), name: node.metadata.name }, patch);
      }
    }
  }

  #planMetadata({ metadata, status }: LabNodeObject): ObjectMeta {
    const ready = status?.conditions?.find(({ type }) => type === "Ready");
    const heartbeat = metadata.annotations?.[heartbeatAnnotation];
    const ageMs = heartbeat === undefined ? Infinity : Date.now() - new Date(heartbeat).getTime();
    if (ready?.status !== "True") {
      const labels =
        ageMs > heartbeatTimeoutMs ? { ...metadata.labels, [schedulableLabel]: "false" } : (metadata.labels ?? {});
      return { ...metadata, labels };
    }
    const now = new Date().toISOString();
    const annotations =
      ageMs > heartbeatMs ? { ...metadata.annotations, [heartbeatAnnotation]: now } : (metadata.annotations ?? {});
    return {
      ...metadata,
      annotations,
      labels: { [tscFrequencyLabel]: tscFrequency, ...this.#relabel(metadata), [schedulableLabel]: "true" },
    };
  }

  /** The node labeller queries the QEMU of the current launcher image, and removes what an earlier one offered. */
  #relabel({ labels = {} }: ObjectMeta): Record<string, string> {
    const { machineTypes, cpuModels } = this.#readRelease().launcher;
    return Object.fromEntries([
      ...Object.entries(labels).filter(([key]) => !key.startsWith(machineTypeLabel) && !key.startsWith(cpuModelLabel)),
      ...machineTypes.map((name) => [`${machineTypeLabel}${name}`, "true"] as const),
      ...cpuModels.map((name) => [`${cpuModelLabel}${name}`, "true"] as const),
      // A node with a TSC frequency has this feature, and a VMI that requires it is scheduled by the label.
      ["cpu-feature.node.kubevirt.io/invtsc", "true"] as const,
    ]);
  }
}
