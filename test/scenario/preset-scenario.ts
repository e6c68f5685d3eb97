/** A scenario with two large nodes and a VM `web` that has an instance type and a preference. */
import { type Json, readObjects } from "../../src/lib/json-merge.ts";
import { tscFrequencyLabel } from "../lab/kubernetes/kubevirt/topology-hints.ts";
import { OperatorScenario } from "./scenario.ts";

export const protectVm = "apply web ref=web select=zone=red";

const encodePresets = (instancetype: string, preference: string): Json => ({
  instancetype: { name: instancetype },
  preference: { name: preference },
  template: { spec: { domain: { cpu: null, memory: null, resources: null } } },
});

export class PresetScenario extends OperatorScenario {
  /** The VirtualMachine is not protected yet. `more` has other fields of its spec. */
  static async withVm(instancetype: string, preference: string, more: Json = {}): Promise<PresetScenario> {
    const scenario = await PresetScenario.#start("vm web stopped lan");
    scenario.edit("VirtualMachine", { ...encodePresets(instancetype, preference), runStrategy: "Manual", ...more });
    return scenario;
  }

  static async withTemplate(instancetype: string, preference: string): Promise<PresetScenario> {
    const scenario = await PresetScenario.#start("apply web select=zone=red");
    scenario.edit("ProtectedVM", { virtualMachineTemplate: { spec: encodePresets(instancetype, preference) } });
    return scenario;
  }

  static async #start(commands: string): Promise<PresetScenario> {
    const scenario = new PresetScenario();
    await scenario.addLargeNode("node-a");
    await scenario.addLargeNode("node-b");
    await scenario.play(commands);
    return scenario;
  }

  async addLargeNode(name: string): Promise<void> {
    await this.play(`node ${name} zone=red kubevirt.io/cpumanager=true ${tscFrequencyLabel}=2100000000`);
    const allocatable = { memory: "1Ti", "hugepages-2Mi": "1Ti", "hugepages-1Gi": "1Ti" };
    this.cluster.setStatus("Node", { name }, { allocatable });
  }

  /** Runs commands that are separated by semicolons. */
  play(commands: string): Promise<void> {
    return this.run(commands.replaceAll(";", "\n"));
  }

  edit(kind: "VirtualMachine" | "ProtectedVM", spec: Json): void {
    this.cluster.patch(kind, { namespace: "shop", name: "web" }, { spec });
  }

  readVmSpec(): Json {
    return this.cluster.listKind("VirtualMachine")[0]?.spec ?? {};
  }

  readCondition(type: string): Json | undefined {
    return readObjects(this.cluster.listKind("ProtectedVM")[0], "status", "conditions").find(
      (each) => each["type"] === type,
    );
  }
}
