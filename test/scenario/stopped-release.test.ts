/** The end of a stopped VM's protection. Its VirtualMachine must not boot, and one that runs must not become Halted. */
import { expect, test } from "@jest/globals";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { PresetScenario } from "./preset-scenario.ts";

const APPLY = "apply web ref=web nodes=node-a,node-b";
const STOP = `${APPLY}; wait 25; twinrun stop web; wait 15`;
const APPLY_STOPPED = `${APPLY}; spec web {"runState":"Stopped"}; wait 15`;
const ALWAYS = { runStrategy: "Always" };

async function start(spec: Json, commands: string): Promise<PresetScenario> {
  const scenario = new PresetScenario();
  await scenario.play("node node-a; node node-b; vm web stopped");
  scenario.edit("VirtualMachine", spec);
  await scenario.play(commands);
  return scenario;
}

function expectReleased(scenario: PresetScenario, runStrategy: string, phases: readonly string[] = []): void {
  const { cluster } = scenario;
  expect(cluster.listKind("ProtectedVM")).toEqual([]);
  expect(cluster.listKind("VirtualMachineInstance").map((vmi) => readText(vmi, "status", "phase"))).toEqual(phases);
  expect(scenario.readVmSpec()).toMatchObject({ runStrategy });
  expect(scenario.readVmSpec()).not.toHaveProperty("running");
  expect(JSON.stringify(scenario.readVmSpec())).not.toContain("twinrun.dev");
}

test.each<[Json, string]>([
  [ALWAYS, "Halted"],
  [{ runStrategy: "RerunOnFailure" }, "Halted"],
  [{ runStrategy: "Once" }, "Halted"],
  [{ runStrategy: null, running: true }, "Halted"],
  [{ runStrategy: "Manual" }, "Manual"],
])("a stopped VM with %j stays off as %s", async (spec, runStrategy) => {
  expectReleased(await start(spec, `${STOP}; delete web; wait 25`), runStrategy);
});

test("no VMI of the disk check remains, although that fails before the agent reports the stop", async () => {
  expectReleased(await start({}, `${STOP}; lag GuestPair 3; delete web; wait 90`), "Manual");
});

test("a VM that has been stopped since its protection began stays off", async () => {
  expectReleased(await start(ALWAYS, `${APPLY_STOPPED}; delete web; wait 15`), "Halted");
});

test("a VM that has not had its first start yet retains its strategy", async () => {
  expectReleased(await start(ALWAYS, `${APPLY}; wait 5; delete web; wait 25`), "Always", ["Running"]);
});

test("a VMI that runs without Twinrun is neither halted nor deleted", async () => {
  const scenario = await start(ALWAYS, `${APPLY_STOPPED}; start-late web node-a`);
  const before = scenario.cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.uid);
  await scenario.play("delete web; wait 15");
  expectReleased(scenario, "Always", ["Running"]);
  expect(scenario.cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.uid)).toEqual(before);
});

test("a VM that is started just before its release is not halted", async () => {
  const scenario = await start(ALWAYS, `${STOP}; lag VirtualMachine 3; delete web`);
  const isHaltStored = (): boolean => JSON.stringify(scenario.cluster.listKind("VirtualMachine")).includes("Halted");
  for (let seconds = 0; seconds < 60 && !isHaltStored(); seconds += 1) {
    await scenario.play("wait 1");
  }
  expect(isHaltStored()).toBe(true);
  await scenario.play("twinrun start web; wait 60");
  expectReleased(scenario, "Manual", ["Running"]);
});
