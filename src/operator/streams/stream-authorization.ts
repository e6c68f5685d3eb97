/** Authorization for a guest's VNC or serial console, by RBAC on the ProtectedVM's subresource alone. */
import { STREAM_GROUP, STREAM_VERSION, type GuestStreamRequest } from "../../api/guest-streams.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import type { KubeObject } from "../../platform/kube/kube-object.ts";
import type { ApiUser } from "./front-proxy.ts";
import { omitUndefined } from "../../lib/omit-undefined.ts";

type Review = KubeObject & { readonly spec: object; readonly status?: { readonly allowed?: boolean } };

/** A review is not stored, and the server requires an empty name. */
const NAMELESS = { name: "", generateName: "" };

export const mayOpen = (
  cluster: Pick<Cluster, "create">,
  user: ApiUser,
  { kind, namespace, name }: Pick<GuestStreamRequest, "kind" | "namespace" | "name">,
): Promise<boolean> =>
  reviewApiAccess(cluster, user, { resource: "protectedvms", subresource: kind, verb: "get", namespace, name });

/** Checks a request to the aggregated API. */
export async function reviewApiAccess(
  cluster: Pick<Cluster, "create">,
  { name: user, uid, groups, extra }: ApiUser,
  attributes: Readonly<Record<string, string | undefined>>,
): Promise<boolean> {
  const resourceAttributes = { group: STREAM_GROUP, version: STREAM_VERSION, ...attributes };
  const review = await cluster.create<Review>({
    apiVersion: "authorization.k8s.io/v1",
    kind: "SubjectAccessReview",
    metadata: NAMELESS,
    spec: { user, groups, extra, resourceAttributes, ...omitUndefined({ uid }) },
  });
  return review.status?.allowed === true;
}
