import { readFileSync } from "node:fs";
import { expect, test } from "@jest/globals";
import type { EngineConditionType } from "../replication/core/assignment.ts";
import {
  condition,
  GUEST_CONDITION_TYPES,
  type GuestConditionType,
  PROTECTED_VM_CONDITION_TYPES,
  PROTECTED_VM_REASONS,
} from "./conditions.ts";

test("the engine's condition types match those of the API", () => {
  const ofEngine: readonly EngineConditionType[] = GUEST_CONDITION_TYPES;
  const ours: readonly GuestConditionType[] = ofEngine; // The compiler is the test.
  expect(new Set(ours).size).toBe(5);
  expect(PROTECTED_VM_CONDITION_TYPES.slice(0, 3)).toEqual(["Ready", "Reconciling", "Stalled"]);
});

/** The engine's protocol cannot import this directory and treats reasons as strings, so the two files are compared. */
test("every reason that the engine gives is one of its condition's", () => {
  const report = readFileSync(new URL("../replication/engine/session/report.ts", import.meta.url), "utf8");
  const inPlace = report.matchAll(/type: "(?<type>\w+)", status[^\n]*reason: (?<reasons>[^,\n]*)/g);
  const before = report.matchAll(/const reason = (?<reasons>[^;]*);\n[^\n]*type: "(?<type>\w+)"/g);
  const given = [...inPlace, ...before].flatMap(({ groups: { type = "", reasons = "" } = {} }) =>
    [...reasons.matchAll(/"([A-Z]\w+)"/g)].map(([, reason = ""]) => ({ type, reason })),
  );
  expect(given.length).toBeGreaterThan(14);
  const known: Readonly<Record<string, readonly string[]>> = PROTECTED_VM_REASONS;
  expect(given.filter(({ type, reason }) => known[type]?.includes(reason) !== true)).toEqual([]);
});

test.each<{ when: string; difference: object; valid: boolean }>([
  { when: "an empty message", difference: { message: "" }, valid: true },
  { when: "a time with an offset", difference: { lastTransitionTime: "2026-01-31T09:30:00+01:00" }, valid: true },
  { when: "a time without a zone", difference: { lastTransitionTime: "2026-01-31T09:30:00" }, valid: false },
  { when: "a reason with spaces", difference: { reason: "Not ready" }, valid: false },
  { when: "a reason that is missing", difference: { reason: "" }, valid: false },
  { when: "an invalid status", difference: { status: "Maybe" }, valid: false },
])("a condition with $when", ({ difference, valid }) => {
  const baseline = { type: "Ready", status: "True", lastTransitionTime: "2026-01-31T08:30:00Z", reason: "Protected" };
  expect(condition.safeParse({ ...baseline, message: "all is well", ...difference }).success).toBe(valid);
});
