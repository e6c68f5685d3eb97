/** Two quorums behave as one: despite losses, delays and duplicates, at most one is active and all changes are ordered. */
import { describe, expect, test } from "@jest/globals";
import { decideQuorumRequest, type QuorumRecord } from "../../src/replication/core/quorum-record.ts";
import { findActiveQuorum, isLive } from "../../src/replication/core/active-quorum.ts";
import { exploreDualQuorum, productionDualQuorumRules, type DualQuorumRules } from "./dual-quorum.ts";

test.each([
  { changesMax: 8, hasOverrides: false },
  { changesMax: 4, hasOverrides: true },
])("every world of $changesMax changes, overrides among them: $hasOverrides", (limits) => {
  const { worldsCount, movesCount, problem } = exploreDualQuorum(limits);
  expect(problem).toBeUndefined();
  expect(worldsCount).toBeGreaterThan(1_000);
  expect(movesCount).toBeGreaterThan(worldsCount);
});

type Broken = {
  readonly rule: string;
  readonly rules: Partial<DualQuorumRules>;
  readonly finds: RegExp;
  readonly hasOverrides?: true;
};

const withoutMove = (record: QuorumRecord | undefined): QuorumRecord | undefined =>
  record === undefined || record.version === 0 ? record : { ...record, movedTo: undefined };

const broken: readonly Broken[] = [
  ...(["settle", "force", "moveAway"] as const).map((tag): Broken => ({
    rule: `any node may send ${tag} for a frozen record`,
    rules: {
      decide: (record, request) =>
        request.change.tag === tag && request.by === "c" && record?.movedTo !== undefined
          ? decideQuorumRequest({ ...record, reservedFor: ["a", "c"] }, request)
          : decideQuorumRequest(record, request),
    },
    finds: /a third node/,
  })),
  {
    rule: "what is frozen can still be changed",
    rules: {
      decide: (record, request) =>
        decideQuorumRequest(request.change.tag === "settle" ? record : withoutMove(record), request),
    },
    finds: /both quorums decide|a move changed more|comes after/,
  },
  {
    rule: "what is settled may be older than what was there",
    rules: {
      decide: (record, request) =>
        request.change.tag === "settle" && request.by !== "c" && record?.movedTo !== undefined
          ? decideQuorumRequest(undefined, request)
          : decideQuorumRequest(record, request),
    },
    finds: /both quorums decide|comes after/,
  },
  {
    rule: "a live record is overwritten by what is settled",
    rules: {
      decide: (record, request) =>
        decideQuorumRequest(request.change.tag === "settle" && request.by !== "c" ? undefined : record, request),
    },
    finds: /both quorums decide|comes after/,
  },
  {
    rule: "a quorum without a record counts as no record anywhere",
    rules: {
      find: (readings) => {
        const { alternate } = readings;
        return alternate.tag === "read" && alternate.record === undefined
          ? { tag: "none" }
          : findActiveQuorum(readings);
      },
    },
    finds: /believes that there is no record/,
  },
  {
    rule: "whatever looks live is in force, although a person gave it up",
    hasOverrides: true,
    rules: {
      find: (readings) => {
        const { preferred } = readings;
        return preferred.tag === "read" && isLive(preferred.record)
          ? { tag: "inForce", quorum: "preferred", record: preferred.record }
          : findActiveQuorum(readings);
      },
    },
    finds: /who reads preferred and alternate believes in/,
  },
  {
    rule: "a record that a person gave up keeps its place",
    hasOverrides: true,
    rules: {
      decide: (record, request) =>
        request.change.tag === "settle" && isLive(record)
          ? { tag: "refused", reason: "RecordExists", record }
          : decideQuorumRequest(record, request),
    },
    finds: /nobody can take up what is frozen/,
  },
];

describe("the model finds that", () => {
  test.each(broken)("$rule", ({ rules, finds, hasOverrides = false }) => {
    const limits = { changesMax: hasOverrides ? 4 : 6, hasOverrides };
    expect(exploreDualQuorum(limits, { ...productionDualQuorumRules, ...rules }).problem).toMatch(finds);
  });
});
