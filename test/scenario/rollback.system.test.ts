/** The real operator of 0.3.0 meets the objects that this release has left, as after a rollback. This one meets those of 0.4.0. */
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { ProtectedVmReconciler } from "../../src/operator/protected-vm-reconciler.ts";
import { extractCommit } from "../e2e/releases.ts";
import { World } from "./random/world.ts";

const RELEASE_0_3_0 = "c0a902cc";
const RELEASE_0_4_0 = "13b69404";
const TO_OTHER_NODES = 'spec db {"placement":{"nodeSelector":null,"nodes":["node-b","node-c"]}}; wait 40';
const TO_OTHER_CLASS = 'spec db {"storage":{"first":{"storageClassName":"nvme"}}}; wait 40';

const trees: string[] = [];
let earlier: typeof ProtectedVmReconciler;

async function loadOperator(commit: string): Promise<typeof ProtectedVmReconciler> {
  const tree = mkdtempSync(join(tmpdir(), "twinrun-test-"));
  trees.push(tree);
  extractCommit(commit, tree, "src", "package.json");
  symlinkSync(join(import.meta.dirname, "../../node_modules"), join(tree, "node_modules"));
  const path = join(tree, "src/operator/protected-vm-reconciler.ts");
  return ((await import(path)) as { ProtectedVmReconciler: typeof earlier }).ProtectedVmReconciler;
}

beforeAll(async () => {
  earlier = await loadOperator(RELEASE_0_3_0);
});

afterAll(() => {
  trees.forEach((tree) => rmSync(tree, { recursive: true, force: true }));
});

async function install(world: World, reconcilerClass: typeof earlier): Promise<void> {
  world.scenario.reconcilerClass = reconcilerClass;
  await world.play("operator on; wait 20");
}

test.each([
  ["a move to other nodes", TO_OTHER_NODES, "delete db"],
  ["a change of the class", TO_OTHER_CLASS, "delete db"],
  ["a move, and a stop under 0.3.0", TO_OTHER_NODES, "twinrun stop db; wait 15; delete db"],
  ["a move, and a failover under 0.3.0", TO_OTHER_CLASS, "power P off; wait 90; power node-a on; heal; delete db"],
])("after %s, the end of an adopted VM's protection waits for the next upgrade", async (_, move, end) => {
  const world = await World.create({ source: "adopted", nodesCount: 3 });
  await world.play(move);
  const { bootsCount } = world.oracle;
  await install(world, earlier);
  expect(world.isReady).toBe(true);

  await world.play(`${end}; wait 40`);
  expect(world.oracle.violations).toEqual([]);
  expect(world.findCondition("Ready")?.message).toContain("upgrade to 0.4.0 or later to end the protection");

  await install(world, ProtectedVmReconciler);
  await world.waitUntil(() => world.vm === undefined, 90);
  expect([world.vm, world.oracle.bootsCount]).toEqual([undefined, bootsCount]);
  await world.scenario.run(`virtctl ${world.oracle.running === undefined ? "start" : "restart"} db`);
  await world.play("wait 10");
  expect([world.oracle.bootsCount, world.oracle.violations]).toEqual([bootsCount + 1, []]);
});

test("0.3.0 does not let the VirtualMachine of a moved VM boot from its stale claims", async () => {
  const world = await World.create({ source: "adopted", nodesCount: 3 });
  await world.play(TO_OTHER_NODES);
  await install(world, earlier);
  await world.play("virtctl start db; wait 20");
  const names = world.scenario.cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.name);
  expect([names.includes("db"), world.isReady, world.oracle.violations]).toEqual([false, true, []]);
});

test("0.3.0 releases an adopted VM of which only the standby has moved", async () => {
  const world = await World.create({ source: "adopted", nodesCount: 3 });
  await world.play("move S; wait 40");
  await install(world, earlier);
  await world.play("delete db; wait 30");
  expect([world.vm, world.oracle.running?.metadata.name, world.oracle.violations]).toEqual([undefined, "db", []]);
});

test("an attached claim that 0.4.0 has lost from its notes is found again, so the VM boots there alone", async () => {
  const world = await World.create({ source: "template", hasLocalVolumes: true });
  await install(world, await loadOperator(RELEASE_0_4_0));
  await world.play('spec db {"storage":{"first":{"storageClassName":"sata"}}}; wait 30');
  // The replica that gets the claim moves again, and then runs the VM.
  await world.play("annotate db twinrun.dev/switchover-to S; wait 20; attach now; wait 40");
  await world.play("annotate db twinrun.dev/switchover-to S; wait 20; power node-b off; wait 10");
  await install(world, ProtectedVmReconciler);
  const { bootsCount } = world.oracle;
  await world.play("kill node-a; wait 40");
  expect([world.oracle.bootsCount, world.oracle.violations]).toEqual([bootsCount + 1, []]);
  await world.play("power node-b on; wait 90");
  expect([world.isReady, world.oracle.violations]).toEqual([true, []]);
}, 600_000);
