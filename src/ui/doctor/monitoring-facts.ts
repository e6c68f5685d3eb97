/** Reads the objects that a ProtectedVM's `spec.monitoring` refers to, and its probers. */
import { listProbeSecrets } from "../../api/monitoring.ts";
import type { MonitoringFacts } from "./core/facts.ts";
import type { PodView } from "../../cluster/core/objects/pod-views.ts";
import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { tryLookup, findObject, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { Json } from "../../lib/json-merge.ts";
import type { DoctorContext } from "./doctor-context.ts";

/** Selects the pods of probers, which are in the namespaces of guests. */
export const PROBER_POD_SELECTOR = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=prober";

/** Undefined for a guest without `spec.monitoring`. Without `readsSecrets` the facts say nothing about credentials. */
export async function readMonitoringFacts(
  context: DoctorContext,
  { metadata: { namespace = "" }, spec }: ProtectedVmView,
  { readsSecrets = false }: { readonly readsSecrets?: boolean },
): Promise<MonitoringFacts | undefined> {
  if (spec?.monitoring === undefined) {
    return undefined;
  }
  const { probes = [], dependsOn = [] } = spec.monitoring;
  const secrets = new Set(listProbeSecrets(probes));
  const readCredentials = async (name: string) => {
    const secret = findObject<KubeObject & { readonly data?: Json }>(context, { kind: kinds.secret, namespace, name });
    return { name, entries: await tryLookup(secret.then((found) => found && Object.keys(found.data ?? {}))) };
  };
  const readDependency = async ({ protectedVm, service = "" }: (typeof dependsOn)[number]) => {
    const name = protectedVm ?? service;
    const kind = protectedVm === undefined ? kinds.service : kinds.protectedVm;
    const object = await tryLookup(findObject<ProtectedVmView>(context, { kind, namespace, name }));
    return { kind: protectedVm === undefined ? "Service" : "ProtectedVM", name, object } as const;
  };
  const [credentials, dependencies, probers] = await Promise.all([
    Promise.all((readsSecrets ? [...secrets] : []).map(readCredentials)),
    Promise.all(dependsOn.map(readDependency)),
    tryLookup(listObjects<PodView>(context, kinds.pod, { namespace, labelSelector: PROBER_POD_SELECTOR })),
  ]);
  return { credentials, dependencies, probers };
}
