/** Reads what the operator knows when it places a VM. Rules that need more than the user may read are left unchecked. */
import { API_VERSION } from "../../api/custom-resource.ts";
import type { SplitSitePair } from "../../api/split-site-pair.ts";
import { SCHEDULED_PODS } from "../../cluster/core/objects/pod-topology.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { type RawObject, trimScheduledPod } from "../../cluster/informers/cache-transforms.ts";
import { valueOr } from "../../lib/known.ts";
import { type ClusterReader, findObject, kinds, listObjects, tryLookup } from "../../platform/kube/cluster-reader.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { PlacementFacts } from "./core/facts.ts";

export async function readPlacementFacts(reader: ClusterReader, { spec }: ProtectedVmView): Promise<PlacementFacts> {
  const name = spec?.placement?.splitSitePairRef?.name;
  const [pods, namespaces, sites] = await Promise.all([
    tryLookup(listObjects<RawObject>(reader, kinds.pod, { fieldSelector: SCHEDULED_PODS })),
    tryLookup(listObjects(reader, kinds.namespace)),
    name === undefined
      ? undefined
      : tryLookup(findObject<KubeObject & SplitSitePair>(reader, { kind: kindOf(API_VERSION, "SplitSitePair"), name })),
  ]);
  const labels = new Map(valueOr(namespaces, []).map(({ metadata }) => [metadata.name, metadata.labels ?? {}]));
  return {
    pods: valueOr(pods, undefined)?.map(trimScheduledPod),
    findNamespaceLabels: (namespace) => labels.get(namespace),
    splitSitePair: sites && valueOr(sites, undefined),
  };
}
