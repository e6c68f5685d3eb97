import { describe, expect, test } from "@jest/globals";
import { buildVmView } from "../../../test/fixtures/ui/vm-views.ts";
import type { FaultStatus } from "../../api/fault.ts";
import { type RoleHistoryEntry, buildLanes, listRoleHistory, measureProtected } from "./lanes.ts";

const at = (minute: number): string => new Date(minute * 60_000).toISOString();
const ms = (minute: number): number => minute * 60_000;
const span = { fromMs: ms(10), toMs: ms(70) };

/** The latest first, as in the status. */
const entries: readonly RoleHistoryEntry[] = [
  { at: at(40), primary: "node-b", standby: "node-c", ready: true, says: "in sync" },
  { at: at(30), primary: "node-b", standby: "node-c", ready: false, says: "a copy" },
  { at: at(20), primary: "node-b", ready: false, says: "node-a went silent" },
  { at: at(0), primary: "node-a", standby: "node-b", ready: true, says: "in sync" },
];
const fault = { node: "node-a", component: "host", lastAt: at(20), repairedAt: at(50) } as FaultStatus;

describe("the last hour", () => {
  test("each node has a lane of its roles, and equal adjacent intervals are merged", () => {
    expect(buildLanes({ entries, faults: [fault] }, span)).toEqual([
      {
        node: "node-a",
        intervals: [
          { part: "lost", fromMs: ms(20), toMs: ms(50) },
          { part: "primary", fromMs: ms(10), toMs: ms(20) },
        ],
      },
      {
        node: "node-b",
        intervals: [
          { part: "standby", fromMs: ms(10), toMs: ms(20) },
          { part: "primary", fromMs: ms(20), toMs: ms(70) },
        ],
      },
      {
        node: "node-c",
        intervals: [
          { part: "syncing", fromMs: ms(30), toMs: ms(40) },
          { part: "standby", fromMs: ms(40), toMs: ms(70) },
        ],
      },
    ]);
  });

  test("how much of the known time it was protected", () => {
    expect(measureProtected(entries, span)).toBeCloseTo((100 * 40) / 60);
    expect(measureProtected(entries.slice(0, 1), span)).toBe(100);
    expect(measureProtected([], span)).toBeUndefined();
  });

  test("without a history the Ready condition gives the current entry", () => {
    const [turn, ...more] = listRoleHistory(buildVmView({ status: { history: undefined } }));
    expect(turn).toMatchObject({ at: "2026-01-31T08:10:00Z", primary: "node-a", standby: "node-b", ready: true });
    expect(more).toEqual([]);
    expect(listRoleHistory(buildVmView({ status: { history: entries } }))).toBe(entries);
  });
});
