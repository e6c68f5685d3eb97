import { expect, test } from "@jest/globals";
import { listGroupReplacementNodes, planGroupNote, viewGroup } from "./guest-group.ts";
import type { GroupNote } from "../objects/guest-notes.ts";
import type { Observed } from "../guest/plan-types.ts";

type Member = {
  readonly name: string;
  readonly runsOn?: string | undefined;
  readonly nodes?: readonly string[];
  readonly note?: GroupNote;
};

const [a, b, c] = ["node-a", "node-b", "node-c"];

/** `members` are oldest first. The observer is the last one unless `by` is given. */
function observe(members: readonly Member[], by = members.length - 1): Observed {
  const all = members.map(({ name, runsOn, nodes = ["node-a", "node-b"], note }, age) => ({
    protectedVm: {
      metadata: { name, uid: name, creationTimestamp: `2026-11-27T12:00:0${age}Z` },
      spec: { failover: { group: "shop" } },
    },
    pair: {
      metadata: {
        name,
        annotations: { "twinrun.dev/notes": JSON.stringify({ first: "node-a", machine: {}, group: note }) },
      },
      spec: { sides: nodes.map((node) => ({ node })), roles: { term: 1, primary: "node-a" } },
      status: { sides: runsOn === undefined ? [] : [{ node: runsOn, role: "primary", term: 1, conditions: [] }] },
    },
  }));
  return { ...all[by], neighbours: all.filter((_, index) => index !== by) } as unknown as Observed;
}

const settledOn = (node = "", ...guests: readonly string[]): GroupNote => ({ node, guests });

test.each<{ readonly when: string; readonly members: readonly Member[]; readonly node: string | undefined }>([
  {
    when: "all are where they were",
    members: [
      { name: "db", runsOn: a, note: settledOn(a, "db", "web") },
      { name: "web", runsOn: a },
    ],
    node: a,
  },
  {
    when: "one has moved",
    members: [
      { name: "db", runsOn: a, note: settledOn(a, "db", "web", "cache") },
      { name: "web", runsOn: b },
      { name: "cache", runsOn: a },
    ],
    node: b,
  },
  {
    when: "one that came later runs elsewhere",
    members: [
      { name: "db", runsOn: a, note: settledOn(a, "db") },
      { name: "web", runsOn: b },
    ],
    node: a,
  },
  {
    when: "the member that is switching over has no primary",
    members: [
      { name: "db", note: settledOn(a, "db", "web") },
      { name: "web", runsOn: a },
    ],
    node: a,
  },
  {
    when: "they were never together",
    members: [
      { name: "db", runsOn: b },
      { name: "web", runsOn: b },
    ],
    node: b,
  },
])("$when: the group is on $node, for every member", ({ members, node }) => {
  expect(members.map((_, by) => viewGroup(observe(members, by))?.node)).toEqual(members.map(() => node));
});

test("the oldest member records the group's node, and retains a member that is switching over", () => {
  const note = settledOn(a, "db", "web");
  const between = viewGroup(observe([{ name: "db", runsOn: a, note }, { name: "web" }]));
  expect(planGroupNote(between, "db")).toEqual(note);
  expect(planGroupNote(between, "web")).toBeUndefined();
  const scattered = viewGroup(
    observe([
      { name: "db", runsOn: a, note },
      { name: "web", runsOn: b },
    ]),
  );
  expect(planGroupNote(scattered, "db")).toEqual(note);
  const moved = viewGroup(
    observe([
      { name: "db", runsOn: b, note },
      { name: "web", runsOn: b },
    ]),
  );
  expect(planGroupNote(moved, "db")).toEqual(settledOn(b, "db", "web"));
});

test("the first that loses a side chooses where the group goes", () => {
  const places = { lost: "node-b", survivor: "node-a" };
  const first = viewGroup(
    observe([
      { name: "db", runsOn: a },
      { name: "web", runsOn: a },
    ]),
  );
  expect(listGroupReplacementNodes(first, "web", places)).toBeUndefined();
  const nodes = ["node-a", "node-c"];
  const second = viewGroup(
    observe([
      { name: "db", runsOn: a, nodes },
      { name: "web", runsOn: a },
    ]),
  );
  expect(listGroupReplacementNodes(second, "web", places)).toEqual([c]);
});
