/** Reads the state of the quorum, for the power-off rule (core/power-off.ts) and doctor. A denied read becomes an unknown fact. */
import { PAIR_STORE_CONFIG_MAP, type PairStoreData, readPairStoreReport } from "../../api/pair-store.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import { componentOf } from "../../cluster/core/objects/workloads.ts";
import { readOperatorHealth } from "../../cluster/informers/operator-health.ts";
import { known, type Known, valueOr } from "../../lib/known.ts";
import { type ClusterReader, findObject, kinds, listObjects, tryLookup } from "../../platform/kube/cluster-reader.ts";
import { kindOf, type KubeObject } from "../../platform/kube/kube-object.ts";
import type { QuorumFacts } from "../core/power-off.ts";

type Reader = ClusterReader & { readonly systemNamespace: string };

export async function readQuorumFacts(reader: Reader): Promise<QuorumFacts> {
  const scope = { namespace: reader.systemNamespace, labelSelector: "app.kubernetes.io/name=twinrun" };
  const pods = await tryLookup(listObjects<PodView>(reader, kinds.pod, scope));
  const hasPairStore = valueOr(pods, []).some((pod) => componentOf(pod) === "pair-store");
  const pairStore = hasPairStore ? await readPairStoreState(reader) : undefined;
  const isComplete = pods.tag === "known" && (pairStore ?? pods).tag === "known";
  const operator = isComplete ? undefined : await readOperatorHealth(reader, reader.systemNamespace);
  return { pods, pairStore, report: operator?.tag === "alive" ? operator.quorum : undefined };
}

export async function readPairStoreState(reader: Reader): Promise<Known<PairStoreData>> {
  const { systemNamespace: namespace } = reader;
  const ref = { kind: kindOf("v1", "ConfigMap"), namespace, name: PAIR_STORE_CONFIG_MAP };
  const [found, operator] = await Promise.all([
    tryLookup(findObject<KubeObject & { readonly data?: PairStoreData }>(reader, ref)),
    readOperatorHealth(reader, namespace),
  ]);
  return found.tag === "known" ? known(readPairStoreReport(found.value, operator.tag === "alive")) : found;
}
