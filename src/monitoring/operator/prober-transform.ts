/** Cache transform for pods with prober labels. Nothing in them is trusted, because a tenant may have created the pod. */
import { isTrue } from "../../api/conditions.ts";
import { type ProberPod, SPEC_HASH_ANNOTATION } from "../core/probing/prober-pod.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import { type Json, readObjects, readText } from "../../lib/json-merge.ts";
import { NETWORK_STATUS_ANNOTATION } from "../../cluster/core/sides/missing-networks.ts";
import { findGuestAddress } from "../../cluster/informers/cache-transforms.ts";

export type RawProberPod = KubeObject & {
  readonly status?: Json & { readonly conditions?: readonly { readonly type: string; readonly status: string }[] };
};

const ERROR_LENGTH_MAX = 300;

export function transformProberPod({ metadata, status = {} }: RawProberPod): ProberPod {
  const { namespace, name, uid, creationTimestamp, deletionTimestamp, annotations = {} } = metadata;
  const hasEnded = status["phase"] === "Failed" || status["phase"] === "Succeeded";
  return {
    metadata: { namespace, name, uid, creationTimestamp, deletionTimestamp },
    specHash: annotations[SPEC_HASH_ANNOTATION]?.slice(0, 64),
    hasEnded,
    host: !hasEnded && isTrue(status.conditions, "Ready") ? readText(status, "podIP") : undefined,
    addresses: parseNetworkStatus(annotations[NETWORK_STATUS_ANNOTATION], namespace ?? ""),
    error: findError(status)?.slice(0, ERROR_LENGTH_MAX),
  };
}

/** Multus before version 3.7 names an attachment without its namespace. */
function parseNetworkStatus(text: string | undefined, namespace: string): ProberPod["addresses"] {
  if (text === undefined) {
    return undefined;
  }
  let networks: unknown;
  try {
    networks = JSON.parse(text);
  } catch {
    return undefined;
  }
  const entries = readObjects({ networks }, "networks").flatMap((network) => {
    const name = readText(network, "name") ?? "";
    const address = findGuestAddress(Array.isArray(network["ips"]) ? network["ips"] : []);
    return address === undefined ? [] : [[name.includes("/") ? name : `${namespace}/${name}`, address] as const];
  });
  return Object.fromEntries(entries);
}

/** The termination message of a crashing container is more informative than the kubelet's CrashLoopBackOff. */
function findError(status: Json): string | undefined {
  const [container] = readObjects(status, "containerStatuses");
  const candidates = [
    [status],
    [container, "state", "terminated"],
    [container, "lastState", "terminated"],
    [container, "state", "waiting"],
  ] as const;
  return candidates
    .map(([value, ...path]) => ["reason", "message"].flatMap((field) => readText(value, ...path, field)?.trim() ?? []))
    .find(([reason]) => reason !== undefined && reason !== "ContainerCreating")
    ?.join(": ");
}
