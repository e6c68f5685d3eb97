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

const listVmiUids = ({ cluster }: PresetScenario): readonly unknown[] =>
  cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.uid);

function expectReleased(scenario: PresetScenario, runStrategy: string, phases: readonly string[] = []): void {
  const { cluster } = scenario;
  expect(cluster.listKind("ProtectedVM")).toEqual([]);
  expect(cluster.listKind("VirtualMachineInstance").map((vmi) => readText(vmi, "status", "phase"))).toEqual(phases);
  expect(scenario.readVmSpec()).toMatchObject({ runStrategy });
  expect(scenario.readVmSpec()).not.toHaveProperty("running");
  expect(JSON.stringify(cluster.listKind("VirtualMachine"))).not.toContain("twinrun.dev");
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
  const before = listVmiUids(scenario);
  await scenario.play("delete web; wait 15");
  expectReleased(scenario, "Always", ["Running"]);
  expect(listVmiUids(scenario)).toEqual(before);
  expect(scenario.lines.join("\n")).not.toContain("released as Halted");
});

test("a VM is not released before its replica has reported the stop", async () => {
  const scenario = await start(
    ALWAYS,
    `${APPLY}; wait 25; mute node-a; twinrun stop web force; wait 5; delete web; wait 10`,
  );
  expect(scenario.readCondition("Ready")?.["message"]).toMatch(/^waiting for the VM to stop(?! or)/);
  await scenario.play("unmute node-a; wait 25");
  expectReleased(scenario, "Halted");
});

/** Deletes the ProtectedVM, and returns as soon as the undo patch ends in Halted. */
async function startUntilHalt(spec: Json, commands: string): Promise<PresetScenario> {
  const scenario = await start(spec, `${commands}; delete web`);
  const isHaltStored = (): boolean => JSON.stringify(scenario.cluster.listKind("VirtualMachine")).includes("Halted");
  for (let seconds = 0; seconds < 60 && !isHaltStored(); seconds += 1) {
    await scenario.play("wait 1");
  }
  expect(isHaltStored()).toBe(true);
  return scenario;
}

test.each([ALWAYS, { runStrategy: "RerunOnFailure" }])(
  "a VM that is started just before its release gets %j back",
  async (spec) => {
    const scenario = await startUntilHalt(spec, `${STOP}; lag VirtualMachine 3`);
    await scenario.play("twinrun start web; wait 30");
    expectReleased(scenario, spec.runStrategy, ["Running"]);
  },
);

test("such a VM gets the deprecated field running back, which excludes a strategy", async () => {
  const scenario = await startUntilHalt({ runStrategy: null, running: true }, `${STOP}; lag VirtualMachine 3`);
  await scenario.play("twinrun start web; wait 30");
  expect(scenario.listProtectedVms()).toEqual([]);
  expect(scenario.readVmSpec()).toMatchObject({ running: true });
  expect(scenario.readVmSpec()).not.toHaveProperty("runStrategy");
});

test("such a VM keeps running as Manual if an earlier operator has not stored its strategy", async () => {
  const scenario = await startUntilHalt(ALWAYS, `${STOP}; lag VirtualMachine 3`);
  await scenario.play('edit vm shop/web {"metadata":{"annotations":{"twinrun.dev/original-strategy":null}}}');
  await scenario.play("twinrun start web; wait 30");
  expectReleased(scenario, "Manual", ["Running"]);
});

test("a VM that has never run boots if it is started just before its release", async () => {
  const scenario = await startUntilHalt(ALWAYS, APPLY_STOPPED);
  await scenario.play("twinrun start web; wait 15");
  expectReleased(scenario, "Always", ["Running"]);
});

test("a VMI that starts without Twinrun just before the release keeps running", async () => {
  const scenario = await startUntilHalt(ALWAYS, APPLY_STOPPED);
  await scenario.play("start-late web node-a");
  const before = listVmiUids(scenario);
  await scenario.play("wait 15");
  expectReleased(scenario, "Always", ["Running"]);
  expect(listVmiUids(scenario)).toEqual(before);
});

test("a running VM is not stopped by its Halted manifest, if that is applied again during the release", async () => {
  const scenario = await start({}, `${APPLY}; wait 25; delete web; wait 1`);
  scenario.edit("VirtualMachine", { runStrategy: "Halted" });
  await scenario.play("wait 15");
  expectReleased(scenario, "Manual", ["Running"]);
});
