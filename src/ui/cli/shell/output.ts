/** Object encoding for `-o json` and `-o yaml`. */
import type { Json } from "../../../lib/json-merge.ts";
import type { KubeObject } from "../../../platform/kube/kube-object.ts";

/** A single object if it was asked for by name, else a list as `kubectl get -o json` prints it. */
export function encodeObjects(objects: readonly KubeObject[], isOne: boolean): unknown {
  const cleaned = objects.map(withoutManagedFields);
  return isOne ? cleaned[0] : { apiVersion: "v1", kind: "List", metadata: { resourceVersion: "" }, items: cleaned };
}

/** Leaves out managedFields, which would fill several screens. */
function withoutManagedFields({ metadata, ...rest }: KubeObject): Json {
  const filtered = Object.fromEntries(Object.entries(metadata).filter(([name]) => name !== "managedFields"));
  const { apiVersion, kind, ...others } = rest;
  return { apiVersion, kind, metadata: filtered, ...others };
}
