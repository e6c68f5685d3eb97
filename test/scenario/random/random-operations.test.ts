/** The first seeds of the random operations, and the known cases. main.ts runs more seeds, and replays one. */
import { expect, test } from "@jest/globals";
import { generateCase, type TestCase } from "./cases.ts";
import { KNOWN_CASES } from "./known-cases.ts";
import { runCase } from "./run-case.ts";
import { World } from "./world.ts";

const SEEDS_COUNT = 16;

const listViolations = async (testCase: TestCase): Promise<readonly string[]> =>
  (await runCase(testCase)).oracle.violations.map(({ kind, message }) => `${kind}: ${message}`);

test.each(Array.from({ length: SEEDS_COUNT }, (_, index) => index + 1))("make operations SEED=%d", async (seed) => {
  expect(await listViolations(generateCase(seed))).toEqual([]);
});

test.each(Object.entries(KNOWN_CASES))("no data is lost, and the VM runs: %s", async (_, testCase) => {
  expect(await listViolations(testCase)).toEqual([]);
});

test.each([
  ["empty boot", "the owner's disk comes back empty"],
  ["empty boot", "the owner's firmware state comes back empty"],
  ["inconsistent boot", "an override selects a half-copied standby"],
] as const)("the oracle finds the %s of engines that know no contents: %s", async (kind, name) => {
  const { setup, steps } = KNOWN_CASES[name];
  const { oracle } = await runCase({ setup, steps: ["engines earlier; wait 2", ...steps] });
  expect(oracle.violations.map((violation) => violation.kind)).toContain(kind);
});

test("the oracle finds the deletion of a detached disk", async () => {
  const detach = 'twinrun resize db {"removeDisks":["logs"],"restartAt":"NOW"}; wait 20';
  const world = await runCase({ setup: { source: "template", hasAddedDisk: true }, steps: [detach] });
  const { cluster } = world.scenario;
  expect(world.oracle.violations).toEqual([]);
  for (const { kind, metadata } of cluster.listKind("PersistentVolumeClaim")) {
    if (metadata.name.startsWith("logs")) {
      cluster.erase(kind, metadata);
    }
  }
  await world.play("wait 1");
  expect(world.oracle.violations).toMatchObject([{ kind: "data deleted" }]);
});

test.each([
  ["frozen by a power-off", "power witness off", "node-b"],
  ["majority lost by a power-off", "twinrun stop db; wait 15; power witness off", "node-b"],
  ["power-off under the VM", "wait 0", "node-a"],
])("the oracle finds wrong advice: %s", async (kind, step, node) => {
  const world = await World.create({ source: "template", hasWitness: true });
  await world.play(step);
  world.oracle.watchPowerOff(node);
  await world.play(`power ${node} off; wait 5`);
  expect(world.oracle.violations[0]?.kind).toBe(kind);
});

test("both servers of a running VM are really replaced, and it keeps its memory", async () => {
  const setup = { source: "adopted", hasLocalVolumes: true, hasWitness: true, isOnline: true } as const;
  const { oracle, scenario } = await runCase({ setup, steps: ["replace P; replace-members; wait 40; replace S"] });
  expect(oracle.violations).toEqual([]);
  expect(scenario.lines.filter((line) => line.includes("deleted Node"))).toHaveLength(2);
});
