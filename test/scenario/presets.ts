/** KubeVirt's instance types and preferences in a simulated cluster. */
import type { SpecExpander } from "../../src/cluster/informers/spec-expander.ts";
import { type Json, readObject, readPath, readText } from "../../src/lib/json-merge.ts";
import { parseRefusal } from "../../src/platform/kube/kube-failure.ts";
import { commonInstancetypes, commonPreferences } from "../lab/kubernetes/kubevirt/common-presets.ts";
import { expandVmSpec, instantiateTemplate, PresetError, type Presets } from "../lab/kubernetes/kubevirt/presets.ts";

export class SimulatedPresets {
  /** By the name of the preset, or of a revision. */
  readonly specs = new Map([...commonInstancetypes, ...commonPreferences]);
  isAvailable = true;
  /** KubeVirt before 1.6 rejects any `domain.memory` beside an instance type. */
  isOld = false;

  readonly expand: SpecExpander = async (_, spec) => {
    const request = "PUT expand-vm-spec";
    if (!this.isAvailable) {
      throw parseRefusal({ request, status: 503, body: "" });
    }
    try {
      return expandVmSpec(spec, this.#find(spec));
    } catch (error) {
      throw error instanceof PresetError ? parseRefusal({ request, status: 400, body: error.message }) : error;
    }
  };

  /** Throws for a VirtualMachine that KubeVirt would not have admitted. */
  instantiate(spec: Json = {}): Json {
    return instantiateTemplate(readObject(spec, "template"), this.#find(spec));
  }

  #find(spec: Json): Presets {
    const [instancetype, preference] = ["instancetype", "preference"].map((field) => {
      const name = readText(spec, field, "revisionName") ?? readText(spec, field, "name");
      if (name !== undefined && !this.specs.has(name)) {
        throw new PresetError(`"${name}" not found`);
      }
      return this.specs.get(name ?? "");
    });
    if (
      this.isOld &&
      instancetype !== undefined &&
      readPath(spec, "template", "spec", "domain", "memory") !== undefined
    ) {
      throw new PresetError("VM field spec.template.spec.domain.memory conflicts with selected instance type");
    }
    return { instancetype, preference };
  }
}
