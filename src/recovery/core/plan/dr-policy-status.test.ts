import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildNode, buildPod } from "../../../../test/fixtures/ui/doctor-facts.ts";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../../test/fixtures/api/guest-pair-rows.ts";
import { buildDrPolicy, courierStatus, recoveryStatus } from "../../../../test/fixtures/cluster/resources.ts";
import { parseDrPolicy } from "../../../api/dr-policy.ts";
import type { ProtectedVmStatus } from "../../../api/protected-vm.ts";
import type { ClusterNode } from "../../../cluster/core/objects/cluster-objects.ts";
import { type ObservedPolicy, planDrPolicyStatus, type PolicyGuest } from "./dr-policy-status.ts";

const nowMs = Date.parse("2026-01-31T08:30:00Z");
const at = new Date(nowMs).toISOString();

function buildGuest(
  name: string,
  reason: string,
  { node = "node-a", trouble = undefined as object | undefined, ageSeconds = 40 } = {},
): PolicyGuest {
  const status = reason === "Fresh" ? "True" : "False";
  const condition = { type: "RecoveryPointFresh", status, reason, message: "", lastTransitionTime: at };
  const side = {
    ...buildReportedSide(node, buildReport()),
    courier: { ...courierStatus, trouble },
  };
  return {
    name: `shop/${name}`,
    status: { conditions: [condition], disasterRecovery: { ...recoveryStatus, ageSeconds } } as ProtectedVmStatus,
    pair: { status: { sides: [side] } } as PolicyGuest["pair"],
  };
}

const unreachable = { trouble: { reason: "VaultUnreachable", message: "connection refused" } };

function plan(difference: Partial<ObservedPolicy>) {
  return planDrPolicyStatus({
    drPolicy: parseDrPolicy(buildDrPolicy(), "policy"),
    previous: undefined,
    credentials: { tag: "usable", expiresAtMs: nowMs + 31 * 86_400_000 },
    guests: [],
    nodes: ["node-a", "node-b"].map((name) => buildNode(name) as unknown as ClusterNode),
    agents: ["node-a", "node-b"].map((node) => buildPod("agent", node)),
    nowMs,
    ...difference,
  });
}

const formatConditions = (difference: Partial<ObservedPolicy>): readonly string[] =>
  (plan(difference).conditions ?? []).map(({ type, status, reason }) => `${type} ${status} ${reason}`);

test("an unused policy is ready, and reports nothing about points", () => {
  expect(formatConditions({})).toEqual([
    "Ready True Usable",
    "Reconciling False Settled",
    "Stalled False NotStalled",
    "TargetReachable Unknown NotReported",
    "RecoveryPointsFresh Unknown NoGuests",
    "StorageSufficient Unknown NotReported",
    "RecoveryTested Unknown NotTested",
  ]);
  expect(plan({})).toMatchObject({ certificateEndsAt: "2026-03-03T08:30:00Z", guests: { count: 0, fresh: 0 } });
});

test("an unusable Secret stalls the policy with the validation message", () => {
  const credentials = { tag: "unusable", reason: "SecretNotFound", message: "there is no Secret" } as const;
  expect(formatConditions({ credentials }).slice(0, 3)).toEqual([
    "Ready False Stalled",
    "Reconciling False Settled",
    "Stalled True SecretNotFound",
  ]);
  expect(plan({ credentials }).certificateEndsAt).toBeUndefined();
});

test("it sums its guests up, and names those whose points are late", () => {
  const off = buildGuest("off", "NotRunning");
  const guests = [buildGuest("web", "Fresh"), buildGuest("db", "LinkTooSlow", { ageSeconds: 95 }), off];
  const { conditions, ...status } = plan({ guests });
  // Each guest met its RPO for 25.5 of the 28 observed minutes.
  expect(status).toMatchObject({
    guests: { count: 3, fresh: 1 },
    oldestPointSeconds: 95,
    withinObjectivePercent: 91.07,
  });
  expect(conditions?.[4]).toMatchObject({
    reason: "Late",
    message: expect.stringMatching(/^shop\/db [(]LinkTooSlow[)]:/),
  });
  expect(formatConditions({ guests: [guests[0] ?? off, off] })[4]).toBe("RecoveryPointsFresh True Fresh");
});

test("a node that cannot reach the vault is named only while it is available", () => {
  const guests = [buildGuest("web", "Fresh", { node: "node-b", ...unreachable }), buildGuest("db", "Fresh")];
  expect(plan({ guests }).conditions?.[3]).toMatchObject({
    reason: "Unreachable",
    message: textWith("vault.example.org:7443", "node-b", "connection refused"),
  });
  const nodes = [buildNode("node-a"), buildNode("node-b", { ready: "Unknown" })] as unknown as readonly ClusterNode[];
  expect(formatConditions({ guests, nodes })[3]).toBe("TargetReachable True Reachable");
});

test("the vault's condition is retained while the only guest's sender changes sides", () => {
  const guest = buildGuest("web", "Fresh");
  const side = buildReportedSide("node-a", buildReport());
  const between = { ...guest, pair: { status: { sides: [side] } } as PolicyGuest["pair"] };
  expect(formatConditions({ guests: [between] })[3]).toBe("TargetReachable Unknown NotReported");
  expect(formatConditions({ guests: [between], previous: plan({ guests: [guest] }) })[3]).toBe(
    "TargetReachable True Reachable",
  );
});

const passed = { at, passed: true, message: "port 80 answers" };

test.each([
  ["StorageSufficient True Sufficient", "Fresh", { fullInDays: undefined }],
  ["StorageSufficient False RunningOut", "Fresh", { fullInDays: 0 }],
  ["StorageSufficient False VaultFull", "VaultFull", {}],
  ["RecoveryTested True Passed", "Fresh", { lastTest: passed }],
  ["RecoveryTested False NotPassed", "Fresh", { lastTest: { ...passed, passed: false } }],
  ["RecoveryTested Unknown NotTested", "Fresh", { lastTest: undefined }],
])("[policy-vault-conditions] a policy reflects its vault's status: %s", (condition, reason, outlook) => {
  const guest = buildGuest("web", reason);
  const status = { ...guest.status, disasterRecovery: { ...recoveryStatus, ...outlook } } as ProtectedVmStatus;
  expect(formatConditions({ guests: [{ ...guest, status }] })).toContain(condition);
});

test("the condition for an untested guest explains that the chart's vault runs no tests by default", () => {
  const guest = buildGuest("web", "Fresh");
  const status = { ...guest.status, disasterRecovery: { ...recoveryStatus, lastTest: undefined } } as ProtectedVmStatus;
  const tested = plan({ guests: [{ ...guest, status }] }).conditions?.find(({ type }) => type === "RecoveryTested");
  expect(tested?.message).toEqual(textWith("web", "vault.tests.everyDays"));
});

test("a policy warns 30 days before its certificate expires, and stays ready", () => {
  const conditions = formatConditions({ credentials: { tag: "usable", expiresAtMs: nowMs + 30 * 86_400_000 } });
  expect(conditions).toEqual([...formatConditions({}), "CertificateExpiring True ExpiresSoon"]);
});
