/** Reads the objects that a ProtectedVM's `spec.monitoring` refers to, and its probers. */
import { type MonitoringFacts } from "./core/facts.ts";
import { type ShownPod } from "../../cluster/core/objects/pod-views.ts";
import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { ask, findObject, kinds, listObjects } from "../../platform/kube/cluster-reading.ts";
import { type KubeObject } from "../../platform/kube/kube-object.ts";
import { type Json } from "../../lib/json-merge.ts";
import { type Inquiry } from "./inquiry.ts";

/** Selects the pods of probers, which are in the namespaces of guests. */
export const PROBERS = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=prober";

/** Undefined for a guest without `spec.monitoring`. Without `readsSecrets` the facts say nothing about credentials. */
export async function readMonitoringFacts(
  inquiry: Inquiry,
  { metadata: { namespace = "" }, spec }: ShownVm,
  { readsSecrets = false }: { readonly readsSecrets?: boolean },
): Promise<MonitoringFacts | undefined> {
  if (spec?.monitoring === undefined) {
    return undefined;
  }
  const { probes = [], dependsOn = [] } = spec.monitoring;
  const secrets = new Set(
    probes.flatMap(({ postgres, redis }) => (postgres ?? redis)?.credentialsSecretRef?.name ?? []),
  );
  const readCredentials = async (name: string) => {
    const secret = findObject<KubeObject & { readonly data?: Json }>(inquiry, { kind: kinds.secret, namespace, name });
    return { name, entries: await ask(secret.then((found) => found && Object.keys(found.data ?? {}))) };
  };
  const readDependency = async ({ protectedVm, service = "" }: (typeof dependsOn)[number]) => {
    const name = protectedVm ?? service;
    const kind = protectedVm === undefined ? kinds.service : kinds.protectedVm;
    const object = await ask(findObject<ShownVm>(inquiry, { kind, namespace, name }));
    return { kind: protectedVm === undefined ? "Service" : "ProtectedVM", name, object } as const;
  };
  const [credentials, dependencies, probers] = await Promise.all([
    Promise.all((readsSecrets ? [...secrets] : []).map(readCredentials)),
    Promise.all(dependsOn.map(readDependency)),
    ask(listObjects<ShownPod>(inquiry, kinds.pod, { namespace, labelSelector: PROBERS })),
  ]);
  return { credentials, dependencies, probers };
}
