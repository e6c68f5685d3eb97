import { expect, test } from "@jest/globals";
import { aRequest, listChangesBy } from "../../../test/fixtures/quorum/records.ts";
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

const override = { who: "admin", why: "fire", at: "2026-01-31T08:30:00Z" };
const frozen = { ...record, movedTo: "alternate" } as const;
const reserve = aRequest({ guest: "web", change: { tag: "moveAway", to: "preferred", reserveWith: "b" } });

const states: [string, QuorumRecord | undefined][] = [
  ["in sync", record],
  ["stale", { ...record, peerState: "Stale" }],
  ["overridden", { ...record, override: { ...override, term: 3 } }],
  ["moved", frozen],
  ["moved before the third node was replaced", { ...frozen, peer: "c", reservedFor: ["a", "b"] }],
  ["only reserved", decideQuorumRequest(undefined, reserve).record],
];

test.each(states)("a third node cannot change a record that is %s", (_state, stored) => {
  const granted = listChangesBy("c", stored ?? record).filter((change) =>
    [0, 3, 4, 5].some((expectedVersion) =>
      ["c:1", stored?.lastRequestId ?? ""].some((requestId) => {
        const decision = decideQuorumRequest(stored, { guest: "web", by: "c", requestId, expectedVersion, change });
        return decision.tag === "granted";
      }),
    ),
  );
  expect(granted).toEqual([]);
});

test.each(states)("a replica's node can override a record that is %s", (_state, stored) => {
  const change = { tag: "force", peer: "a", term: 3, override } as const;
  const request = aRequest({ guest: "web", by: "b", expectedVersion: stored?.version ?? 0, change });
  const forced = decideQuorumRequest(stored, request).record;
  expect(forced).toMatchObject({ owner: "b", peer: "a", term: 4 });
  expect([forced?.movedTo, forced?.reservedFor]).toEqual([undefined, undefined]);
});

test("a reservation never freezes a live record", () => {
  expect(decideQuorumRequest(record, { ...reserve, expectedVersion: 4 })).toMatchObject({ tag: "refused" });
});
