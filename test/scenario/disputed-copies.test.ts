/** While the replicas' disks differ without an explanation, either may be the only good copy, so neither is deleted. */
import { expect, test } from "@jest/globals";
import { present } from "../../src/lib/assert.ts";
import { World } from "./random/world.ts";

function setDispute({ scenario, pair }: World, isDisputed: boolean): void {
  const { guest, sides } = present(pair, "a pair").spec;
  sides.forEach(({ node }) => (scenario.agents.replicaOf(guest, node).isDisputed = isDisputed));
}

async function startDispute(): Promise<World> {
  const world = await World.create({ nodesCount: 3, source: "adopted" });
  setDispute(world, true);
  await world.play("wait 3");
  return world;
}

const countClaims = ({ scenario }: World): number => scenario.cluster.listKind("PersistentVolumeClaim").length;

test.each(["wait 1", "twinrun stop db; wait 20"])("the protection ends only after the dispute (%s)", async (step) => {
  const world = await startDispute();
  await world.play(`${step}; delete db; wait 40`);
  expect([countClaims(world), world.findCondition("Ready")?.message]).toEqual([
    2,
    expect.stringContaining("kubectl twinrun resync db"),
  ]);
  // Only engines end a dispute, so the VM has to run.
  setDispute(world, false);
  await world.play("twinrun start db; wait 40");
  expect([countClaims(world), world.vm]).toEqual([1, undefined]);
});

test("a standby that is replaced stays retired, also after its node has returned", async () => {
  const world = await startDispute();
  const node = present(world.vm?.status?.standby?.node, "a standby");
  await world.play(`power ${node} off; wait 100`);
  setDispute(world, false);
  await world.play(`power ${node} on; wait 60`);
  expect(world.isReady).toBe(true);
  expect(world.vm?.status?.retiredVolumes).toMatchObject([{ node, reason: "Diverged" }]);
});

test("so does one whose volumes are newer than the primary's VMI", async () => {
  const world = await World.create({ nodesCount: 3, source: "adopted" });
  await world.play("move S; wait 60");
  const node = present(world.vm?.status?.standby?.node, "a standby");
  setDispute(world, true);
  await world.play("wait 3; move S; wait 60");
  expect(world.vm?.status?.standby?.node).not.toBe(node);
  expect(world.vm?.status?.retiredVolumes).toMatchObject([{ node, reason: "Diverged" }]);
});
