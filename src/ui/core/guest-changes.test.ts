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

test("the DRPolicy of a superseded VM is removed only with the override, and after typing its name", () => {
  const superseded = buildVmView({ conditions: [buildCondition("RecoveryPointFresh", "False", "Superseded", "")] });
  expect(offerPolicy(superseded, undefined).refused).toMatch(/would run twice/);
  expect(offerPolicy(superseded, "other").refused).toMatch(/would run twice/);
  const metadata = { ...superseded.metadata, annotations: { "twinrun.dev/return": "abandon" } };
  const offers = [buildVmView(), { ...superseded, metadata }].map((vm) => offerPolicy(vm, undefined));
  expect(offers.map(({ refused, confirmation }) => [refused, confirmation.word])).toEqual([
    [undefined, undefined],
    [undefined, "web"],
  ]);
  expect(offers[1]?.confirmation.explains.at(-1)).toMatch(/avoid split brain/);
});
