/** etcd rollout controller: replaces outdated members of the chart's etcd one at a time. Runs only on the leader. */
import { findCondition, isTerminating, type Pod, REVISION_LABEL } from "../cluster/core/objects/cluster-objects.ts";
import { chooseOutdatedMember, type EtcdMember, type EtcdPod, mayHaveEarlierCa } from "./core/etcd-rollout.ts";
import { readSecretText, type SecretObject } from "../cluster/certificates/ca-secret.ts";
import type { ValidityPeriod } from "../lib/certificate-expiry.ts";
import { readObjects, readText } from "../lib/json-merge.ts";
import { readCertificate } from "../platform/net/certificate.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../platform/kube/kube-object.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { cachedKinds } from "../cluster/informers/object-caches.ts";

export type EtcdRolloutOptions = {
  readonly cluster: Pick<Cluster, "list" | "read" | "createSubresource">;
  readonly namespace: string;
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly checkEveryMs?: number;
};

type StatefulSet = KubeObject & {
  readonly status?: { readonly observedGeneration?: number; readonly updateRevision?: string };
};

const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=etcd";
const memberLabel = "twinrun.dev/etcd-member";
const checkEveryMsByDefault = 10_000;

/** Runs until the signal is aborted; never rejects. */
export async function runEtcdRollout(options: EtcdRolloutOptions): Promise<void> {
  const { log, signal, checkEveryMs = checkEveryMsByDefault } = options;
  while (!signal.aborted) {
    await stepEtcdRollout(options).catch((error: unknown) => {
      log.warn({ error }, "the etcd rollout failed; retrying");
    });
    await sleep(checkEveryMs, signal);
  }
}

/** Lists the members of the chart's etcd; empty if it is not installed. */
export async function listEtcdMembers({
  cluster,
  namespace,
  signal,
}: Pick<EtcdRolloutOptions, "namespace" | "signal"> & {
  readonly cluster: Pick<Cluster, "list" | "read">;
}): Promise<readonly EtcdMember[]> {
  const scope = { namespace, labelSelector };
  const sets = await cluster.list<StatefulSet>(kindOf("apps/v1", "StatefulSet"), scope, { signal });
  if (sets.items.length === 0) {
    return [];
  }
  const pods = await cluster.list<KubeObject & Pod>(cachedKinds.pod, scope, { signal });
  const secret = await cluster.read<SecretObject>(
    { kind: kindOf("v1", "Secret"), namespace, name: "twinrun-etcd-tls" },
    { signal },
  );
  const ca = secret && readCertificate(readSecretText(secret, "ca.crt"));
  return sets.items.map((set) => readMember(set, pods.items, ca));
}

async function stepEtcdRollout(options: EtcdRolloutOptions): Promise<void> {
  const { cluster, namespace, log, signal } = options;
  const name = chooseOutdatedMember(await listEtcdMembers(options), Date.now());
  if (name !== undefined) {
    log.info({ pod: name }, "replacing an outdated etcd member");
    // Evicts the pod instead of deleting it, so that its PodDisruptionBudget also protects it against a drain at the same time.
    const eviction = { apiVersion: "policy/v1", kind: "Eviction", metadata: { namespace, name } };
    await cluster.createSubresource({ kind: cachedKinds.pod, namespace, name }, "eviction", eviction, { signal });
  }
}

function readMember(
  { metadata, status }: StatefulSet,
  pods: readonly Pod[],
  ca: ValidityPeriod | undefined,
): EtcdMember {
  const member = metadata.labels?.[memberLabel];
  const pod = pods.find((each) => each.metadata.labels?.[memberLabel] === member && !isTerminating(each));
  const revision = status?.updateRevision;
  return {
    name: metadata.name,
    isPending: revision === undefined || (status?.observedGeneration ?? 0) < (metadata.generation ?? 0),
    pod: pod === undefined ? undefined : readPod(pod, revision, ca),
  };
}

function readPod(pod: Pod, revision: string | undefined, ca: ValidityPeriod | undefined): EtcdPod {
  const [container] = readObjects(pod, "status", "containerStatuses");
  const startedAtMs = Date.parse(readText(container, "state", "running", "startedAt") ?? "");
  const waitsFor = readText(container, "state", "waiting", "reason") ?? "ContainerCreating";
  const ready = findCondition(pod, "Ready");
  return {
    name: pod.metadata.name,
    isOutdated:
      pod.metadata.labels?.[REVISION_LABEL] !== revision ||
      (ca !== undefined && mayHaveEarlierCa(startedAtMs, ca, Date.now())),
    isRunning: !Number.isNaN(startedAtMs),
    isFailing: waitsFor !== "ContainerCreating" || readText(container, "state", "terminated", "reason") !== undefined,
    readySinceMs: ready?.status === "True" ? Date.parse(ready.lastTransitionTime ?? "") : undefined,
  };
}
