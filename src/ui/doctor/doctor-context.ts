import type { ProtectedVmView } from "../../cluster/core/objects/vm-views.ts";
import { type ClusterReader, kinds, listObjects } from "../../platform/kube/cluster-reader.ts";

/** Doctor's access to a cluster, with the caller's permissions. */
export type DoctorContext = ClusterReader & { readonly systemNamespace: string; readonly ownVersion: string };

/** The ProtectedVMs of a namespace, or of all; with `name` only those of that name. */
export function listVms(
  context: DoctorContext,
  { namespace, name }: { readonly namespace?: string | undefined; readonly name?: string | undefined },
): Promise<readonly ProtectedVmView[]> {
  const fieldSelector = name === undefined ? undefined : `metadata.name=${name}`;
  return listObjects<ProtectedVmView>(context, kinds.protectedVm, { namespace, fieldSelector });
}
