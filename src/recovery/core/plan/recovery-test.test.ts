import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import type { Vmi } from "../../../cluster/core/objects/cluster-objects.ts";
import { evaluateRecoveryTest } from "./recovery-test.ts";

const creationTimestamp = "2026-01-31T08:00:00Z";

function evaluate(minutes: number, hadAgent: boolean, conditions: readonly object[] = []): unknown {
  const vmi = { metadata: { name: "db-test", creationTimestamp }, status: { phase: "Running", conditions } };
  return evaluateRecoveryTest(
    vmi as unknown as Vmi,
    { spec: {}, hadAgent },
    Date.parse(creationTimestamp) + minutes * 60_000,
  );
}

test("a VM that had a guest agent gets 15 minutes to boot", () => {
  expect(evaluate(14, true)).toBeUndefined();
  expect(evaluate(14, true, [{ type: "AgentConnected", status: "True" }])).toMatchObject({ result: "Passed" });
  expect(evaluate(15, true)).toMatchObject({ result: "Failed", message: textWith("agent", "15", "--no-wait") });
});

test.each([5, 20])("a VM that may have none is unproven after %d minutes", (minutes) => {
  expect(evaluate(4, false)).toBeUndefined();
  expect(evaluate(minutes, false)).toMatchObject({ result: "Unproven", message: textWith("agent", "--no-wait") });
});
