/** When a request was made, by the API server's clock. Most requests are annotations whose value has no time. */
import type { ObjectMeta } from "../../../api/object-meta.ts";
import { powerAnnotations, requestAnnotations } from "../../../api/requests.ts";
import { readPath, readText } from "../../../lib/json-merge.ts";

/** The requests that stop or reboot the VM. */
export const DISRUPTIVE_REQUESTS: readonly string[] = [
  ...[powerAnnotations.restart, powerAnnotations.reset, powerAnnotations.forceStop],
  ...[requestAnnotations.failoverFrom, requestAnnotations.forceOwner],
];

/** The last write of the client that has set the annotation, so never before the request. Undefined without `managedFields`. */
export function findRequestTimeMs({ managedFields = [] }: ObjectMeta, annotation: string): number | undefined {
  const times = managedFields
    .filter((entry) => readPath(entry, "fieldsV1", "f:metadata", "f:annotations", `f:${annotation}`) !== undefined)
    .map((entry) => Date.parse(readText(entry, "time") ?? ""))
    .filter(Number.isFinite);
  return times.length === 0 ? undefined : Math.max(...times);
}
