import { expect, test } from "@jest/globals";
import { buildCondition, buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { offerPolicy, offerRestart } from "./guest-changes.ts";

const stalledFor = (reason: string) => ({
  ...buildVmView(),
  status: { conditions: [buildCondition("Stalled", "True", reason, "fix it")] },
});

test("only a guest that waits for it is restarted", () => {
  const off = buildVmView({ conditions: [buildCondition("Ready", "False", "NotRunning", "")] });
  const guests = [buildVmView(), off, stalledFor("RestartNeeded")];
  expect(guests.map((vm) => offerRestart(vm).refused === undefined)).toEqual([false, false, true]);
});

test("a restart is followed until the guest runs, or is blocked by something else", () => {
  const { evaluate } = offerRestart(stalledFor("RestartNeeded"));
  expect(
    [stalledFor("RestartNeeded"), stalledFor("NodesMissing"), buildVmView()].map((vm) => evaluate(vm).tag),
  ).toEqual(["waiting", "refused", "done"]);
});

test("removing the DRPolicy of a superseded VM resumes it here, so its name must be typed", () => {
  const superseded = buildVmView({ conditions: [buildCondition("RecoveryPointFresh", "False", "Superseded", "")] });
  expect([buildVmView(), superseded].map((vm) => offerPolicy(vm, undefined).confirmation.word)).toEqual([
    undefined,
    "web",
  ]);
});
