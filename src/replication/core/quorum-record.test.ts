import { expect, test } from "@jest/globals";
import { decideQuorumRequest, type QuorumRecord } from "./quorum-record.ts";

const record: QuorumRecord = {
  guest: "web",
  owner: "a",
  peer: "b",
  peerState: "InSync",
  term: 3,
  epoch: 7,
  version: 4,
  lastRequestId: "a:3",
};

test.each([
  { who: "a side of the guest", by: "b", movedTo: undefined, tag: "granted" },
  { who: "a node that has nothing to do with it", by: "c", movedTo: undefined, tag: "refused" },
  { who: "a node that came to the pair after this record was frozen", by: "c", movedTo: "alternate", tag: "granted" },
] as const)("a person may make the owner: $who: $tag", ({ by, movedTo, tag }) => {
  const override = { who: "admin", why: "fire", at: "2026-01-31T08:30:00Z" };
  const change = { tag: "force", peer: "a", term: 3, override } as const;
  const request = { guest: "web", by, requestId: "x:4:force", expectedVersion: 4, change };
  expect(decideQuorumRequest({ ...record, movedTo }, request)).toMatchObject({ tag });
});
