import { expect, test } from "@jest/globals";
import { writeTable } from "../../lib/table.ts";
import { encodeDamageNotice } from "../../recovery/core/wire/damage-notice.ts";
import { listPointColumns } from "./recovery-table.ts";

test("the table of points distinguishes damage from a failed test", () => {
  const at = "2026-01-31T08:00:00.000Z";
  const tests = [encodeDamageNotice(at, "disk root"), { at, passed: false, message: "no login prompt" }];
  const points = tests.map((result, number) => ({ number, at, kind: "Crash" as const, bytes: 1, test: result }));
  const lines = writeTable(listPointColumns(Date.parse(at)), points, { headless: true });
  expect(lines).toEqual([expect.stringContaining("DAMAGED"), expect.stringContaining("FAILED")]);
});
