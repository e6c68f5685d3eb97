import { expect, test } from "@jest/globals";
import { type DisasterRecoveryStatus, RPO_VIOLATIONS_MAX } from "../../../api/recovery-schemas.ts";
import { computeCompliancePercent, type RpoObservation, updateRpoHistory, summarizeRpo } from "./rpo-history.ts";

const startMs = Date.parse("2026-01-31T08:00:00Z");
const timeOf = (minute: number): string => new Date(startMs + 60_000 * minute).toISOString().replace(".000", "");

type Observation = { readonly minute: number; readonly reason: string; readonly newest?: number };

/** Returns the status after applying all observations in order. */
function replay(...observations: readonly Observation[]): DisasterRecoveryStatus {
  const baseline: DisasterRecoveryStatus = { policy: "far-away", objectiveSeconds: 60 };
  return observations.reduce((status, { minute, reason, newest }) => {
    const newestPoint = newest === undefined ? status.newestPoint : timeOf(newest);
    const nowMs = startMs + 60_000 * minute;
    const observation: RpoObservation = {
      isFresh: reason === "Fresh",
      reason,
      newestPoint,
      objectiveSeconds: 60,
      nowMs,
    };
    return {
      ...baseline,
      ...(newestPoint === undefined ? {} : { newestPoint }),
      ...updateRpoHistory(status, observation),
    };
  }, baseline);
}

const violationsOf = (status: DisasterRecoveryStatus): readonly string[] =>
  (status.lapses ?? []).map(({ from, until = "", reason }) => `${reason} ${from.slice(11, 16)}-${until.slice(11, 16)}`);

test("the record begins with the first point, and knows when the points were late", () => {
  const status = replay(
    { minute: 0, reason: "FirstCopy" },
    { minute: 10, reason: "Fresh", newest: 10 },
    { minute: 12, reason: "Late" },
    { minute: 13, reason: "VaultUnreachable" },
    { minute: 20, reason: "Fresh", newest: 20 },
  );
  expect(status.countedSince).toBe(timeOf(10));
  expect(violationsOf(status)).toEqual(["VaultUnreachable 08:12-08:20"]);
  expect(summarizeRpo(status, { fromMs: 0, nowMs: startMs + 60_000 * 50 })).toEqual({
    sinceMs: startMs + 600_000,
    metMs: 32 * 60_000,
    missedMs: 8 * 60_000,
    unknownMs: 0,
    missedCount: 1,
    worstAgeSeconds: 9 * 60,
  });
});

test("unobserved time counts as neither met nor missed", () => {
  const status = replay(
    { minute: 0, reason: "Fresh", newest: 0 },
    { minute: 1, reason: "Fresh", newest: 1 },
    // No operator ran for an hour.
    { minute: 61, reason: "Fresh", newest: 61 },
    { minute: 70, reason: "NotRunning" },
    { minute: 75, reason: "Late" },
    { minute: 81, reason: "Fresh", newest: 81 },
  );
  expect(violationsOf(status)).toEqual(["Late 09:15-09:21", "NotRunning 09:10-09:15", "NotObserved 08:01-09:01"]);
  const summary = summarizeRpo(status, { fromMs: 0, nowMs: startMs + 60_000 * 91 });
  expect(summary).toMatchObject({ metMs: 20 * 60_000, missedMs: 6 * 60_000, unknownMs: 65 * 60_000 });
  expect(computeCompliancePercent(summary === undefined ? [] : [summary])).toBe(76.92);
});

test("an ongoing violation counts only within the requested period", () => {
  const status = replay({ minute: 0, reason: "Fresh", newest: 0 }, { minute: 10, reason: "VaultFull" });
  expect(summarizeRpo(status, { fromMs: startMs + 60_000 * 25, nowMs: startMs + 60_000 * 30 })).toMatchObject({
    metMs: 0,
    missedMs: 300_000,
    worstAgeSeconds: 21 * 60,
  });
  expect(computeCompliancePercent([])).toBeUndefined();
  expect(summarizeRpo(replay({ minute: 0, reason: "FirstCopy" }), { fromMs: 0, nowMs: startMs })).toBeUndefined();
});

test("a full history drops the oldest violation and moves its start time", () => {
  const many = Array.from({ length: RPO_VIOLATIONS_MAX + 1 }, (_, index) => [
    { minute: 2 * index + 1, reason: "Late" },
    { minute: 2 * index + 2, reason: "Fresh" },
  ]).flat();
  const status = replay({ minute: 0, reason: "Fresh" }, ...many);
  expect(status.lapses).toHaveLength(RPO_VIOLATIONS_MAX);
  expect(status.countedSince).toBe(timeOf(2));
});

test("a record that began under a clock that was ahead begins again", () => {
  const previous = { policy: "far", objectiveSeconds: 60, countedSince: "2027-01-01T00:00:00Z" };
  const nowMs = Date.parse("2026-01-01T00:00:00Z");
  const observation = { nowMs, isFresh: true, reason: "Fresh", objectiveSeconds: 60, newestPoint: undefined };
  expect(updateRpoHistory(previous, observation)).toEqual({ countedSince: "2026-01-01T00:00:00Z" });
});
