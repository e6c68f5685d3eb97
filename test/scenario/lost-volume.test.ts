/** A volume that comes back empty under the same claim, which only its engine can notice. */
import { describe, expect, test } from "@jest/globals";
import { PresetScenario } from "./preset-scenario.ts";

async function emptyOwner(): Promise<PresetScenario> {
  const scenario = new PresetScenario(false);
  await scenario.play(
    "node node-a; node node-b; apply web nodes=node-a,node-b claim; wait 15; unclean-stops; shutdown node-a; wait 5",
  );
  await scenario.play("empty-volume node-a; annotate web twinrun.dev/start true; wait 20");
  return scenario;
}

test("the status names the replica to select, and the VM is protected again from there", async () => {
  const scenario = await emptyOwner();
  expect(scenario.readCondition("Stalled")).toMatchObject({
    reason: "VolumeLost",
    message: expect.stringMatching(/node-a is Empty.*--force-owner node-b/),
  });
  await scenario.play("force web node-b certain; wait 60");
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
});

test("ending the protection waits, because it would delete the only copy", async () => {
  const scenario = await emptyOwner();
  await scenario.play("delete web; wait 15");
  expect(scenario.readCondition("Ready")?.["message"]).toContain("would destroy the only copy");
  expect(scenario.readCondition("Stalled")).toMatchObject({ status: "True", reason: "VolumeLost" });
});

describe.each([
  ["a template's own claim", "apply web nodes=node-a,node-b claim"],
  ["a VirtualMachine", "vm web stopped lan; apply web ref=web nodes=node-a,node-b"],
])("ending the protection of a stopped VM with %s", (_, apply) => {
  async function stop(): Promise<PresetScenario> {
    const scenario = new PresetScenario(false);
    await scenario.play(`node node-a; node node-b; ${apply}; wait 20`);
    scenario.edit("ProtectedVM", { runState: "Stopped" });
    await scenario.play("wait 20");
    return scenario;
  }
  const countClaims = ({ cluster }: PresetScenario): number => cluster.listKind("PersistentVolumeClaim").length;
  const countBoots = ({ cluster }: PresetScenario): number =>
    cluster.lines.filter((line) => line.includes("runs the guest")).length;

  test("deletes the other replica without booting the VM", async () => {
    const scenario = await stop();
    await scenario.play("delete web; wait 40");
    expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
    expect(scenario.cluster.listKind("VirtualMachineInstance")).toEqual([]);
    expect([countClaims(scenario), countBoots(scenario)]).toEqual([1, 1]);
    expect(scenario.cluster.lines.filter((line) => /node-a +does not rest/.test(line))).toHaveLength(1);
  });

  test("keeps the other replica if the retained disk was emptied meanwhile", async () => {
    const scenario = await stop();
    await scenario.play("empty-volume node-a; delete web; wait 60");
    expect(scenario.readCondition("Ready")?.["message"]).toContain("would destroy the only copy");
    expect([countClaims(scenario), countBoots(scenario)]).toEqual([2, 1]);
  });

  test("does not rely on the result of an earlier check", async () => {
    const scenario = await stop();
    await scenario.play('annotate web twinrun.dev/check-volumes {"node":"node-a","at":"2026-11-27"}; wait 20');
    expect(scenario.cluster.lines.join()).toContain("its disks are being checked");
    await scenario.play("empty-volume node-a; delete web; wait 60");
    expect([countClaims(scenario), countBoots(scenario)]).toEqual([2, 1]);
  });

  test("keeps the other replica if the owner's server was reverted to an earlier stop", async () => {
    const scenario = await stop();
    const { generation } = scenario.agents.replicaOf(scenario.cluster.listPairs()[0]?.spec.guest ?? "", "node-a");
    Object.assign(generation ?? {}, { syncedVersion: 1 });
    await scenario.play("wait 2; delete web; wait 60");
    expect([countClaims(scenario), countBoots(scenario)]).toEqual([2, 1]);
  });

  test("needs no start if it was stopped under a release whose reports have no content", async () => {
    const scenario = new PresetScenario(false);
    await scenario.play(`engines earlier; node node-a; node node-b; ${apply}; wait 20`);
    scenario.edit("ProtectedVM", { runState: "Stopped" });
    await scenario.play("wait 20; engines current; delete web; wait 60");
    expect([scenario.readCondition("Ready"), countClaims(scenario), countBoots(scenario)]).toEqual([undefined, 1, 1]);
  });

  test("can skip a check whose pod does not start", async () => {
    const scenario = await stop();
    await scenario.play("fail-starts no image; delete web; wait 20");
    expect(scenario.readCondition("Ready")?.["message"]).toContain("checking that the disks on node-a");
    await scenario.play("annotate web twinrun.dev/discard-disks true; wait 60");
    expect(scenario.cluster.listKind("ProtectedVM")).toEqual([]);
    expect(countBoots(scenario)).toBe(1);
  });

  test("lets a start during the check boot the VM", async () => {
    const scenario = await stop();
    await scenario.play("delete web; wait 2");
    scenario.edit("ProtectedVM", { runState: "Running" });
    await scenario.play("wait 60");
    expect(countBoots(scenario)).toBe(2);
  });
});

describe("ending the protection of a VM that has booted without its standby", () => {
  async function bootAlone(engines: string): Promise<PresetScenario> {
    const scenario = new PresetScenario(false);
    await scenario.play(`engines ${engines}; node node-a; node node-b; apply web nodes=node-a,node-b claim; wait 20`);
    scenario.edit("ProtectedVM", { runState: "Stopped" });
    await scenario.play("wait 20");
    [scenario.cluster.startFailure, scenario.cluster.startFailureNode] = ["no image", "node-b"];
    scenario.edit("ProtectedVM", { runState: "Running" });
    await scenario.play("wait 60; delete web; wait 40");
    return scenario;
  }
  const listKinds = ({ cluster }: PresetScenario): readonly number[] =>
    ["ProtectedVM", "PersistentVolumeClaim"].map((kind) => cluster.listKind(kind).length);

  test("deletes a standby that reports older content", async () => {
    expect(listKinds(await bootAlone("current"))).toEqual([0, 1]);
  });

  test("keeps a standby that reports no content until it is in sync", async () => {
    const scenario = await bootAlone("earlier");
    expect(listKinds(scenario)).toEqual([1, 2]);
    scenario.cluster.startFailure = undefined;
    await scenario.play("wait 90");
    expect(listKinds(scenario)).toEqual([0, 1]);
  });
});
