import { expect, test } from "@jest/globals";
import type { PointSummary } from "../../replication/core/journal/recovery-spec.ts";
import { CourierFailure } from "./courier-failure.ts";
import { CourierStatus, type Now } from "./courier-status.ts";

const MIB = 1024 * 1024;
const startMs = Date.parse("2026-01-31T08:00:00.000Z");
/** Seconds after the start, by a clock that may have been set. */
const after = (seconds: number, setBySeconds = 0): Now => ({
  monotonicMs: 5_000 + seconds * 1000,
  wallMs: startMs + (seconds + setBySeconds) * 1000,
});
const pointAt = (seconds: number): PointSummary => ({
  number: 1,
  at: new Date(startMs + seconds * 1000).toISOString(),
  kind: "Crash",
  bytes: 1,
});

test("[courier-clock-back] a clock that is set back neither makes points younger nor keeps the next one waiting", () => {
  const status = new CourierStatus();
  expect(status.report(60, after(0))).toMatchObject({ ageSeconds: null, clockSkewMs: null });
  status.onCut(MIB, after(10));
  status.onVaultUpdate({ points: [pointAt(10)], nowMs: startMs + 12_500 }, after(12));
  status.onCommitted("p1", after(12));
  expect(status.report(60, after(30))).toMatchObject({ ageSeconds: 20, clockSkewMs: 500 });
  expect(status.report(60, after(30, -3600)).ageSeconds).toBe(20);
  expect(status.viewCut(60, after(30, -3600))).toMatchObject({ ageMs: 20_000, sinceCutMs: 20_000 });
});

test("an inconclusive test is not reported as failed", () => {
  const failed = { at: pointAt(5).at, passed: false, message: "No bootable device" };
  const unknown = { ...failed, isUnknown: true, message: "nothing was seen" };
  const status = new CourierStatus();
  const points = [unknown, failed].map((each) => ({ ...pointAt(1), test: each }));
  status.onVaultUpdate({ points, outlook: { lastTest: unknown, fullInDays: 2 }, nowMs: startMs }, after(9));
  const report = status.report(60, after(10));
  expect(report.points.map((point) => point.test)).toEqual([undefined, failed]);
  expect([report.lastTest, report.fullInDays]).toEqual([undefined, 2]);
});

test("[vault-link-slow] in-flight data counts as backlog, and a slow link is reported with the required bandwidth", () => {
  const status = new CourierStatus();
  status.onCut(0, after(0));
  status.onCommitted("p1", after(1));
  status.onCut(100 * MIB, after(100));
  status.backlog = { loggedBytes: 5 * MIB, markedBytes: MIB };
  status.onLogProgress(50 * MIB);
  status.onSent(10 * MIB);
  const report = status.report(60, after(200));
  expect(report).toMatchObject({ backlogBytes: 56 * MIB, sentBytes: 10 * MIB, neededMiBPerSecond: 0.3 });
  expect(report.trouble).toEqual({ reason: "LinkTooSlow", message: expect.stringContaining("0.3 MiB/s") });
});

test("a failed session reports why, unless the engine exited, and its data counts as sent until a point is committed", () => {
  const status = new CourierStatus();
  status.onCut(MIB, after(0));
  status.onCommitted("p1", after(1));
  expect(status.mayHavePartialPoint).toBe(false);
  status.onCut(MIB, after(2));
  status.onFailure(new CourierFailure({ code: "SourceGone" }, "the engine is gone"));
  expect(status.report(60, after(3)).trouble).toBeUndefined();
  expect([status.mayHavePartialPoint, status.isSending]).toEqual([true, false]);
  status.onFailure(new CourierFailure({ code: "VaultFull" }, "no room"));
  expect(status.report(60, after(3)).trouble).toEqual({ reason: "VaultFull", message: "no room" });
});

test.each([
  [12, undefined],
  [1.5, 2.5],
])("during a copy over %d MiB/s, the advice follows the 2 MiB/s that the VM writes", (linkMiB, needed) => {
  const status = new CourierStatus();
  status.onCut(0, after(0));
  status.onLogSent(after(0));
  status.onCopyStart(7_000 * MIB);
  status.onCut(24 * MIB, after(12));
  status.onLogProgress(24 * MIB);
  status.onSent(24 * MIB);
  status.onLogSent(after(12 + 24 / linkMiB));
  status.onCopied(100 * MIB);
  status.onSent(100 * MIB);
  const { neededMiBPerSecond, backlogBytes } = status.report(60, after(100));
  expect([neededMiBPerSecond, backlogBytes, status.isSending]).toEqual([needed, 6_900 * MIB, true]);
});
