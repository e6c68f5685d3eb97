/** The content in a ProtectedVM's status, on which the prompts and refusals of the plugin rely. */
import { expect, test } from "@jest/globals";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { explainContents } from "../../src/ui/core/content-text.ts";
import { listPlacementFields } from "../../src/ui/core/described-fields.ts";
import { PresetScenario } from "./preset-scenario.ts";

test("a replica whose claim was recreated is Unknown, although its agent still reports the former claim", async () => {
  const scenario = new PresetScenario(false);
  await scenario.play(
    "node node-a; node node-b; apply web nodes=node-a,node-b claim; wait 15; unclean-stops; shutdown node-a; wait 5",
  );
  await scenario.play("delete-volume shop/web-disk; claim web; annotate web twinrun.dev/start true; wait 10");
  expect(scenario.readCondition("Stalled")?.["reason"]).toBe("VolumeLost");
  const vm = present(scenario.cluster.get("ProtectedVM", { namespace: "shop", name: "web" }), "the VM");
  expect(explainContents(vm as ProtectedVmView)).toEqual([
    expect.stringContaining("node-a: Unknown"),
    expect.stringContaining("node-b: Consistent as of"),
  ]);
});

test("a VM with durable commits shows the setting, and the standby that has all commits", async () => {
  const scenario = new PresetScenario(false);
  await scenario.play("node node-a; node node-b; apply web nodes=node-a,node-b");
  await scenario.play('spec web {"checkpoint":{"durableCommits":true}}; wait 15');
  const vm = present(scenario.cluster.get("ProtectedVM", { namespace: "shop", name: "web" }), "the VM");
  expect(listPlacementFields(vm as ProtectedVmView)).toContainEqual(["Durable commits", "true"]);
  expect(explainContents(vm as ProtectedVmView)).toEqual([
    expect.stringContaining("node-a: Consistent."),
    expect.stringContaining("node-b: Consistent (has all commits)."),
  ]);
});

test("the last report of a standby that is down does not show that it has all commits", async () => {
  const scenario = new PresetScenario(false);
  await scenario.play("node node-a; node node-b; apply web nodes=node-a,node-b");
  await scenario.play('spec web {"checkpoint":{"durableCommits":true}}; wait 15');
  for (const step of ["power node-b off; wait 5", "power node-a off; wait 60"]) {
    await scenario.play(step);
    const vm = present(scenario.cluster.get("ProtectedVM", { namespace: "shop", name: "web" }), "the VM");
    expect(explainContents(vm as ProtectedVmView)[1]).toMatch(/node-b: Consistent as of \S+$/);
  }
});
