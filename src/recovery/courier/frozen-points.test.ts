import { expect, test } from "@jest/globals";
import type { PointSummary } from "../../replication/core/journal/recovery-spec.ts";
import { decideFreezeTimeoutMs, type FrozenPointView } from "./frozen-points.ts";

const nowMs = Date.parse("2026-01-31T12:00:00Z");
const pointOf = (kind: PointSummary["kind"], minutesAgo: number): PointSummary => ({
  number: 1,
  at: new Date(nowMs - 60_000 * minutesAgo).toISOString(),
  kind,
  bytes: 0,
});
const view: FrozenPointView = {
  consistency: "Application",
  objectiveSeconds: 60,
  points: [pointOf("Crash", 1), pointOf("Application", 61)],
  sinceAttemptMs: Infinity,
  nowMs,
};

test.each<[string, Partial<FrozenPointView>, number | undefined]>([
  ["the last one is an hour old", {}, 10_000],
  ["the last one is from the future", { points: [pointOf("Application", -600)] }, 10_000],
  ["there is none", { points: [] }, 10_000],
  ["the last one is newer", { points: [pointOf("Crash", 1), pointOf("Application", 59)] }, undefined],
  ["it has just failed", { sinceAttemptMs: 60_000 }, undefined],
  ["nobody wants any", { consistency: "Crash" }, undefined],
  ["points must not be late for it", { objectiveSeconds: 15 }, 5_000],
  ["the RPO allows more", { objectiveSeconds: 180 }, 30_000],
  ["the RPO allows all that VSS may take", { objectiveSeconds: 900 }, 60_000],
])("a point may wait for frozen file systems when %s", (_when, change, timeoutMs) => {
  expect(decideFreezeTimeoutMs({ ...view, ...change })).toBe(timeoutMs);
});
