/** Cluster read helpers for commands, shared by the CLI and the web console. */
import { API_VERSION } from "../../api/custom-resource.ts";
import { CliFailure } from "../../lib/cli-failure.ts";
import { known, type Known } from "../../lib/known.ts";
import type { CallOptions, Cluster, ListScope } from "./cluster.ts";
import { hasKubeCode, KubeFailure } from "./kube-failure.ts";
import { kindOf, type KubeObject, type ObjectRef, type ResourceKind } from "./kube-object.ts";

export type ClusterReader = {
  readonly cluster: Cluster;
  /** The abort signal and timeout of every request. */
  readonly call: CallOptions;
};

export const kinds = {
  protectedVm: kindOf(API_VERSION, "ProtectedVM"),
  guestPair: kindOf(API_VERSION, "GuestPair"),
  drPolicy: kindOf(API_VERSION, "DRPolicy"),
  virtualMachine: kindOf("kubevirt.io/v1", "VirtualMachine"),
  vmi: kindOf("kubevirt.io/v1", "VirtualMachineInstance"),
  kubevirt: kindOf("kubevirt.io/v1", "KubeVirt"),
  dataVolume: kindOf("cdi.kubevirt.io/v1beta1", "DataVolume"),
  network: kindOf("k8s.cni.cncf.io/v1", "NetworkAttachmentDefinition"),
  claim: kindOf("v1", "PersistentVolumeClaim"),
  volume: kindOf("v1", "PersistentVolume"),
  node: kindOf("v1", "Node"),
  namespace: kindOf("v1", "Namespace"),
  pod: kindOf("v1", "Pod"),
  secret: kindOf("v1", "Secret"),
  serviceAccount: kindOf("v1", "ServiceAccount"),
  service: kindOf("v1", "Service"),
  deployment: kindOf("apps/v1", "Deployment"),
  daemonSet: kindOf("apps/v1", "DaemonSet"),
  statefulSet: kindOf("apps/v1", "StatefulSet"),
  lease: kindOf("coordination.k8s.io/v1", "Lease"),
  endpointSlice: kindOf("discovery.k8s.io/v1", "EndpointSlice"),
  event: kindOf("events.k8s.io/v1", "Event"),
  storageClass: kindOf("storage.k8s.io/v1", "StorageClass"),
  resource: kindOf("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
} as const;

export async function listObjects<T extends KubeObject>(
  { cluster, call }: ClusterReader,
  kind: ResourceKind,
  scope: ListScope = {},
): Promise<readonly T[]> {
  const { items } = await cluster.list<T>(kind, scope, call).catch(explainMissingKind(kind));
  return items;
}

export function findObject<T extends KubeObject>(
  { cluster, call }: ClusterReader,
  ref: ObjectRef,
): Promise<T | undefined> {
  return cluster.read<T>(ref, call);
}

/** The API server returns 404 when an unknown kind is listed. */
function explainMissingKind(kind: ResourceKind): (error: unknown) => never {
  return (error) => {
    if (hasKubeCode(error, "NotFound")) {
      const remedy =
        kind.apiVersion === API_VERSION
          ? "install Twinrun (see kubectl twinrun doctor)"
          : "install the component that provides them";
      throw new CliFailure("Failed", `this cluster has no ${kind.plural} (${kind.apiVersion}): ${remedy}`, {
        cause: error,
      });
    }
    throw error;
  };
}

/** True if a command can continue after this failed read: after any API server error, but not after ^C. */
export const isTolerableKubeError = (error: unknown): error is KubeFailure =>
  error instanceof KubeFailure && error.detail.code !== "Aborted";

/** Reads something that the command can do without: errors become part of the result, except ^C. */
export async function tryLookup<Value>(response: Promise<Value>): Promise<Known<Exclude<Value, undefined>>> {
  try {
    const value = await response;
    return value === undefined ? { tag: "absent" } : known(value as Exclude<Value, undefined>);
  } catch (error) {
    if (error instanceof CliFailure) {
      return { tag: "absent" };
    }
    if (isTolerableKubeError(error)) {
      const { code } = error.detail;
      return code === "NotFound"
        ? { tag: "absent" }
        : { tag: "unknown", why: error.message, ...(code === "Forbidden" && { isDenied: true }) };
    }
    throw error;
  }
}
