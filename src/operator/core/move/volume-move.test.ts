import { expect, test } from "@jest/globals";
import { World } from "../../../../test/scenario/random/world.ts";
import { present } from "../../../lib/assert.ts";

test("the pair names a standby's successor only after the quorum has dropped the standby", async () => {
  const world = await World.create({ source: "template" });
  const { agents, cluster } = world.scenario;
  const { guest, sides } = present(world.pair, "the pair").spec;
  const findStandby = () => cluster.get("VirtualMachineInstance", present(sides[1], "the standby").vmi);
  await world.play('spec db {"storage":{"second":{"storageClassName":"nvme"}}}');
  await world.waitUntil(() => findStandby()?.metadata.deletionTimestamp !== undefined, 30);
  await world.play("blind node-a preferred; wait 10");
  expect([findStandby(), agents.recordOf(guest)?.isInSync]).toEqual([undefined, true]);
  expect(world.pair?.spec.sides).toEqual(sides);

  await world.play("sees node-a preferred; wait 20");
  expect(world.pair?.spec.sides).not.toEqual(sides);
  expect([world.isReady, world.oracle.violations]).toEqual([true, []]);
});

test("a move that has ended the standby does not complete while that replica may have the newer data", async () => {
  const world = await World.create({ source: "template" });
  const { cluster } = world.scenario;
  const { sides } = present(world.pair, "the pair").spec;
  const { node, vmi } = present(sides[1], "the standby");
  await world.play('spec db {"storage":{"second":{"storageClassName":"nvme"}}}');
  await world.waitUntil(() => cluster.get("VirtualMachineInstance", vmi)?.metadata.deletionTimestamp !== undefined, 30);
  await world.play(`blind node-a preferred; wait 10; mute ${node}`);
  const { kind, metadata, status } = present(world.pair, "the pair");
  const reports = status?.sides?.map((side) => (side.node === node ? { ...side, conflict: "it is ahead" } : side));
  cluster.setStatus(kind, metadata, { sides: reports });

  await world.play("sees node-a preferred; wait 20");
  expect(world.findCondition("Stalled")?.reason).toBe("GenerationConflict");
  expect(world.pair?.spec.sides).toEqual(sides);
});
