import { describe, expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../../test/fixtures/api/guest-pair-rows.ts";
import {
  buildDrPolicy,
  buildGuestPair,
  buildProtectedVm,
  courierStatus,
  pairRecovery,
} from "../../../../test/fixtures/cluster/resources.ts";
import { parseDrPolicy } from "../../../api/dr-policy.ts";
import { parseGuestPair } from "../../../api/guest-pair.ts";
import { parseProtectedVm, type ProtectedVmStatus } from "../../../api/protected-vm.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { viewPair } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { type RecoveryReport, reportRecovery } from "./recovery-report.ts";

const nowMs = Date.parse("2026-01-31T08:30:00Z");
const at = new Date(nowMs).toISOString();
const usable = [{ type: "Ready", status: "True", reason: "Usable", message: "", lastTransitionTime: at }];
const fresh = { ...courierStatus, fresh: true, trouble: undefined };

type Scenario = {
  readonly couriers?: readonly (Json | undefined)[];
  readonly previous?: Partial<ProtectedVmStatus>;
  readonly isShutDown?: boolean;
  readonly afterMs?: number;
  readonly spec?: Json;
  readonly policy?: Json | null;
  readonly recovery?: Json | undefined;
};

/** Reports on a guest that runs on node-a, with an in-sync standby on node-b. */
function report(scenario: Scenario = {}): RecoveryReport | undefined {
  const { couriers = [undefined, fresh], previous, afterMs = 0, policy = { conditions: usable } } = scenario;
  const recovery = "recovery" in scenario ? scenario.recovery : pairRecovery;
  const sides = (["primary", "standby"] as const).map((role, index) => ({
    ...buildReportedSide(role === "primary" ? "node-a" : "node-b", buildReport({ role, primaryNode: "node-a" })),
    reportedAt: at,
    ...(scenario.isShutDown === true ? { role: "ended", state: "ended" } : {}),
    ...(couriers[index] === undefined ? {} : { courier: couriers[index] }),
  }));
  const pair = parseGuestPair(buildGuestPair({ ...(recovery && { recovery }) }, { sides }), "pair");
  const observed = {
    protectedVm: parseProtectedVm(buildProtectedVm({ disasterRecovery: { policyRef: { name: "far-away" } } }), "vm"),
    drPolicy: policy === null ? undefined : parseDrPolicy(buildDrPolicy(scenario.spec, policy), "policy"),
    pair,
    previous,
    nodes: ["node-a", "node-b"].map((name) => ({ metadata: { name }, status: { conditions: [] } })),
    agents: [],
    settings: {},
    findVmi: () => undefined,
    nowMs: nowMs + afterMs,
  } as unknown as Observed;
  return reportRecovery(observed, viewPair(observed, pair));
}

/** The stored status, as a later reconcile reads it. */
function buildPreviousStatus({ couriers }: Scenario): Partial<ProtectedVmStatus> {
  const reported = report({ ...(couriers === undefined ? {} : { couriers }) });
  const condition = { type: "RecoveryPointFresh", lastTransitionTime: at, ...reported?.verdict } as const;
  return { disasterRecovery: reported?.status, conditions: [condition] } as Partial<ProtectedVmStatus>;
}

test("the status has the points, their age and what is not sent yet", () => {
  const { verdict, status } = report() ?? {};
  expect(verdict).toMatchObject({ status: "True", reason: "Fresh" });
  expect(status).toEqual({
    policy: "far-away",
    objectiveSeconds: 60,
    newestPoint: "2026-01-31T08:29:20Z",
    ageSeconds: 95,
    backlogBytes: 4_194_304,
    notFrozen: courierStatus.notFrozen,
    notTogether: courierStatus.notTogether,
    lastTest: courierStatus.lastTest,
    fullInDays: 3,
    points: courierStatus.points,
    countedSince: "2026-01-31T08:30:00Z",
  });
});

const first = { ...fresh, fresh: undefined, ageSeconds: undefined, state: "copying", points: [] };

test.each<[string, Scenario, string]>([
  ["the line is too slow", { couriers: [undefined, courierStatus] }, "False LinkTooSlow"],
  ["nothing is known to stand in the way", { couriers: [{ ...fresh, fresh: false }] }, "False Late"],
  ["everything is sent for the first time", { couriers: [first] }, "False FirstCopy"],
  [
    "the first copy does not get through",
    { couriers: [{ ...first, trouble: { reason: "VaultFull", message: "" } }] },
    "False VaultFull",
  ],
  ["the VM is shut down", { isShutDown: true, couriers: [] }, "Unknown NotRunning"],
  [
    "its last writes cannot be sent",
    { isShutDown: true, couriers: [{ ...first, trouble: { reason: "VaultFull", message: "" } }] },
    "False VaultFull",
  ],
  ["no agent has said anything", { couriers: [] }, "Unknown NotReported"],
  ["there is no such policy", { policy: null }, "False PolicyNotFound"],
  [
    "the policy is for other namespaces",
    { spec: { allowedNamespaces: ["bank"] }, recovery: undefined },
    "False PolicyNotAllowed",
  ],
  ["the policy was restricted while points are sent", { spec: { allowedNamespaces: ["bank"] } }, "True Fresh"],
  ["the policy is not ready", { policy: {}, recovery: undefined }, "False PolicyNotReady"],
  ["the certificate ended while points are sent", { policy: {} }, "True Fresh"],
  [
    "another site runs the guest, which one of two couriers knows",
    { couriers: [{ ...fresh, trouble: { reason: "Superseded", message: "" } }, fresh] },
    "False Superseded",
  ],
  ["two couriers report, and one has heard of a later point", { couriers: [courierStatus, withLater()] }, "True Fresh"],
])("%s", (_when, scenario, expected) => {
  const { verdict } = report(scenario) ?? {};
  expect(`${verdict?.status ?? ""} ${verdict?.reason ?? ""}`).toBe(expected);
});

function withLater(): Json {
  const [newest, ...others] = courierStatus.points;
  return { ...fresh, points: [{ ...newest, number: 8 }, newest, ...others] };
}

describe("while another site runs the guest", () => {
  const away = { state: "standsStill", backlogBytes: 0, points: [], trouble: { reason: "Superseded", message: "ada" } };

  test("the points and the last test stay listed, although no side has received them since it started", () => {
    const { verdict, status } = report({ couriers: [away, away], previous: buildPreviousStatus({}) }) ?? {};
    expect(verdict?.reason).toBe("Superseded");
    expect(status).toMatchObject({ points: courierStatus.points, lastTest: courierStatus.lastTest });
  });

  test("the report of the side that is failing back takes precedence", () => {
    const returns = { ...away, state: "copying", trouble: { reason: "Superseded", message: "disk root is full" } };
    expect(report({ couriers: [away, returns] })?.verdict).toMatchObject({
      reason: "Superseded",
      message: textWith("disk root is full"),
    });
  });
});

describe("while the other side begins to send the points", () => {
  const begins = { ...first, state: "connecting" };

  test.each([{ couriers: [] }, { couriers: [begins] }])(
    "points that were new enough stay so for a while",
    (silence) => {
      const previous = buildPreviousStatus({});
      const soon = report({ ...silence, previous, afterMs: 60_000 });
      expect(soon?.verdict.reason).toBe("Fresh");
      expect(soon?.status).toMatchObject({ newestPoint: "2026-01-31T08:29:20Z", points: courierStatus.points });
      // The newest one is 140 s old by then, and checked again when it is 180 s.
      expect(soon?.settlesInMs).toBe(80_000);
      expect(report({ ...silence, previous, afterMs: 140_001 })?.verdict.status).not.toBe("True");
    },
  );

  test("the reason for late points is retained, so the condition does not flap", () => {
    const previous = buildPreviousStatus({ couriers: [courierStatus] });
    expect(report({ couriers: [], previous })?.verdict).toMatchObject({ status: "False", reason: "LinkTooSlow" });
    expect(report({ couriers: [first], previous })?.verdict.reason).toBe("Late");
  });
});
