import { expect, test } from "@jest/globals";
import { World } from "../../../../test/scenario/random/world.ts";
import { present } from "../../../lib/assert.ts";
import { readObjects } from "../../../lib/json-merge.ts";
import { claimNameOf } from "../../../cluster/core/guest/guest-source.ts";

/** An adopted VM that has left its own claim on node-a. It runs on node-b, and its VirtualMachine would get the claim on node-c. */
async function createMoved(): Promise<World> {
  const world = await World.create({ source: "adopted", nodesCount: 3 });
  await world.play('spec db {"placement":{"nodeSelector":null,"nodes":["node-b","node-c"]}}; wait 25');
  expect([world.isReady, world.vm?.status?.standby?.node]).toEqual([true, "node-c"]);
  return world;
}

function listVmClaims({ scenario }: World): unknown {
  const [machine] = scenario.cluster.listKind("VirtualMachine");
  return readObjects(machine, "spec", "template", "spec", "volumes").map(claimNameOf);
}

test("the VirtualMachine gets the standby's claims only after the quorum has dropped the standby", async () => {
  const world = await createMoved();
  const { agents, cluster } = world.scenario;
  const { guest, sides } = present(world.pair, "the pair").spec;
  const { vmi } = present(
    sides.find(({ node }) => node === "node-c"),
    "the standby",
  );
  const findStandby = () => cluster.get("VirtualMachineInstance", vmi);
  await world.play("delete db");
  await world.waitUntil(() => findStandby()?.metadata.deletionTimestamp !== undefined, 30);
  await world.play("quorum off; wait 10");
  expect([findStandby(), agents.recordOf(guest)?.isInSync]).toEqual([undefined, true]);
  expect([listVmClaims(world), world.pair?.spec.sides]).toEqual([["db-disk"], sides]);

  await world.play("quorum on; wait 30");
  expect([world.vm, world.oracle.running?.metadata.name, world.oracle.violations]).toEqual([undefined, "db", []]);
});

test("the standby stays while only an old report says that the VM has all of its writes", async () => {
  const world = await createMoved();
  const listVmis = () => world.scenario.cluster.listKind("VirtualMachineInstance").map(({ metadata }) => metadata.uid);
  const before = listVmis();
  await world.play("mute node-b; skip 900; wait 2; delete db; wait 10");
  expect([listVmis(), listVmClaims(world)]).toEqual([before, ["db-disk"]]);

  await world.play("unmute node-b; wait 30");
  expect([world.vm, world.oracle.running?.metadata.name, world.oracle.violations]).toEqual([undefined, "db", []]);
});
