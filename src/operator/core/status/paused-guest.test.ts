import { expect, test } from "@jest/globals";
import { type Names, textWith } from "../../../../test/fixtures/messages.ts";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../../test/fixtures/api/guest-pair-rows.ts";
import { buildGuestPair, buildProtectedVm } from "../../../../test/fixtures/cluster/resources.ts";
import { parseGuestPair } from "../../../api/guest-pair.ts";
import { parseProtectedVm } from "../../../api/protected-vm.ts";
import type { GuestState } from "../../../replication/core/assignment.ts";
import type { Observed } from "../../../cluster/core/guest/plan-types.ts";
import { viewPair } from "../../../cluster/core/guest/pair-view.ts";
import { planStatus } from "./protected-vm-status.ts";

const nowMs = Date.parse("2026-11-27T13:00:00Z");

test.each<{ guestState: GuestState | undefined; message: Names }>([
  { guestState: undefined, message: ["node-a", "node-b"] },
  {
    guestState: "Paused",
    message: ["node-a", "kubectl twinrun resume", "node-b"],
  },
  { guestState: "Asleep", message: ["node-a", "node-b"] },
])("[paused-status] a guest stays protected while it is not executing: $guestState", ({ guestState, message }) => {
  const reported = { primaryNode: "node-a", guestState };
  const inSync = {
    type: "InSync",
    status: "True",
    reason: "Protected",
    message: "",
    lastTransitionTime: new Date(nowMs).toISOString(),
  } as const;
  const sides = [
    { ...buildReportedSide("node-a", buildReport(reported)), conditions: [inSync] },
    buildReportedSide("node-b", buildReport({ primaryNode: "node-a", role: "standby", state: "holding" })),
  ].map((side) => ({ ...side, reportedAt: new Date(nowMs).toISOString() }));
  const nodes = ["node-a", "node-b"].map((name) => ({ metadata: { name }, status: { conditions: [] } }));
  const observed = {
    protectedVm: parseProtectedVm(buildProtectedVm(), "vm"),
    nodes,
    agents: [],
    neighbours: [],
    settings: { namespace: "twinrun" },
    findVmi: () => undefined,
    nowMs,
  } as unknown as Observed;
  const view = viewPair(observed, parseGuestPair(buildGuestPair({}, { sides }), "pair"));
  const status = planStatus(observed, { guest: "web", view, faults: [] });
  expect(status.conditions?.find(({ type }) => type === "Ready")).toMatchObject({
    status: "True",
    reason: "Protected",
    message: textWith(message),
  });
  expect(status.guestState).toBe(guestState);
});
