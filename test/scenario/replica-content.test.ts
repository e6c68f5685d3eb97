/** The content in a ProtectedVM's status, on which the prompts and refusals of the plugin rely. */
import { expect, test } from "@jest/globals";
import type { ProtectedVmView } from "../../src/cluster/core/objects/vm-views.ts";
import { present } from "../../src/lib/assert.ts";
import { explainContents, listContentFields } from "../../src/ui/core/content-text.ts";
import { listPlacementFields } from "../../src/ui/core/described-fields.ts";
import { buildForceOwnerConfirmation } from "../../src/ui/core/owner-confirmation.ts";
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

const DURABLE =
  'node node-a; node node-b; apply web nodes=node-a,node-b; spec web {"checkpoint":{"durableCommits":true}}';

/** Returns what `describe` and the prompt of `failover --force-owner` say of node-b. The console shows the same text. */
async function readClaims(commands: string): Promise<readonly (string | undefined)[]> {
  const scenario = new PresetScenario(false);
  await scenario.play(`${DURABLE}; wait 15; ${commands}`);
  const vm = present(
    scenario.cluster.get("ProtectedVM", { namespace: "shop", name: "web" }),
    "the VM",
  ) as ProtectedVmView;
  return [listContentFields(vm)[1]?.[1], buildForceOwnerConfirmation(vm, { node: "node-b" }).explains[1]];
}

test.each([
  ["its agent repeats it for a stopped VM", "power node-b off; wait 15; twinrun stop web; wait 60; power node-b on"],
  [
    "its agent repeats it, and the owner is lost",
    "power node-b off; wait 15; twinrun stop web; wait 60; power node-a off; power node-b on",
  ],
  ["its agent has not reported since, and the owner is lost", "mute node-b; kill node-b; wait 2; power node-a off"],
  ["its agent has not reported since, and the VM is stopped", "mute node-b; kill node-b; wait 2; twinrun stop web"],
])("a report from before the owner ran alone does not show all commits if %s", async (_, commands) => {
  const outdated = expect.stringMatching(/Consistent as of \S+$/);
  expect(await readClaims(`${commands}; wait 100`)).toEqual([outdated, outdated]);
});

test("a standby that the quorum confirms after a blackout has all commits", async () => {
  const claim = expect.stringContaining("(has all commits)");
  expect(await readClaims("power node-a off; power node-b off; wait 100; power node-b on; wait 8")).toEqual([
    claim,
    claim,
  ]);
});
