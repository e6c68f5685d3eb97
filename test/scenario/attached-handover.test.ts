/** `unprotect` of an adopted VM that has left its own volumes, and has claims that a resize has attached. */
import { expect, test } from "@jest/globals";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import { readHardware } from "../../src/cluster/core/objects/vm-hardware.ts";
import { present } from "../../src/lib/assert.ts";
import { readPath } from "../../src/lib/json-merge.ts";
import { World } from "./random/world.ts";

/** The VM then runs on node-b. */
const MOVE = 'spec db {"placement":{"nodeSelector":null,"nodes":["node-b","node-c"]}}; wait 25';
const REQUEST = 'twinrun resize db {"attachDisks":{"data":"mine"},"cds":{"tools":"iso"}}; wait 5';
const ATTACH = `${REQUEST}; twinrun restart db; wait 35`;
const STOP = "twinrun stop db; wait 15";

/** The user has the claims `mine` and `iso` on `node`. */
async function start(node: string, operatorDies = false): Promise<World> {
  const world = await World.create({ source: "adopted", nodesCount: 3, operatorDies });
  const { cluster } = world.scenario;
  for (const name of ["mine", "iso"]) {
    const [metadata, spec] = [{ namespace: "shop", name }, { resources: { requests: { storage: "10Gi" } } }];
    const claim = cluster.put({ apiVersion: "v1", kind: "PersistentVolumeClaim", metadata, spec });
    cluster.bindTo(claim, node);
    cluster.volumes.restored.add(claim.metadata.uid ?? "");
  }
  return world;
}

/** Ends the protection without a boot, and then boots the VirtualMachine. Returns its claims by disk. */
async function unprotect(world: World): Promise<Record<string, string | undefined>> {
  const { oracle, scenario } = world;
  const { bootsCount } = oracle;
  await world.play("delete db");
  await world.waitUntil(() => world.vm === undefined, 90);
  expect([world.findCondition("Ready"), oracle.bootsCount]).toEqual([undefined, bootsCount]);
  await scenario.run(`virtctl ${oracle.running === undefined ? "start" : "restart"} db`);
  await world.play("wait 10");
  expect([oracle.bootsCount, oracle.violations]).toEqual([bootsCount + 1, []]);

  const { spec = {} } = present(scenario.cluster.listKind("VirtualMachine")[0], "the VirtualMachine");
  const claims = Object.fromEntries(readHardware(spec).disks.map(({ name, claim }) => [name, claim]));
  const existing = scenario.cluster.listKind("PersistentVolumeClaim").map(({ metadata }) => metadata.name);
  expect(existing.toSorted()).toEqual([...new Set(["db-disk", "mine", "iso", ...Object.values(claims)])].toSorted());
  return claims;
}

const readOrigin = ({ scenario, oracle }: World): unknown =>
  scenario.cluster.volumes.listOf(oracle.running).find(({ disk }) => disk === "data")?.content.write?.label;

const TO_NODE_B = "annotate db twinrun.dev/switchover-to node-b; wait 10";
const COPIES = { data: expect.stringMatching(/^data-/), tools: expect.stringMatching(/^tools-/) };
const ORIGINALS = { data: "mine", tools: "iso" };

test.each([
  ["before the move", "runs", "node-a", `${ATTACH}; ${MOVE}`, COPIES],
  ["before the move", "is stopped", "node-a", `${ATTACH}; ${MOVE}; ${STOP}`, COPIES],
  ["on the primary's node", "runs", "node-b", `${MOVE}; ${ATTACH}`, COPIES],
  ["on the primary's node", "is stopped", "node-b", `${MOVE}; ${ATTACH}; ${STOP}`, ORIGINALS],
  ["on the standby's node", "runs", "node-c", `${MOVE}; ${ATTACH}; ${TO_NODE_B}`, ORIGINALS],
  ["on the standby's node", "is stopped", "node-c", `${MOVE}; ${ATTACH}; ${TO_NODE_B}; ${STOP}`, COPIES],
  ["after the last boot", "is stopped", "node-b", `${MOVE}; ${STOP}; ${REQUEST}; wait 10`, ORIGINALS],
])("claims attached %s stay, and a VM that %s retains their data", async (...[, state, node, steps, claims]) => {
  const world = await start(node, state === "runs");
  await world.play(steps);
  expect(await unprotect(world)).toMatchObject(claims);
  expect(readOrigin(world)).toBe("restored");
});

test("a stopped VM has to be started if only its other replica has an attached claim", async () => {
  const world = await start("node-c");
  await world.play(`${MOVE}; ${STOP}; ${REQUEST}; wait 10; delete db; wait 10`);
  expect(world.findCondition("Ready")?.message).toContain("run kubectl twinrun start");
  await world.play("twinrun start db");
  await world.waitUntil(() => world.oracle.running !== undefined, 30);
  expect(await unprotect(world)).toMatchObject(COPIES);
  expect(readOrigin(world)).toBe("restored");
});

test.each([
  ["a copy, which may be incomplete", "node-a", `${ATTACH}; ${MOVE}`, false],
  ["the user's claim", "node-c", `${MOVE}; ${ATTACH}; ${TO_NODE_B}`, true],
])("the resync of the VirtualMachine's CD treats it as %s", async (_, node, steps, isOriginal) => {
  const world = await start(node);
  await world.play(`${steps}; delete db`);
  await world.waitUntil(() => world.pair?.spec.sides.some(({ vmi }) => vmi.name === "db") === true, 30);
  await world.play("wait 2");
  const pair = present(world.pair, "the pair");
  const object = { namespace: "twinrun", name: pair.metadata.name, generation: 1 };
  const planned = planPair(
    pair,
    { object, annotations: pair.metadata.annotations ?? {}, recoveryDirectory: "" },
    "node-c",
  );
  const disk = present(
    planned?.assignment.disks.find(({ id }) => id === "tools"),
    "the CD",
  );
  expect(readPath(disk, "isOriginal") === true).toBe(isOriginal);
});

test.each(["node-b", "node-c"])("claims on %s that still wait for a restart are left alone", async (node) => {
  const world = await start(node);
  await world.play(`${MOVE}; ${REQUEST}`);
  expect(Object.keys(await unprotect(world))).toEqual(["system"]);
});

test.each([1, 5])("a request %i s into the handover attaches nothing", async (seconds) => {
  const world = await start("node-b");
  await world.play(`${MOVE}; delete db; wait ${seconds}`);
  const hardware = { disks: [{ name: "data", claimName: "mine" }], restartAt: world.scenario.cluster.iso() };
  await world.play(`spec db ${JSON.stringify({ hardware })}`);
  expect(Object.keys(await unprotect(world))).toEqual(["system"]);
});
