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
