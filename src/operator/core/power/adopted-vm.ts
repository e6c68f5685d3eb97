/** Upkeep of an adopted VirtualMachine, whose own status describes only one of the two replicas. */
import { locationAnnotations } from "../../../api/requests.ts";
import { ORIGINAL_ANNOTATION, readUndoPatch } from "../../../cluster/core/guest/original-spec.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { type Action, patchesVm } from "../../../cluster/core/guest/plan-types.ts";
import type { VirtualMachine } from "../../../cluster/core/objects/cluster-objects.ts";
import { patchAnyVersion, planManualStrategy } from "../../../cluster/core/sides/adoption.ts";
import { decideIdleStrategy, restartsAutomatically } from "../../../cluster/core/guest/run-strategy.ts";
import { findAdoptedVm } from "./kubevirt-requests.ts";
import { findRunningSide } from "../../../cluster/core/guest/power-view.ts";
import { OPERATOR_FIELD_MANAGER } from "../../../api/custom-resource.ts";
import { isJson, isSameJson, type Json, readObject } from "../../../lib/json-merge.ts";
import { readResizeRecord } from "../../../cluster/core/guest/resized-spec.ts";
import type { PairFacts, Outcome, VmFacts } from "../../../cluster/core/operation.ts";

/** Keeps KubeVirt from restarting the VM, and shows where it runs. Waits for a pass without another patch of the VirtualMachine. */
export function planVmUpkeep(facts: PairFacts<"context" | "view" | "actions">): Outcome | undefined {
  const { context, view, actions } = facts;
  const vm = findAdoptedVm(context.observed);
  if (vm?.metadata.annotations?.[ORIGINAL_ANNOTATION] === undefined || actions.some(patchesVm)) {
    return undefined;
  }
  const needsManual = restartsAutomatically(vm.spec) && decideIdleStrategy(vm, view) === "Manual";
  return { actions: needsManual ? planManualStrategy(vm) : planLocation(vm, view) };
}

function planLocation(vm: VirtualMachine, view: PairView): readonly Action[] {
  const side = findRunningSide(view);
  const annotations = {
    [locationAnnotations.node]: side?.node ?? null,
    [locationAnnotations.instance]: side === undefined ? null : `${side.vmiName.namespace}/${side.vmiName.name}`,
  };
  const isCurrent = Object.entries(annotations).every(
    ([name, value]) => (vm.metadata.annotations?.[name] ?? null) === value,
  );
  return isCurrent || view.isInTransition ? [] : [patchAnyVersion(vm, { metadata: { annotations } })];
}

/**
 * Field ownership in an adopted VirtualMachine. A patch makes the operator the manager of each field that it changes, and a
 * server-side apply of the unchanged manifest would then conflict. The operator tolerates a reapplied manifest, so it gives those
 * fields up. It remains the manager of the fields that it has added, or an apply could remove them together with their parent.
 */
export function planFieldRelease(facts: VmFacts<"observed" | "actions">): Outcome | undefined {
  const { virtualMachine } = facts.observed;
  if (virtualMachine === undefined || facts.actions.some(patchesVm)) {
    return undefined;
  }
  const { namespace = "", name, resourceVersion, managedFields: before = [] } = virtualMachine.metadata;
  // The undo patch has no strategy for a VirtualMachine that was Manual or Halted.
  const spec = { ...readUndoPatch(virtualMachine), runStrategy: "Manual" };
  const undos: readonly Json[] = [{ spec }, { spec: readObject(readResizeRecord(virtualMachine), "undo") }];
  const managedFields = before.map((entry) =>
    entry["manager"] === OPERATOR_FIELD_MANAGER
      ? { ...entry, fieldsV1: undos.reduce(omitRestoredFields, readObject(entry, "fieldsV1")) }
      : entry,
  );
  const patch = { metadata: { resourceVersion, managedFields } };
  return isSameJson(managedFields, before)
    ? undefined
    : { actions: [{ tag: "patchObject", kind: "VirtualMachine", name: { namespace, name }, patch }] };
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
