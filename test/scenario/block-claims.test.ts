/** Engines learn which claim each Block device belongs to. */
import { expect, test } from "@jest/globals";
import { planAssignmentChange } from "../../src/agent/core/assignment-change.ts";
import { planPair } from "../../src/agent/core/pair-assignment.ts";
import { present } from "../../src/lib/assert.ts";
import type { GuestAssignment } from "../../src/replication/core/assignment.ts";
import { nameOf } from "./cluster.ts";
import { World } from "./random/world.ts";

test("the UID of a Block claim reaches the engine of its node without a restart", async () => {
  const world = await World.create({ source: "template" });
  const { cluster, agents } = world.scenario;
  const assign = (node: string): GuestAssignment => {
    const pair = present(world.pair, "a pair");
    const [object, annotations] = [{ ...nameOf(pair), generation: 1 }, pair.metadata.annotations ?? {}];
    return present(planPair(pair, { object, annotations, recoveryDirectory: "" }, node), "a replica").assignment;
  };
  const before = assign("node-b");
  for (const claim of cluster.listKind("PersistentVolumeClaim")) {
    cluster.patch("PersistentVolumeClaim", nameOf(claim), { spec: { volumeMode: "Block" } });
  }
  await world.play("wait 2");
  for (const node of world.nodes) {
    expect(assign(node).claims).toEqual({
      system: present(agents.replicaOf(before.guest, node).volumes[0], "a disk").uid,
    });
  }
  expect(planAssignmentChange([before], [assign("node-b")])).toMatchObject([{ tag: "reconfigureGuest" }]);
});
