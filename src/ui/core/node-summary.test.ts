import { expect, test } from "@jest/globals";
import { textWith } from "../../../test/fixtures/messages.ts";
import { buildNode } from "../../../test/fixtures/ui/doctor-facts.ts";
import { buildCondition, buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { summarizeNode } from "./node-summary.ts";
import { summarizeProtection } from "./protection-summary.ts";

const machineOf = (name: string, isReady: boolean) => {
  const conditions = [buildCondition("Ready", isReady ? "True" : "False", "Protected", "")];
  const vm = buildVmView({ name, conditions });
  return { vm, summary: summarizeProtection(vm) };
};

test("a node's summary states the impact of its failure", () => {
  const machines = [machineOf("web", true), machineOf("mail", false)];
  expect(summarizeNode(buildNode("node-a"), machines)).toMatchObject({
    isReady: true,
    running: ["shop/mail", "shop/web"],
    standingBy: [],
    sentence: textWith("1", "2", "shop/mail"),
  });
  expect(summarizeNode(buildNode("node-a"), machines.slice(0, 1)).sentence).toEqual(textWith());
  const standby = summarizeNode(buildNode("node-b", { ready: "False" }), machines);
  expect(standby).toMatchObject({ isReady: false, standingBy: ["shop/mail", "shop/web"] });
  expect(standby.sentence).toEqual(textWith());
});
