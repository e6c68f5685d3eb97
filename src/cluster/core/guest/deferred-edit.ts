/**
 * Deferred edit of an adopted VirtualMachine. KubeVirt creates the first replica from the template, so that has to be the pinned
 * one (pinned-context.ts) until the VMI exists. Meanwhile an annotation holds the owner's edit. At all other times the edit is in
 * the spec, where its owner can see and revert it.
 */
import { diffJson, isSameJson, type Json, mergeJson, parseJsonObject, asObject } from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import { expandSpec, type SpecExpansion } from "../objects/spec-expansion.ts";
import type { VmSpec, InstanceSpec } from "../../../api/kube-types.ts";

/** On the VirtualMachine: the merge patch for its spec that restores the edit. */
export const DEFERRED_ANNOTATION = "twinrun.dev/deferred-edit";
/** On the template meanwhile, and so on a VMI that is known to lack the edit. */
export const DEFERRED_MARK = "twinrun.dev/without-edit";

/** The spec with its owner's edits. */
export const readEditedSpec = ({ spec = {}, metadata }: VirtualMachine): VmSpec =>
  mergeJson(spec, parseJsonObject(metadata.annotations?.[DEFERRED_ANNOTATION]));

/** The spec of a VirtualMachine, and the VMI spec that KubeVirt has to make of it. */
export type AdoptedSpec = { readonly spec: VmSpec; readonly instance: InstanceSpec };

/** The spec from which KubeVirt creates the machine that runs, and the value of {@link DEFERRED_ANNOTATION} for it. */
export function deferEdit(
  edited: Json,
  { spec: pinned, instance }: AdoptedSpec,
  expansion: SpecExpansion | undefined,
): { readonly spec: VmSpec; readonly deferred: string } {
  // If the edit names other presets, KubeVirt would add their settings.
  const isExact = isSameJson(asObject(expandSpec(pinned, expansion).template?.spec), instance);
  const template = { ...asObject(pinned.template), spec: instance };
  const exact = isExact ? pinned : mergeJson({ ...pinned, template }, { instancetype: null, preference: null });
  const spec = mergeJson(exact, { template: { metadata: { annotations: { [DEFERRED_MARK]: "true" } } } });
  return { spec, deferred: JSON.stringify(diffJson(spec, edited)) };
}
