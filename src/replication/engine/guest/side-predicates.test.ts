import { expect, test } from "@jest/globals";
import { buildSide, session } from "../../../../test/fixtures/replication/protocol-side.ts";
import { reportedOutputModeOf } from "./side-predicates.ts";

test.each([
  { acked: 548, reported: "leased" },
  { acked: 549, reported: "held" },
])("with checkpoints from epoch 549 on and $acked acknowledged, the output is $reported", ({ acked, reported }) => {
  const epochs = { first: 549, captured: 550, acked };
  const state = { role: "primary", tag: "protected", session, link: "one", mode: "FaultTolerant" } as const;
  const side = buildSide("a", { ...state, epochs, isResuming: false }, ["one"], 0);
  expect(reportedOutputModeOf(side, "held")).toBe(reported);
});
