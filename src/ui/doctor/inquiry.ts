import { type ShownVm } from "../../cluster/core/objects/vm-views.ts";
import { type ClusterReading, kinds, listObjects } from "../../platform/kube/cluster-reading.ts";

/** Doctor's access to a cluster, with the caller's permissions. */
export type Inquiry = ClusterReading & { readonly systemNamespace: string; readonly ownVersion: string };

/** The ProtectedVMs of a namespace, or of all; with `name` only those of that name. */
export function listVms(
  inquiry: Inquiry,
  { namespace, name }: { readonly namespace?: string | undefined; readonly name?: string | undefined },
): Promise<readonly ShownVm[]> {
  const fieldSelector = name === undefined ? undefined : `metadata.name=${name}`;
  return listObjects<ShownVm>(inquiry, kinds.protectedVm, { namespace, fieldSelector });
}
