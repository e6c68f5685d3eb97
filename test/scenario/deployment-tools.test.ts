/** The conditions by which Helm, Argo CD and Flux wait for a VM, and the manifests that they apply again. */
import { expect, test } from "@jest/globals";
import { maskVm } from "../../src/cluster/core/objects/operator-outage.ts";
import { readHardware } from "../../src/cluster/core/objects/vm-hardware.ts";
import { findVmCondition, type ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

test("a stopped VM's Ready is omitted only for a Helm release, and Twinrun's readers still find it", async () => {
  const scenario = new PresetScenario();
  await scenario.play("node node-a zone=red; node node-b zone=red; apply web select=zone=red; wait 15");
  scenario.edit("ProtectedVM", { runState: "Stopped" });
  await scenario.play("wait 15");
  const stopped = { status: "False", reason: "NotRunning", message: scenario.readCondition("Ready")?.["message"] };
  expect(scenario.readCondition("Ready")).toMatchObject(stopped);

  await scenario.play("annotate web meta.helm.sh/release-name shop; wait 2");
  expect(scenario.readCondition("Ready")).toBeUndefined();
  const vm = present(scenario.cluster.readStored("shop/web"), "the VM") as ProtectedVmView;
  expect(findVmCondition(vm, "Ready")).toMatchObject(stopped);
  expect(findVmCondition(maskVm(vm, { message: "no operator" }), "Ready")).toMatchObject({ status: "Unknown" });
});

test("a new VM waits a minute for its network before it stalls", async () => {
  const scenario = new PresetScenario();
  scenario.cluster.findAttachment = () => undefined;
  await scenario.play(`node node-a zone=red; node node-b zone=red; vm web stopped lan; ${protectVm}; wait 50`);
  const missing = { status: "True", message: expect.stringContaining("no NetworkAttachmentDefinition shop/lan") };
  expect(scenario.readCondition("Stalled")).toMatchObject({ status: "False" });
  expect(scenario.readCondition("Reconciling")).toMatchObject(missing);
  await scenario.play("wait 20");
  expect(scenario.readCondition("Stalled")).toMatchObject(missing);
});

test("a manifest without the added and the detached disk does not give one the claim of the other", async () => {
  const scenario = new PresetScenario();
  await scenario.play(`node node-a zone=red; node node-b zone=red; vm web stopped lan; ${protectVm}; wait 20`);
  // The claim of system has the name that the new disk would get.
  const disks = [
    { name: "disk", size: "9Gi" },
    { name: "system", state: "Absent" },
  ];
  scenario.edit("ProtectedVM", { hardware: { disks, restartAt: scenario.cluster.iso() } });
  await scenario.play("wait 40");
  const resized = readHardware(scenario.readVmSpec()).disks;
  expect(resized).toMatchObject([{ name: "disk", claim: expect.stringContaining("web-disk-") }]);
  scenario.edit("VirtualMachine", { template: { spec: { domain: { devices: { disks: [] } }, volumes: [] } } });
  await scenario.play("wait 5");
  expect(readHardware(scenario.readVmSpec()).disks).toEqual(resized);
});

test.each([
  ["passed without a pending change", 0],
  ["is more than an hour ago", 3_601_000],
])("an edit does not restart the VM at a restartAt that %s", async (_, ageMs) => {
  const scenario = new PresetScenario();
  await scenario.play("node node-a zone=red; node node-b zone=red; apply web select=zone=red; wait 15");
  scenario.edit("ProtectedVM", { hardware: { restartAt: new Date(scenario.cluster.nowMs - ageMs).toISOString() } });
  await scenario.play("wait 2");
  const template = { spec: { domain: { memory: { guest: "2Gi" } } } };
  scenario.edit("ProtectedVM", { virtualMachineTemplate: { spec: { template } } });
  await scenario.play("wait 10");
  expect(scenario.cluster.readStored("shop/web")).toMatchObject({ status: { hardware: { phase: "RestartRequired" } } });
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
});
