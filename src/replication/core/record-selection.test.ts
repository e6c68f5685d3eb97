/** A crash between the writes of a replica record's copies leaves them in different states. */
import { expect, test } from "@jest/globals";
import { type ReplicaRecord, selectRecord } from "./replica-record.ts";

const replica = { guest: "db", node: "b" };
const volumes = ["system", "data"].map((name) => ({ name, id: name, isTagged: true, isWritten: true, samples: [] }));

test.each([
  ["Consistent", "Consistent", "Consistent"],
  ["Consistent", "Inconsistent", "Inconsistent"],
  ["Inconsistent", "Consistent", "Inconsistent"],
  ["Inconsistent", "Inconsistent", "Inconsistent"],
] as const)("an older copy that is %s and a newer one that is %s make the replica %s", (older, newer, state) => {
  const onNode: ReplicaRecord = { ...replica, version: 1, serial: 4, state: older, volumes };
  const copies = [
    { ...onNode, image: "system" },
    { ...onNode, image: "data", serial: 5, state: newer },
  ];
  expect(selectRecord(replica, onNode, copies)?.state).toBe(state);
  expect(selectRecord(replica, onNode, copies.toReversed())?.state).toBe(state);
});
