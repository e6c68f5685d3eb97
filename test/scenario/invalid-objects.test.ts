/** ProtectedVMs that the operator cannot parse or plan, such as those that a newer CRD has admitted. */
import { describe, expect, jest, test } from "@jest/globals";
import { type Json, readObject, readPath } from "../../src/lib/json-merge.ts";
import { RefusedBySimulation } from "./cluster.ts";
import { PresetScenario } from "./preset-scenario.ts";

const ADOPTED = "vm web stopped lan; apply web ref=web nodes=node-a,node-b";

async function protect(apply = ADOPTED): Promise<PresetScenario> {
  const scenario = new PresetScenario(false);
  await scenario.play(`node node-a; node node-b; ${apply}; wait 20`);
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
  scenario.onReconcileError = () => {};
  return scenario;
}

const readStatus = ({ cluster }: PresetScenario): Json => readObject(cluster.listKind("ProtectedVM")[0], "status");
const listLines = ({ cluster }: PresetScenario, part: string): string[] =>
  cluster.lines.filter((line) => line.includes(part));

function expectInvalid(scenario: PresetScenario, named: string): void {
  const message: unknown = expect.stringContaining(named);
  expect(scenario.readCondition("Stalled")).toMatchObject({ status: "True", reason: "Invalid", message });
  for (const type of ["Ready", "InSync", "Running"]) {
    expect(scenario.readCondition(type)).toMatchObject({ status: "Unknown" });
  }
}

test.each(["2026-11-27t12:00:21z", "2026-11-27T12:00:21,5Z"])("a VM restarts at %s", async (restartAt) => {
  const scenario = await protect();
  scenario.edit("ProtectedVM", { hardware: { cpus: 4, restartAt } });
  await scenario.play("wait 60");
  expect(readStatus(scenario)["hardware"]).toMatchObject({ phase: "Applied", cpus: 4 });
});

test("an invalid field stalls the VM with one event, until it is corrected", async () => {
  const scenario = await protect();
  const { guest, term } = readStatus(scenario);
  scenario.edit("ProtectedVM", { failover: { reprotect: "Later" } });
  await scenario.play("wait 5");
  expectInvalid(scenario, "spec.failover.reprotect: must be Automatic or Manual");
  expect(readStatus(scenario)).toMatchObject({ guest, term });
  expect(listLines(scenario, "Warning Stalled")).toHaveLength(1);
  scenario.edit("ProtectedVM", { failover: { reprotect: "Manual" } });
  await scenario.play("wait 5");
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
});

test("an error of the planner stalls the VM", async () => {
  const scenario = await protect();
  scenario.cluster.findAttachment = () => {
    throw new TypeError("a bug");
  };
  await scenario.play("wait 2");
  expectInvalid(scenario, "a bug");
});

test("a template that the CRD accepts and the planner cannot read stalls the VM, which can be deleted", async () => {
  const scenario = new PresetScenario(false);
  scenario.onReconcileError = () => {};
  await scenario.play("apply web nodes=node-a,node-b; wait 1");
  scenario.edit("ProtectedVM", {
    virtualMachineTemplate: { spec: { template: { spec: { volumes: [{ name: 5 }, {}] } } } },
  });
  await scenario.play("node node-a; node node-b; wait 6");
  expectInvalid(scenario, "a disk has a name");
  await scenario.play("delete web; wait 12");
  expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
});

test("a status that the API server refuses stalls the VM", async () => {
  const scenario = await protect();
  const write = scenario.cluster.writeStatus.bind(scenario.cluster);
  jest
    .spyOn(scenario.cluster, "writeStatus")
    .mockImplementation((vm, status) =>
      status.hardware?.phase === "Applied" ? write(vm, status) : Promise.reject(new RefusedBySimulation("too long")),
    );
  scenario.edit("ProtectedVM", { hardware: { cpus: 4 } });
  await scenario.play("wait 2");
  expectInvalid(scenario, "too long");
});

test("the operator repairs a report that a newer version has written", async () => {
  const scenario = await protect();
  const name = { namespace: "shop", name: "web" };
  scenario.cluster.setStatus("ProtectedVM", name, { ...readStatus(scenario), hardware: { phase: "New", cpus: 1 } });
  await scenario.play("wait 5");
  expect(readPath(readStatus(scenario), "hardware", "phase")).toBe("Applied");
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
});

describe("deletion", () => {
  test.each([
    { hardware: { restartAt: "soon" } },
    { mode: "Triple" },
    { runState: "Hibernated", runStrategy: "Sometimes" },
    { disasterRecovery: { policyRef: { name: "Not a name" } } },
    { placement: { nodes: ["node-a", "node-b", "node-c"] }, checkpoint: { verifyEvery: "often" } },
  ])("with %j moves the VM back to its own disks, and leaves it running", async (spec) => {
    const scenario = await protect();
    await scenario.play("power node-a off; wait 5; power node-a on; wait 40");
    expect(readStatus(scenario)["primary"]).toMatchObject({ node: "node-b" });
    scenario.edit("ProtectedVM", spec);
    await scenario.play("wait 2; delete web; wait 60");
    const { cluster } = scenario;
    expect([...cluster.listKind("ProtectedVM"), ...cluster.listKind("GuestPair")]).toEqual([]);
    expect(cluster.listKind("VirtualMachineInstance")).toMatchObject([{ status: { nodeName: "node-a" } }]);
    expect(cluster.listKind("PersistentVolumeClaim")).toMatchObject([{ metadata: { name: "web-disk" } }]);
    expect(listLines(scenario, "hands over to node-a")).toHaveLength(1);
  });

  test("still waits while the other replica has the only current disks", async () => {
    const scenario = await protect();
    await scenario.play("power node-a off; wait 5");
    scenario.edit("ProtectedVM", { mode: "Triple" });
    await scenario.play("delete web; wait 60");
    expect(scenario.readCondition("Ready")).toMatchObject({ reason: "Deleting" });
    expect(scenario.cluster.listKind("PersistentVolumeClaim")).toHaveLength(2);
  });

  test("with an invalid runState does not start a stopped VM", async () => {
    const scenario = await protect();
    await scenario.play('spec web {"runState":"Stopped"}; wait 20');
    const startsCount = listLines(scenario, "runs the guest").length;
    scenario.edit("ProtectedVM", { runState: "Hibernated" });
    await scenario.play("wait 2");
    expectInvalid(scenario, "spec.runState");
    await scenario.play("delete web; wait 30");
    expect([
      ...scenario.cluster.listKind("ProtectedVM"),
      ...scenario.cluster.listKind("VirtualMachineInstance"),
    ]).toEqual([]);
    expect(listLines(scenario, "runs the guest")).toHaveLength(startsCount);
  });
});
