import { expect, test } from "@jest/globals";
import { formatTable } from "../../lib/table.ts";
import { encodeDamageMarker } from "../../recovery/core/wire/damage-marker.ts";
import { listPointColumns } from "./recovery-table.ts";

test("the table of points distinguishes damage from a failed test", () => {
  const at = "2026-01-31T08:00:00.000Z";
  const tests = [encodeDamageMarker(at, "disk root"), { at, passed: false, message: "no login prompt" }];
  const points = tests.map((result, number) => ({ number, at, kind: "Crash" as const, bytes: 1, test: result }));
  const lines = formatTable(listPointColumns(Date.parse(at)), points, { noHeaders: true });
  expect(lines).toEqual([expect.stringContaining("DAMAGED"), expect.stringContaining("FAILED")]);
});
