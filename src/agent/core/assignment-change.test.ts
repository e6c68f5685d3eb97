import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildAssignment, buildRecoveryOrder } from "../../../test/fixtures/replication/guest-assignment.ts";
import type { GuestAssignment } from "../../replication/core/assignment.ts";
import { listAssignmentProblems, planAssignmentChange } from "./assignment-change.ts";

type Case = { when: string; running: GuestAssignment[]; desired: GuestAssignment[]; tags: string[] };
const web = buildAssignment();
const mail = buildAssignment({ guest: "mail", port: 7101 });

test.each<Case>([
  { when: "nothing changes", running: [web], desired: [buildAssignment()], tags: [] },
  { when: "a guest comes", running: [web], desired: [web, mail], tags: ["startGuest"] },
  { when: "a guest goes and one comes", running: [web], desired: [mail], tags: ["removeGuest", "startGuest"] },
  {
    when: "the contract changes",
    running: [web],
    desired: [{ ...web, checkpoint: { ...web.checkpoint, maxAddedLatencyMs: 20 } }],
    tags: ["reconfigureGuest"],
  },
  { when: "the peer changes", running: [web], desired: [{ ...web, peerNode: "host-c" }], tags: ["restartEngine"] },
  {
    when: "the disks change",
    running: [web],
    desired: [{ ...web, disks: [{ id: "d", path: "/d" }] }],
    tags: ["awaitNextStart"],
  },
  {
    when: "peer and disks change",
    running: [web],
    desired: [{ ...web, port: 1, disks: [{ id: "d", path: "/d" }] }],
    tags: ["restartEngine"],
  },
  {
    when: "the first primary of a plain host changes",
    running: [web],
    desired: [{ ...web, firstPrimary: "host-b" }],
    tags: ["restartEngine"],
  },
  {
    when: "the operator requests other roles",
    running: [{ ...web, qemu: { tag: "pod", namespace: "shop" } }],
    desired: [{ ...web, qemu: { tag: "pod", namespace: "shop" }, firstPrimary: "host-b" }],
    tags: ["reconfigureGuest"],
  },
  {
    when: "a full resync is requested, and the uplink changes",
    running: [web],
    desired: [{ ...web, fullResync: "once more", uplinks: ["eth1"] }],
    tags: ["reconfigureGuest"],
  },
  {
    when: "the link capacity is set",
    running: [web],
    desired: [{ ...web, linkCapacity: { ownMiBPerSecond: 100 } }],
    tags: ["reconfigureGuest"],
  },
  {
    when: "recovery points are asked for",
    running: [web],
    desired: [{ ...web, recovery: buildRecoveryOrder() }],
    tags: ["reconfigureGuest"],
  },
  {
    when: "the guest is to be released",
    running: [web],
    desired: [{ ...web, isReleasing: true }],
    tags: ["reconfigureGuest", "reconcileRelease"],
  },
  {
    when: "the guest is to be protected again, elsewhere",
    running: [{ ...web, isReleasing: true }],
    desired: [{ ...web, peerNode: "host-c", isReleasing: false }],
    tags: ["restartEngine", "reconcileRelease"],
  },
])("$when => $tags", ({ running, desired, tags }) => {
  expect(planAssignmentChange(running, desired).map(({ tag }) => tag)).toEqual(tags);
});

test("reports a peer that is this node, and a first primary outside the pair", () => {
  expect(listAssignmentProblems([web, mail], "host-a")).toEqual([]);
  expect(listAssignmentProblems([web], "host-b").join()).toEqual(textWith("peerNode", "host-b"));
  expect(listAssignmentProblems([buildAssignment({ firstPrimary: "host-x" })], "host-a").join()).toEqual(
    textWith("firstPrimary", "host-x"),
  );
});
