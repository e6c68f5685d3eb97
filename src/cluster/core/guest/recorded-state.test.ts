import { expect, test } from "@jest/globals";
import type { Observed } from "./plan-types.ts";
import { encodeStall, readStall, wasDeleting } from "./recorded-state.ts";

const stalled = (reason: string) => [{ type: "Stalled", status: "True", reason, message: "shown" }];
const after = (previous: object) => ({ previous }) as Observed<"previous">;

test("a stall is remembered while the condition reports a refusal", () => {
  const stall = encodeStall({ reason: "RestoreUnconfirmed", message: "confirm it" });
  const observed = after({ stall, conditions: stalled("Refused") });
  expect([readStall(observed, "RestoreUnconfirmed"), readStall(observed, "LastCopy")]).toEqual([stall, undefined]);
  expect(stall).toEqual({ reason: "RestoreUnconfirmed", message: "confirm it" });
});

test("a stall that can be observed again is not recorded", () => {
  expect(encodeStall({ reason: "NodesMissing", message: "add a node" })).toBeUndefined();
});

test("the status of an earlier release has its state in the conditions", () => {
  const observed = after({ conditions: [...stalled("LastCopy"), { type: "Ready", reason: "Deleting" }] });
  expect([readStall(observed, "LastCopy"), wasDeleting(observed)]).toEqual([
    { reason: "LastCopy", message: "shown" },
    true,
  ]);
  expect([wasDeleting(after({ deleting: true })), wasDeleting(after({ conditions: [] }))]).toEqual([true, false]);
});
