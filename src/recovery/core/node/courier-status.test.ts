import { expect, test } from "@jest/globals";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { buildGuestPair } from "../../../../test/fixtures/cluster/resources.ts";
import { parseGuestPair } from "../../../api/guest-pair.ts";
import { RECOVERY_ERROR_REASONS } from "../../../api/recovery-schemas.ts";
import type {
  CourierReport,
  PointSummary,
  RecoveryErrorReason,
} from "../../../replication/core/journal/recovery-spec.ts";
import { encodeCourierStatus } from "./courier-status.ts";
import { planSideStatus, type SideStatus, type SideView } from "../../../agent/core/side-status.ts";
import { decideWrite } from "../../../agent/core/side-status-writes.ts";

const at = "2026-01-31T08:30:00.000Z";
const point: PointSummary = { number: 7, at, kind: "Crash", bytes: 4_096 };
const healthy: CourierReport = {
  state: "current",
  points: [point],
  ageSeconds: 12.4,
  backlogBytes: 0,
  sentBytes: 9,
  clockSkewMs: 0,
};
const context = { objectiveSeconds: 60, isLogFull: false, previous: undefined };

test("the status supports every courier problem, plus LogFull", () => {
  const ofCourier: readonly (RecoveryErrorReason | "LogFull")[] = RECOVERY_ERROR_REASONS; // The compiler is the test.
  expect(ofCourier).toHaveLength(7);
});

test("invalid values from a vault cannot invalidate the guest's report", () => {
  const odd: PointSummary = {
    number: -1,
    at: "2026-01-31T08:30:00+01:00",
    kind: "Crash",
    bytes: NaN,
    lockedUntil: "for ever",
    test: { at: "+275760-09-13T00:00:00.000Z", passed: true, message: "m".repeat(4_096) },
  };
  const points = [{ ...point, at: "yesterday" }, odd, ...Array.from({ length: 80 }, () => point)];
  const problem = { reason: "Refused", message: "r".repeat(4_096) } as const;
  const courier = encodeCourierStatus({ ...healthy, points, trouble: problem, ageSeconds: -3 }, context);
  const side = { ...planSideStatus(view({}), undefined, at), courier };
  expect(parseGuestPair(buildGuestPair({}, { sides: [side] }), "pair").status?.sides?.[0]?.courier).toEqual(courier);
  expect(courier.points[0]).toEqual({ number: 0, at: "2026-01-31T07:30:00.000Z", kind: "Crash", bytes: 0 });
  expect(courier.ageSeconds).toBe(0);
});

test("on a slow link, points do not briefly appear fresh", () => {
  const late = encodeCourierStatus({ ...healthy, ageSeconds: 61, neededMiBPerSecond: 4 }, context);
  expect(late.fresh).toBe(false);
  const sentNow = { ...healthy, ageSeconds: 30, neededMiBPerSecond: 4 };
  expect(encodeCourierStatus(sentNow, { ...context, previous: late }).fresh).toBe(false);
  expect(encodeCourierStatus(healthy, { ...context, previous: late }).fresh).toBe(true);
});

test("a full log is the reason only where the courier has no other, and points are late", () => {
  const full = { ...context, isLogFull: true };
  expect(encodeCourierStatus({ ...healthy, ageSeconds: 90 }, full).trouble?.reason).toBe("LogFull");
  expect(encodeCourierStatus(healthy, full).trouble).toBeUndefined();
  const problem = { reason: "VaultFull", message: "" } as const;
  expect(encodeCourierStatus({ ...healthy, ageSeconds: 90, trouble: problem }, full).trouble?.reason).toBe("VaultFull");
});

const view = (recovery: Partial<CourierReport>): SideView => ({
  node: "node-b",
  observedGeneration: 1,
  supervision: "running",
  wantedShape: null,
  trouble: null,
  disks: ["disk0"],
  links: ["direct"],
  report: buildReport({ role: "standby" }),
  faults: [],
  takeovers: { count: 0, last: undefined },
  recovery: { ...healthy, ...recovery },
  recoveryObjectiveSeconds: 60,
});

test("points are listed once a minute, and that they are late is written at once", () => {
  const plan = (recovery: Partial<CourierReport>): SideStatus => planSideStatus(view(recovery), undefined, at);
  const written = plan({});
  const next = plan({ points: [{ ...point, number: 8 }, point], ageSeconds: 1 });
  expect(decideWrite(next, written, { sinceMs: 59_000 })).toBe("no");
  expect(decideWrite(next, written, { sinceMs: 60_000 })).toBe("withStats");
  expect(decideWrite(plan({ ageSeconds: 59 }), written, { sinceMs: 60_000 })).toBe("no");
  expect(decideWrite(plan({ ageSeconds: 61 }), written, { sinceMs: 0 })).toBe("atOnce");
});
