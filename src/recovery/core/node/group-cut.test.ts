import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { advanceGroupCut, type GroupCut, type GroupCutEffect, NO_GROUP_CUT } from "./group-cut.ts";

const members = ["db", "web", "queue"];
let state: GroupCut;

const send = (
  guest: string,
  update: "ready" | "cut",
  nowMs = 1_000,
  absent: readonly string[] = [],
): readonly string[] => {
  const move = advanceGroupCut(state, { guest, update }, { members, absent, nowMs });
  state = move.state;
  return move.effects.map(formatEffect);
};

const formatEffect = (effect: GroupCutEffect): string =>
  effect.to === "courier"
    ? `call ${effect.guest}`
    : `${effect.guest}: ${effect.step.tag === "cut" ? `cut at ${effect.step.atMs}` : `over ${effect.step.why}`.trim()}`;

test("the first ready guest triggers the others; all are cut at one instant, and resume when all are done", () => {
  state = NO_GROUP_CUT;
  expect(send("web", "ready")).toEqual(["call db", "call queue"]);
  expect(send("queue", "ready", 1_100)).toEqual([]);
  expect(send("db", "ready", 1_200)).toEqual(["db: cut at 1200", "web: cut at 1200", "queue: cut at 1200"]);
  expect([...send("db", "cut", 1_201), ...send("db", "cut", 1_202), ...send("web", "cut", 1_203)]).toEqual([]);
  expect(send("queue", "cut", 1_204)).toEqual(["db: over", "web: over", "queue: over"]);
  expect(send("db", "ready", 60_000)).toEqual(["call web", "call queue"]);
});

test("a guest whose points are sent from another node does not block the others", () => {
  state = NO_GROUP_CUT;
  send("web", "ready");
  expect(send("db", "ready", 1_100, ["queue"])).toEqual([
    textWith("web: over", "queue"),
    textWith("db: over", "queue"),
  ]);
  expect(state).toEqual(NO_GROUP_CUT);
});

test("a stale update is ignored", () => {
  state = NO_GROUP_CUT;
  send("web", "ready");
  send("db", "ready");
  expect(send("queue", "ready", 60_000)).toEqual(["call db", "call web"]);
  expect(send("web", "cut", 60_001)).toEqual([]);
});
