import { expect, test } from "@jest/globals";
import { buildCondition, buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import { listQuorumUses } from "./quorum-summary.ts";

test("VMs are grouped by their active quorum, and an unreachable one comes first", () => {
  const quorum = {
    preferred: [{ host: "one.example.org", port: 1 }],
    alternate: [{ host: "::1", port: 2 }],
    inForce: "alternate",
  };
  const cutOff = buildVmView({
    status: { quorum },
    conditions: [buildCondition("QuorumReachable", "False", "Unreachable", "")],
  });
  const silent = buildVmView({ conditions: [buildCondition("QuorumReachable", "Unknown", "NotReported", "")] });
  expect(listQuorumUses([buildVmView(), buildVmView(), cutOff, silent])).toEqual([
    { addresses: "[::1]:2", isAlternate: true, guestsCount: 1, disconnected: [cutOff] },
    { addresses: "", isAlternate: false, guestsCount: 2, disconnected: [] },
  ]);
});
