/**
 * Field ownership transfer. Server-side apply removes a field only if the applier is its sole owner. An object that was
 * restored with `kubectl create` belongs to kubectl, so a controller could never remove a field from it again.
 */
import { readObjects, readPath } from "../../lib/json-merge.ts";
import type { Cluster } from "./cluster.ts";
import { kindOf, type KubeObject } from "./kube-object.ts";

/** If another manager owns `field` of the spec, transfers all of its fields to `manager` and returns true. */
export async function takeOverFields(
  cluster: Pick<Cluster, "patch">,
  { apiVersion, kind, metadata }: KubeObject,
  { field, manager }: { readonly field: string; readonly manager: string },
): Promise<boolean> {
  const entries = readObjects(metadata, "managedFields");
  const others = entries.filter((entry) => entry["manager"] !== manager || entry["operation"] !== "Apply");
  const creator = others.find((entry) => readPath(entry, "fieldsV1", "f:spec", `f:${field}`) !== undefined);
  if (creator === undefined) {
    return false;
  }
  const managedFields = others.map((entry) => (entry === creator ? { ...entry, manager, operation: "Apply" } : entry));
  const { namespace, name, resourceVersion } = metadata;
  await cluster.patch(
    { kind: kindOf(apiVersion, kind), namespace, name },
    { metadata: { resourceVersion, managedFields } },
  );
  return true;
}
