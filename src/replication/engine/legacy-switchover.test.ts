import { beforeEach, expect, test } from "@jest/globals";
import { setImmediate } from "node:timers/promises";
import { PROTOCOL_REVISION } from "../core/revision.ts";
import type { Side } from "../core/side-state.ts";
import { LegacySwitchover } from "./legacy-switchover.ts";

const session = "1.n.1";
let actions: string[];
let state: object;

beforeEach(() => {
  actions = [];
  state = { tag: "handingOver", session };
});

const connect = (revision: number, isDurable = true): LegacySwitchover =>
  new LegacySwitchover({
    side: () => ({ state }) as Side,
    revisionOf: () => revision,
    send: (_, { tag }) => actions.push(tag),
    makeDurable: async () => {
      actions.push("sync");
      return isDurable;
    },
  });

test.each([
  [4, ["loadState", "ready"]],
  [7, ["probeStandby", "ready", "loadState"]],
  [8, ["probeStandby", "ready", "loadState"]],
  [PROTOCOL_REVISION, ["loadState", "ready"]],
])("a switchover to a standby of revision %i: %j", (revision, expected) => {
  const primary = connect(revision);
  primary.send("one", { tag: "loadState", session, epoch: 7 });
  actions.push("ready");
  primary.receive("one", { tag: "standbyReady", session });
  expect(actions).toEqual(expected);
});

test("a standby that has synced too late does not load the state", () => {
  const primary = connect(8);
  primary.send("one", { tag: "loadState", session, epoch: 7 });
  state = { tag: "alone" };
  primary.receive("one", { tag: "standbyReady", session });
  expect(actions).toEqual(["probeStandby"]);
});

test.each([
  [{ revision: 7, expectsGuest: true, isDurable: true }, ["commit", "sync", "ack"]],
  [{ revision: 7, expectsGuest: true, isDurable: false }, ["commit", "sync"]],
  [{ revision: 7, expectsGuest: false, isDurable: true }, ["ack", "commit"]],
  [{ revision: 8, expectsGuest: true, isDurable: true }, ["ack", "commit"]],
])("an epoch at a standby with %j: %j", async ({ revision, expectsGuest, isDurable }, expected) => {
  state = { tag: "holding", session, expectsGuest };
  connect(revision, isDurable).send("one", { tag: "ack", session, epoch: 7 });
  actions.push("commit");
  await setImmediate();
  expect(actions).toEqual(expected);
});
