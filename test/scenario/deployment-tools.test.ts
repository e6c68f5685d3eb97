/** The conditions by which Helm, Argo CD and Flux wait for a VM. */
import { expect, test } from "@jest/globals";
import { maskVm } from "../../src/cluster/core/objects/operator-outage.ts";
import { findVmCondition, type ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { PresetScenario, protectVm } from "./preset-scenario.ts";

test("a stopped VM's Ready is omitted only for a Helm release with the new default, and Twinrun's readers still find it", async () => {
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

  scenario.cluster.omitsReadyWhenStopped = false;
  await scenario.play("operator on; wait 2");
  expect(scenario.readCondition("Ready")).toMatchObject(stopped);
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
