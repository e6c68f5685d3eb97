/** A volume that comes back empty under the same claim, which only its engine can notice. */
import { expect, test } from "@jest/globals";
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
