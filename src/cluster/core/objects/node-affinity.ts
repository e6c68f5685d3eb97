/**
 * Node affinity by name. The label kubernetes.io/hostname may differ from a node's name, and `nodeName` would bypass the scheduler,
 * which provisions the volumes that wait for their first consumer.
 */
import type { Json } from "../../../lib/json-merge.ts";

/** Kubernetes allows only one value in a field selector. */
const selectNode = (name: string): Json => ({
  matchFields: [{ key: "metadata.name", operator: "In", values: [name] }],
});

/** A pod's `affinity` that allows these nodes, and prefers the first. */
export function encodeNodeAffinity(names: readonly string[]): Json {
  const nodeSelectorTerms = names.map(selectNode);
  const preferred = [{ weight: 100, preference: nodeSelectorTerms[0] }];
  return {
    nodeAffinity: {
      requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms },
      ...(names.length > 1 ? { preferredDuringSchedulingIgnoredDuringExecution: preferred } : {}),
    },
  };
}
