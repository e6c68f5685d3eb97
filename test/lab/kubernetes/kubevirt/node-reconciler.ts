/** Node reconciler: sets virt-handler's labels and heartbeat on Ready nodes, and marks stale nodes unschedulable. */
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf } from "../../../../src/platform/kube/kube-object.ts";
import type { Caches } from "./controller.ts";
import type { LauncherImage } from "./launcher-image.ts";
import { schedulableLabel } from "./launcher-pod.ts";
import { planMergePatch } from "./merge-patch.ts";
import { planTscLabels, tscFrequencyLabel } from "./topology-hints.ts";
import type { Condition, ObjectMeta } from "./vmi.ts";

export type LabNodeObject = {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly status?: { readonly conditions?: readonly Condition[] };
};

const heartbeatAnnotation = "kubevirt.io/heartbeat";
/** An emulated node has no frequency of its own. A test may set another. */
const tscFrequency = "2100000000";
const heartbeatMs = 60_000;
/** virt-controller's timeout for a virt-handler heartbeat. */
const heartbeatTimeoutMs = 300_000;

export class NodeReconciler {
  readonly #cluster: Cluster;
  readonly #caches: Caches;
  readonly #labels: Readonly<Record<string, string>>;

  constructor(cluster: Cluster, caches: Caches, { machineTypes, cpuModels }: LauncherImage) {
    this.#cluster = cluster;
    this.#caches = caches;
    this.#labels = Object.fromEntries([
      ...machineTypes.map((name) => [`machine-type.node.kubevirt.io/${name}`, "true"] as const),
      ...cpuModels.map((name) => [`cpu-model.node.kubevirt.io/${name}`, "true"] as const),
    ]);
  }

  async reconcile(): Promise<void> {
    for (const node of this.#caches.nodes.list()) {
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
      labels: { [tscFrequencyLabel]: tscFrequency, ...metadata.labels, ...this.#labels, [schedulableLabel]: "true" },
    };
  }
}
