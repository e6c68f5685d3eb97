import { expect, test } from "@jest/globals";
import { encodeSwitchoverFailure, stepSwitchover, type SwitchoverTrack } from "./switchover-tracker.ts";

/** `states` are a side's states in order; `STATE:CAUSE` names the event that led there. */
function replay(states: string, stepMs = 100): SwitchoverTrack {
  const steps = states.split(" ").map((step) => step.split(":"));
  return steps.slice(1).reduce<SwitchoverTrack>((track, [to = "", cause = ""], index) => {
    const transition = { role: "primary", from: steps[index]?.[0] ?? "", to, term: 4, epoch: 9, cause } as const;
    return stepSwitchover(track, transition, { rolesTerm: 5, nowMs: index * stepMs });
  }, undefined);
}

const message = "this replica is alone: the standby cannot follow: bad section";
const conditions = [{ type: "InSync", status: "False", reason: "Unprotected", message }] as const;
const context = { node: "node-a", report: { state: "alone", conditions }, before: undefined, now: "now" };

test.each([
  ["protected handingOver arbitrating alone", "Aborted"],
  ["protected handingOver alone", "Aborted"],
  ["protected handingOver arbitrating:stayAsked alone", undefined],
  ["protected handingOver fenced", undefined],
  ["holding activating alone syncing", undefined],
  ["holding activating over starting coldWaiting booting alone", "Rebooted"],
  ["holding activating alone over starting coldWaiting", "Rebooted"],
  ["holding activating alone protected over starting coldWaiting", undefined],
  ["holding asking activating over starting coldWaiting booting", undefined],
])("%s: %s", (states, outcome) => {
  expect(encodeSwitchoverFailure(replay(states), context)?.outcome).toBe(outcome);
});

test("a crash long after a switchover is not its failure", () => {
  expect(replay("holding activating alone over starting coldWaiting", 60_000)).toBeUndefined();
});

test("an abort is reported with the engine's reason once the VM continues, and counted within its term", () => {
  const track = replay("protected handingOver arbitrating");
  expect(encodeSwitchoverFailure(track, { ...context, report: { state: "arbitrating", conditions } })).toBeUndefined();
  const before = encodeSwitchoverFailure(track, context);
  expect(before).toMatchObject({
    rolesTerm: 5,
    count: 1,
    message: "the switchover failed, and the VM continues on node-a: the standby cannot follow: bad section",
  });
  expect(encodeSwitchoverFailure(track, { ...context, before })?.count).toBe(2);
  expect(encodeSwitchoverFailure(track, { ...context, before: before && { ...before, term: 2 } })?.count).toBe(1);
});
