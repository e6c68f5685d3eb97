/** KubeVirt's Plugins as far as the lab has them: domain hooks by a sidecar, for instances that have a certain label. */
import type { Cluster } from "../../../../src/platform/kube/cluster.ts";
import { kindOf, type ResourceKind } from "../../../../src/platform/kube/kube-object.ts";
import { readObjects, readPath, readText } from "../../../../src/lib/json-merge.ts";
import type { Vmi } from "./vmi.ts";

const plugins: ResourceKind = {
  apiVersion: "plugin.kubevirt.io/v1alpha1",
  kind: "Plugin",
  plural: "plugins",
  namespaced: false,
};

/** The sockets that the launcher of `vmi` has to call, in their order; undefined without the feature gate Plugins. */
export async function readPluginSockets(cluster: Cluster, vmi: Vmi): Promise<readonly string[] | undefined> {
  const kind = kindOf("kubevirt.io/v1", "KubeVirt");
  const [kubevirt] = (await cluster.list(kind)).items;
  const gates = readPath(kubevirt, "spec", "configuration", "developerConfiguration", "featureGates");
  if (!Array.isArray(gates) || !gates.includes("Plugins")) {
    return undefined;
  }
  const { items } = await cluster.list(plugins);
  return items
    .filter((plugin) => matchesCondition(readText(plugin, "spec", "condition"), vmi))
    .flatMap((plugin) => readObjects(plugin, "spec", "domainHooks"))
    .flatMap((hook) => readText(hook, "sidecar", "socketPath") ?? []);
}

/** The lab has no CEL, and supports only the condition that tests for a label. */
function matchesCondition(condition: string | undefined, { metadata }: Vmi): boolean {
  if (condition === undefined) {
    return true;
  }
  const label = /^"([^"]+)" in vmi[.]Labels$/.exec(condition)?.[1];
  if (label === undefined) {
    throw new Error(`the lab cannot evaluate the condition of a Plugin: ${condition}`);
  }
  return metadata.labels?.[label] !== undefined;
}
