/** A ProtectedVM and its VirtualMachine are deleted together, in an installation without deletion protection. */
import { expect, test } from "@jest/globals";
import { PresetScenario } from "./preset-scenario.ts";

const web = { namespace: "shop", name: "web" };
const ON_SECOND_REPLICA = "kill node-a; wait 20";

async function start(commands: string): Promise<PresetScenario> {
  const scenario = new PresetScenario();
  await scenario.play(
    `node node-a; node node-b; vm web stopped; apply web ref=web nodes=node-a,node-b; wait 20; ${commands}`,
  );
  return scenario;
}

/** KubeVirt's finalizer retains the VirtualMachine, and so its volumes, until its VMI is gone. */
function deleteVm({ cluster }: PresetScenario): void {
  cluster.patch("VirtualMachine", web, { metadata: { finalizers: ["kubevirt.io/virtualMachineControllerFinalize"] } });
  cluster.remove("VirtualMachine", web);
}

const readRequestedPrimary = ({ cluster }: PresetScenario): string | undefined =>
  cluster.listPairs()[0]?.spec.roles.primary;

function expectLastCopyOn(scenario: PresetScenario, node: string): void {
  expect(scenario.readCondition("Running")).toMatchObject({ message: `the VM runs on ${node}` });
  expect(scenario.readCondition("Stalled")).toMatchObject({ reason: "LastCopy" });
}

test("the VM stays on its second replica", async () => {
  const scenario = await start(ON_SECOND_REPLICA);
  scenario.cluster.remove("ProtectedVM", web);
  await scenario.play("wait 3");
  deleteVm(scenario);
  await scenario.play("wait 20");
  expectLastCopyOn(scenario, "node-b");
});

test("the VM moves back if its VirtualMachine stays", async () => {
  const scenario = await start(ON_SECOND_REPLICA);
  scenario.cluster.remove("ProtectedVM", web);
  await scenario.play("wait 25");
  expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
  expect(scenario.cluster.listKind("VirtualMachineInstance")).toMatchObject([{ status: { nodeName: "node-a" } }]);
});

test("a move back that has not begun is withdrawn", async () => {
  const scenario = await start(`${ON_SECOND_REPLICA}; refuse-handover node-b busy; delete web; wait 1`);
  expect(readRequestedPrimary(scenario)).toBe("node-a");
  deleteVm(scenario);
  await scenario.play("wait 1");
  expect(readRequestedPrimary(scenario)).toBe("node-b");
});

test("a primary without a standby outlasts its VirtualMachine's deletion until the disks are discarded", async () => {
  const scenario = await start("power node-b off; wait 10");
  deleteVm(scenario);
  await scenario.play("delete web; wait 20");
  expectLastCopyOn(scenario, "node-a");
  await scenario.play("power node-b on; annotate web twinrun.dev/discard-disks true; wait 20");
  expect(["ProtectedVM", "VirtualMachineInstance"].flatMap((kind) => scenario.cluster.listKind(kind))).toEqual([]);
});

test("the primary of a deleted VirtualMachine ends once its standby is in sync", async () => {
  const scenario = await start("power node-b off; wait 10");
  deleteVm(scenario);
  await scenario.play("wait 5; power node-b on; wait 20");
  expect(scenario.readCondition("Running")).toMatchObject({ message: "the VM runs on node-b" });
});
