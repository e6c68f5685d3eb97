import { expect, test } from "@jest/globals";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../../test/fixtures/api/guest-pair-rows.ts";
import { buildGuestPair } from "../../../../test/fixtures/cluster/resources.ts";
import { parseGuestPair } from "../../../api/guest-pair.ts";
import { viewPair } from "../../../cluster/core/guest/pair-view.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { planStatus, planStatusEvents } from "./protected-vm-status.ts";

const nowMs = Date.parse("2026-11-27T13:00:00Z");
const at = new Date(nowMs).toISOString();
const ready = { conditions: [{ type: "Ready", status: "True", lastTransitionTime: "2026-11-27T12:00:00Z" }] };
const nodes = ["node-a", "node-b"].map((name) => ({ metadata: { name }, status: ready }));
const agents = nodes.map(({ metadata }) => ({ spec: { nodeName: metadata.name }, metadata: {}, status: ready }));
const message = "it changes 500 MiB/s of its memory, the standby takes 110 MiB/s";

test.each([
  { isInSync: "False", state: "syncing", how: "alone" },
  { isInSync: "True", state: "protected", how: "as in HighAvailability" },
] as const)("a guest that writes more than its standby takes is not ready, and runs $how", ({ isInSync, state }) => {
  const found = {
    type: "InSync",
    status: isInSync,
    reason: "NotConverging",
    message,
    lastTransitionTime: at,
  } as const;
  const reported = buildReport({ state, primaryNode: "node-a", outputMode: "leased" });
  const primary = { ...buildReportedSide("node-a", reported), reportedAt: at, conditions: [found] };
  const standby = buildReportedSide("node-b", buildReport({ role: "standby", primaryNode: "node-a" }));
  const pair = parseGuestPair(buildGuestPair({}, { sides: [primary, { ...standby, reportedAt: at }] }), "pair");
  const spec = {
    mode: "FaultTolerant",
    failover: { isolateAfterFaults: 3 },
    placement: {},
    storage: { first: {}, second: {} },
  };
  const observed = {
    protectedVm: { metadata: { namespace: "shop", name: "web", uid: "u" }, spec },
    nodes,
    agents,
    nowMs,
    settings: { namespace: "twinrun" },
    findVmi: () => undefined,
    neighbours: [],
    others: [],
    previous: undefined,
  } as unknown as Observed;
  const status = planStatus(observed, { guest: "web", view: viewPair(observed, pair), faults: [] });
  const conditions = status.conditions?.map(({ type, status, reason }) => [type, status, reason]);
  expect(conditions).toContainEqual(["Ready", "False", "NotConverging"]);
  expect(conditions).toContainEqual(["Reconciling", "True", "NotConverging"]);
  expect(conditions).toContainEqual(["InSync", isInSync, "NotConverging"]);
  expect(planStatusEvents(observed, status)).toContainEqual({
    type: "Warning",
    reason: "NotConverging",
    message: textWith("node-a", message),
  });
});
