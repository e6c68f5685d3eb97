/** KubeVirt's refusal of the hook. It names an annotation that the user never wrote, so the status gives the fix instead. */
import { adviseGate } from "../cluster/core/objects/kubevirt-change.ts";
import type { KubeVirt } from "../cluster/core/objects/object-views.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { KubeFailure } from "../platform/kube/kube-failure.ts";
import { kindOf, type KubeObject } from "../platform/kube/kube-object.ts";

/** KubeVirt has no code for it. */
export const isSidecarGateRefusal = (error: unknown): boolean =>
  error instanceof KubeFailure && error.message.includes("sidecar feature gate is not enabled");

export async function explainSidecarGate(cluster: Pick<Cluster, "list">): Promise<string> {
  const list = await cluster.list<KubeObject & KubeVirt>(kindOf("kubevirt.io/v1", "KubeVirt")).catch(() => undefined);
  const kubevirt = list?.items[0];
  const fix = kubevirt === undefined ? "kubectl twinrun doctor prints the command" : adviseGate(kubevirt, "Sidecar");
  return `KubeVirt's feature gate Sidecar is off, and an administrator has to enable it: ${fix}`;
}
