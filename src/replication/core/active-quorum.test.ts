import { expect, test } from "@jest/globals";
import type { QuorumName } from "./quorum-record.ts";
import { chooseActiveQuorum, type QuorumReachability } from "./active-quorum.ts";

const both: QuorumReachability = { preferred: true, alternate: true };
const onlyAlternate: QuorumReachability = { preferred: false, alternate: true };
const onlyPreferred: QuorumReachability = { preferred: true, alternate: false };

test.each<{
  when: string;
  current: QuorumName;
  reachability: QuorumReachability[];
  settledForMs?: number;
  expected: QuorumName;
}>([
  { when: "both sides reach both", current: "preferred", reachability: [both, both], expected: "preferred" },
  {
    when: "one side misses the preferred one",
    current: "preferred",
    reachability: [both, onlyAlternate],
    expected: "alternate",
  },
  {
    when: "and the other one misses the alternate",
    current: "preferred",
    reachability: [onlyPreferred, onlyAlternate],
    expected: "preferred",
  },
  { when: "one side does not report", current: "preferred", reachability: [onlyAlternate], expected: "preferred" },
  {
    when: "a side does not know the alternate",
    current: "preferred",
    reachability: [{ ...both, alternate: undefined }, onlyAlternate],
    expected: "preferred",
  },
  {
    when: "both reach the preferred one again",
    current: "alternate",
    reachability: [both, onlyPreferred],
    expected: "preferred",
  },
  { when: "one still does not", current: "alternate", reachability: [both, onlyAlternate], expected: "alternate" },
  {
    when: "it was moved a moment ago",
    current: "alternate",
    reachability: [both, both],
    settledForMs: 59_000,
    expected: "alternate",
  },
])("$when => $expected", ({ current, reachability, settledForMs = Infinity, expected }) => {
  expect(chooseActiveQuorum(current, reachability, settledForMs)).toBe(expected);
});
