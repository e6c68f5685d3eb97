/** Original spec of an adopted VirtualMachine, which is modified while the guest is protected (adoption.ts). */
import { isJson, type Json, mergeJson, parseJsonObject } from "../../../lib/json-merge.ts";
import type { VirtualMachine } from "../objects/cluster-objects.ts";
import type { VmSpec } from "../../../api/kube-types.ts";

/** On the VirtualMachine: the merge patch for its spec that undoes the adoption. */
export const ORIGINAL_ANNOTATION = "twinrun.dev/original";

/** Empty if the VirtualMachine is not adopted. */
export const readUndoPatch = ({ metadata }: VirtualMachine): Json =>
  parseJsonObject(metadata.annotations?.[ORIGINAL_ANNOTATION]);

export const readOriginalSpec = (virtualMachine: VirtualMachine): VmSpec =>
  mergeJson(virtualMachine.spec ?? {}, readUndoPatch(virtualMachine));

/**
 * The spec with the CPU model that its owner requested, in place of one that the adoption wrote. Where the adoption has replaced an
 * instance type by its settings, the model may be that of the instance type, and stays.
 */
export function restoreCpuModel(virtualMachine: VirtualMachine): VmSpec {
  const { spec = {} } = virtualMachine;
  const original = readOriginalSpec(virtualMachine);
  const readModel = (each: VmSpec): unknown => each.template?.spec?.domain?.cpu?.model;
  const model = readModel(original);
  const isInlined = isJson(original.instancetype) && !isJson(spec.instancetype);
  return model === readModel(spec) || (isInlined && model === undefined)
    ? spec
    : mergeJson(spec, { template: { spec: { domain: { cpu: { model: model ?? null } } } } });
}
