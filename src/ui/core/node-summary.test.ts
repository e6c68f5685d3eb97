import { expect, test } from "@jest/globals";
import { buildNode } from "../../../test/fixtures/ui/doctor-facts.ts";
import { buildCondition, buildShownVm } from "../../../test/fixtures/ui/vm-views.ts";
import { summarizeNode } from "./node-summary.ts";
import { summarizeProtection } from "./protection-summary.ts";

const machineOf = (name: string, isReady: boolean) => {
  const conditions = [buildCondition("Ready", isReady ? "True" : "False", "Protected", "")];
  const vm = buildShownVm({ name, conditions });
  return { vm, summary: summarizeProtection(vm) };
};

test("a node says what its loss would mean", () => {
  const machines = [machineOf("web", true), machineOf("mail", false)];
  expect(summarizeNode(buildNode("node-a"), machines)).toMatchObject({
    isReady: true,
    running: ["shop/mail", "shop/web"],
    standingBy: [],
    sentence: "If it fails now, 1 of 2 guests would stop: shop/mail.",
  });
  expect(summarizeNode(buildNode("node-a"), machines.slice(0, 1)).sentence).toBe(
    "If it fails now, its guest goes on elsewhere.",
  );
  const standby = summarizeNode(buildNode("node-b", { ready: "False" }), machines);
  expect(standby).toMatchObject({ isReady: false, standingBy: ["shop/mail", "shop/web"] });
  expect(standby.sentence).toBe("No guest would stop if it failed now.");
});
