/** CA bundle injection into the APIService that the chart creates for the operator's aggregated API. */
import { STREAM_GROUP, STREAM_VERSION } from "../../api/guest-streams.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";

type ApiService = KubeObject & { readonly spec?: { readonly caBundle?: string } };

const ref = { kind: kindOf("apiregistration.k8s.io/v1", "APIService"), name: `${STREAM_VERSION}.${STREAM_GROUP}` };

/** Does nothing if the APIService is disabled in the chart. */
export async function publishApiBundle(cluster: Pick<Cluster, "read" | "patch">, bundle: string): Promise<void> {
  const service = await cluster.read<ApiService>(ref);
  const caBundle = Buffer.from(bundle).toString("base64");
  if (service !== undefined && service.spec?.caBundle !== caBundle) {
    await cluster.patch(ref, { spec: { caBundle } }, { fieldManager: "twinrun-operator" });
  }
}
