/** A deletion that the user has confirmed, past the chart's deletion protection (policies/vm-deletion.yaml). */
import { ALLOW_DELETE_LABEL } from "../../api/unprotect-options.ts";
import { messageOf } from "../../lib/failure.ts";
import type { Cluster, RemoveOptions, WriteOptions } from "../../platform/kube/cluster.ts";
import type { ObjectRef } from "../../platform/kube/kube-object.ts";

/** Sets the label only after a denial, because an installation without the policy requires no permission to patch. */
export async function removeConfirmed(
  cluster: Pick<Cluster, "patch" | "remove">,
  ref: ObjectRef,
  options: RemoveOptions & Pick<WriteOptions, "fieldManager"> = {},
): Promise<void> {
  try {
    await cluster.remove(ref, options);
  } catch (error) {
    if (!messageOf(error).includes(ALLOW_DELETE_LABEL)) {
      throw error;
    }
    await cluster.patch(ref, { metadata: { uid: options.uid, labels: { [ALLOW_DELETE_LABEL]: "true" } } }, options);
    await cluster.remove(ref, options);
  }
}
