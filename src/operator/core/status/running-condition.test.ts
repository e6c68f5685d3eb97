import { expect, test } from "@jest/globals";
import { buildNode } from "../../../../test/fixtures/ui/doctor-facts.ts";
import type { PairView } from "../../../cluster/core/guest/pair-view.ts";
import { decideRunning } from "./running-condition.ts";

test.each([
  ["True", "NotReported"],
  ["Unknown", "Down"],
] as const)("with silent agents on nodes whose Ready is %s, the VM is %s", (nodeReady, reason) => {
  const sides = ["node-a", "node-b"].map((node) => ({
    node,
    isUnresponsive: true,
    state: { node: buildNode(node, { ready: nodeReady }) },
  }));
  const view = { sides } as unknown as PairView;
  const ready = { status: "False", reason: "NotRunning", message: "" } as const;
  expect(decideRunning({ view, ready, unreported: undefined, isElsewhere: false }).reason).toBe(reason);
});
