/**
 * Maintains the placeholder pods that reserve memory for engines (core/engine-reservation.ts). Runs only on the leader.
 *
 * The chart's PodTemplate describes and owns them. Without it there are none.
 */
import { isTerminating } from "../cluster/core/objects/cluster-objects.ts";
import { hasDrainTaint } from "../cluster/core/objects/drain-taint.ts";
import type { PairLike } from "../cluster/core/objects/pair-summary.ts";
import { cachedKinds, type ObjectCaches } from "../cluster/informers/object-caches.ts";
import { type Json, readObject, readObjects, readText } from "../lib/json-merge.ts";
import { parseQuantity } from "../lib/quantity.ts";
import { sha256 } from "../lib/sha.ts";
import type { Cluster } from "../platform/kube/cluster.ts";
import { keyOf, kindOf, type KubeObject } from "../platform/kube/kube-object.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { planPlaceholders, type ReservationPlan } from "./core/engine-reservation.ts";
import { encodeNodeAffinity } from "../cluster/core/objects/node-affinity.ts";

type ReservationOptions = {
  readonly cluster: Pick<Cluster, "read" | "list" | "create" | "remove">;
  readonly caches: Pick<ObjectCaches, "pairs" | "vmis" | "nodes" | "scheduling">;
  readonly namespace: string;
  readonly log: Log;
  readonly signal: AbortSignal;
};

type PodTemplate = KubeObject & { readonly template: Json };
type PlaceholderPod = KubeObject & { readonly status?: { readonly phase?: string } };

const TEMPLATE = { kind: kindOf("v1", "PodTemplate"), name: "twinrun-reservation" };
const AGENT_MEMORY_ANNOTATION = "twinrun.dev/agent-memory";
const HASH_ANNOTATION = "twinrun.dev/template-hash";
const labelSelector = "app.kubernetes.io/name=twinrun,app.kubernetes.io/component=reservation";
const CHECK_EVERY_MS = 10_000;

/** Runs until the signal is aborted; never rejects. */
export async function runReservations(options: ReservationOptions): Promise<void> {
  while (!options.signal.aborted) {
    await reconcileReservations(options).catch((error: unknown) => {
      options.log.warn({ error }, "cannot reserve memory for the engines; retrying");
    });
    await sleep(CHECK_EVERY_MS, options.signal);
  }
}

async function reconcileReservations(options: ReservationOptions): Promise<void> {
  const { cluster, namespace, signal } = options;
  const template = await cluster.read<PodTemplate>({ ...TEMPLATE, namespace }, { signal });
  if (template === undefined) {
    return;
  }
  const { items } = await cluster.list<PlaceholderPod>(cachedKinds.pod, { namespace, labelSelector }, { signal });
  const { create, remove } = planPods(template, items, options.caches);
  for (const name of remove) {
    await cluster.remove({ kind: cachedKinds.pod, namespace, name }, { signal });
  }
  for (const pod of create) {
    await cluster.create(encodePlaceholder(template, pod), { signal });
  }
}

const hashTemplate = ({ template }: PodTemplate): string => sha256(JSON.stringify(template)).slice(0, 16);

function planPods(
  template: PodTemplate,
  pods: readonly PlaceholderPod[],
  { pairs, vmis, nodes, scheduling }: ReservationOptions["caches"],
): ReservationPlan {
  const [container] = readObjects(template.template, "spec", "containers");
  const schedulable = nodes
    .list()
    .filter((node) => node.spec?.unschedulable !== true && !hasDrainTaint(node, scheduling));
  return planPlaceholders({
    replicas: pairs.list().flatMap((pair: PairLike) => {
      const sides = pair.spec?.sides ?? [];
      // Either VMI counts, so that the reservation stays while the other is replaced.
      const memoryBytes = Math.max(...sides.map(({ vmi }) => vmis.get(keyOf(vmi))?.memoryBytes ?? 0));
      return sides.map(({ node }) => ({ node, memoryBytes }));
    }),
    schedulableNodes: new Set(schedulable.map(({ metadata }) => metadata.name)),
    agentRequestBytes: parseQuantity(template.metadata.annotations?.[AGENT_MEMORY_ANNOTATION] ?? "") ?? 0,
    placeholderBytes: parseQuantity(readText(container, "resources", "requests", "memory") ?? "") ?? Infinity,
    placeholders: pods.map((pod) => ({
      name: pod.metadata.name,
      isTerminating: isTerminating(pod),
      isStale: pod.status?.phase === "Failed" || pod.metadata.annotations?.[HASH_ANNOTATION] !== hashTemplate(template),
    })),
  });
}

/** The scheduler places the pod, so that on a full node it stays Pending. `kubectl drain` needs an owner that is a controller. */
function encodePlaceholder(owner: PodTemplate, { name, node }: ReservationPlan["create"][number]): KubeObject {
  const { namespace, uid = "" } = owner.metadata;
  return {
    apiVersion: "v1",
    kind: "Pod",
    metadata: {
      namespace,
      name,
      labels: readObject(owner.template, "metadata", "labels"),
      annotations: { ...readObject(owner.template, "metadata", "annotations"), [HASH_ANNOTATION]: hashTemplate(owner) },
      ownerReferences: [{ apiVersion: "v1", kind: "PodTemplate", name: TEMPLATE.name, uid, controller: true }],
    },
    spec: {
      ...readObject(owner.template, "spec"),
      affinity: encodeNodeAffinity([node]),
    },
  } as KubeObject;
}
