/**
 * Field ownership in an adopted VirtualMachine. A patch makes the operator the manager of each field that it overrides, and a
 * server-side apply of the unchanged manifest would then conflict. The operator tolerates a reapplied manifest, so it gives those
 * fields up. It remains the manager of the fields that it has added, or an apply could remove them together with their parent.
 */
import { OPERATOR_FIELD_MANAGER } from "../../../api/custom-resource.ts";
import { isJson, isSameJson, type Json, parseJsonObject, readObject } from "../../../lib/json-merge.ts";
import { ORIGINAL_ANNOTATION } from "./original-spec.ts";
import { type Action, type Observed, patchesVm } from "./plan-types.ts";
import { readResizeRecord } from "./resized-spec.ts";

/** Waits for a pass in which no `other` action patches the VirtualMachine. */
export function planFieldRelease({ virtualMachine }: Observed, other: readonly Action[]): readonly Action[] {
  if (virtualMachine === undefined || other.some(patchesVm)) {
    return [];
  }
  const { namespace = "", name, annotations, resourceVersion, managedFields: before = [] } = virtualMachine.metadata;
  // The undo patch has no strategy for a VirtualMachine that was Manual or Halted.
  const spec = { ...parseJsonObject(annotations?.[ORIGINAL_ANNOTATION]), runStrategy: "Manual" };
  const undos: readonly Json[] = [{ spec }, { spec: readObject(readResizeRecord(virtualMachine), "undo") }];
  const managedFields = before.map((entry) =>
    entry["manager"] === OPERATOR_FIELD_MANAGER
      ? { ...entry, fieldsV1: undos.reduce(omitRestoredFields, readObject(entry, "fieldsV1")) }
      : entry,
  );
  const patch = { metadata: { resourceVersion, managedFields } };
  return isSameJson(managedFields, before)
    ? []
    : [{ tag: "patchObject", kind: "VirtualMachine", name: { namespace, name }, patch }];
}

/** Removes the fields to which the merge patch `undo` gives a value from a set in the format FieldsV1. */
function omitRestoredFields(fields: Json, undo: Json): Json {
  const entries = Object.entries(fields).flatMap(([key, children]): [string, unknown][] => {
    const original = undo[key.replace(/^f:/, "")];
    if (original === undefined || original === null) {
      return [[key, children]];
    }
    const remaining = isJson(original) ? omitRestoredFields(readObject(fields, key), original) : {};
    return Object.keys(remaining).length === 0 ? [] : [[key, remaining]];
  });
  return Object.fromEntries(entries);
}
