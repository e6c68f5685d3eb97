import { expect, test } from "@jest/globals";
import { buildCondition, buildShownVm } from "../../../test/fixtures/ui/vm-views.ts";
import { offerPolicy, offerRestart, offerStart } from "./guest-changes.ts";

const stalledFor = (reason: string) => ({
  ...buildShownVm(),
  status: { conditions: [buildCondition("Stalled", "True", reason, "mend it")] },
});

test("only a guest that is shut down is started, and only one that waits for it is restarted", () => {
  const off = buildShownVm({ conditions: [buildCondition("Ready", "False", "NotRunning", "")] });
  const guests = [buildShownVm(), off, stalledFor("RestartNeeded")];
  expect(guests.map((vm) => offerStart(vm).refused === undefined)).toEqual([false, true, false]);
  expect(guests.map((vm) => offerRestart(vm).refused === undefined)).toEqual([false, false, true]);
});

test("a restart is followed until the guest runs, or is blocked by something else", () => {
  const { judge } = offerRestart(stalledFor("RestartNeeded"));
  expect([stalledFor("RestartNeeded"), stalledFor("NodesMissing"), buildShownVm()].map((vm) => judge(vm).tag)).toEqual([
    "waiting",
    "refused",
    "done",
  ]);
});

test("removing the DRPolicy of a superseded VM resumes it here, so its name must be typed", () => {
  const superseded = buildShownVm({ conditions: [buildCondition("RecoveryPointFresh", "False", "Superseded", "")] });
  expect([buildShownVm(), superseded].map((vm) => offerPolicy(vm, undefined).question.word)).toEqual([
    undefined,
    "web",
  ]);
});
