/** Preflight checks for permissions that a transfer needs only in its late steps, so that it fails before a long wait. */
import { findObject, kinds } from "../../../platform/kube/cluster-reader.ts";
import { hasKubeCode } from "../../../platform/kube/kube-failure.ts";
import { CliFailure } from "../../../lib/cli-failure.ts";
import { readPath } from "../../../lib/json-merge.ts";
import { buildTransferPod, type TransferPod } from "../../../transfer/steps/transfer-pod.ts";
import type { TransferSession } from "../../../transfer/steps/transfer-session.ts";

type RequiredPermission = {
  readonly verb: string;
  readonly resource: string;
  readonly subresource?: string;
  readonly group?: string;
};

const POD_PERMISSIONS: readonly RequiredPermission[] = [
  ...["get", "create", "delete"].map((verb) => ({ verb, resource: "pods" })),
  { verb: "get", resource: "pods", subresource: "exec" },
  { verb: "get", resource: "persistentvolumeclaims" },
];

const REQUIRED_PERMISSIONS = {
  fill: [...POD_PERMISSIONS, { verb: "patch", resource: "persistentvolumeclaims" }],
  read: POD_PERMISSIONS,
  pause: ["pause", "unpause"].map((subresource) => ({
    verb: "update",
    group: "subresources.kubevirt.io",
    resource: "virtualmachineinstances",
    subresource,
  })),
} as const;

/** Throws Refused, listing every permission that the user is missing in the namespace. */
export async function assertTransferPermissions(
  { cluster, call }: TransferSession,
  action: keyof typeof REQUIRED_PERMISSIONS,
  namespace: string,
): Promise<void> {
  const permissions: readonly RequiredPermission[] = REQUIRED_PERMISSIONS[action];
  const missing = await Promise.all(
    permissions.map(async (permission) => {
      const review = {
        apiVersion: "authorization.k8s.io/v1",
        kind: "SelfSubjectAccessReview",
        // The API server rejects this kind unless its metadata is empty, and the client requires `name` or `generateName`.
        metadata: { name: "", generateName: "" },
        spec: { resourceAttributes: { ...permission, namespace } },
      };
      const isAllowed = readPath(await cluster.create(review, call), "status", "allowed") === true;
      return isAllowed
        ? []
        : [`${permission.verb} ${[permission.resource, permission.subresource].filter(Boolean).join("/")}`];
    }),
  );
  if (missing.flat().length > 0) {
    throw new CliFailure(
      "Refused",
      `you have no permission to ${missing.flat().join(", ")} in namespace ${namespace}: ask an administrator for the ClusterRole twinrun-transfer there`,
    );
  }
}

/** A quota or a policy may refuse the pod that holds a volume. Throws the API server's error. */
export async function assertPodAllowed(
  { cluster, call, invocation }: TransferSession,
  pod: TransferPod,
): Promise<void> {
  const desired = buildTransferPod(pod, invocation.texts.get("pull-secret"));
  // The pod of an earlier attempt is used again, and a quota would count it twice.
  if (
    (await findObject(
      { cluster, call },
      { kind: kinds.pod, namespace: pod.volume.namespace, name: desired.metadata.name },
    )) === undefined
  ) {
    await cluster.create(desired, { ...call, dryRun: true }).catch((error: unknown) => {
      if (!hasKubeCode(error, "AlreadyExists")) {
        throw error;
      }
    });
  }
}
