import { expect, test } from "@jest/globals";
import { buildReport } from "../../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../../test/fixtures/api/guest-pair-rows.ts";
import { buildGuestPair } from "../../../../test/fixtures/cluster/resources.ts";
import { parseGuestPair } from "../../../api/guest-pair.ts";
import type { PairReport } from "../objects/cluster-objects.ts";
import { encodeNotes, NOTES_ANNOTATION } from "../objects/guest-notes.ts";
import { mayBeFailingOver, type PairView, viewPair } from "./pair-view.ts";
import type { Observed } from "./plan-types.ts";
import { explainStaleReport, findReportExpiry } from "./stale-report.ts";

const nowMs = Date.parse("2026-11-27T13:00:00Z");
const at = (offsetMs: number): string => new Date(nowMs + offsetMs).toISOString();

const isReady = (isTrue: boolean, forMs = 20_000): object => ({
  conditions: [{ type: "Ready", status: isTrue ? "True" : "Unknown", lastTransitionTime: at(-forMs) }],
});

/** Builds a view from the agents' last reports, the readiness of both nodes and its duration. */
function view(sides: readonly PairReport[], areReady = true, forMs = 20_000): PairView {
  const nodes = ["node-a", "node-b"].map((name) => ({ metadata: { name }, status: isReady(areReady, forMs) }));
  const agents = nodes.map(({ metadata }) => ({
    spec: { nodeName: metadata.name },
    metadata: {},
    status: isReady(true),
  }));
  const protectedVm = { metadata: { namespace: "shop", uid: "u" }, spec: { failover: { isolateAfterFaults: 3 } } };
  const observed = { protectedVm, nodes, agents, findVmi: () => undefined, nowMs } as unknown as Observed;
  return viewPair(observed, parseGuestPair(buildGuestPair({}, { sides }), "pair"));
}

const inSync = { type: "InSync", status: "True", reason: "Protected", message: "", lastTransitionTime: at(0) } as const;

const report = (node: string, reported: Parameters<typeof buildReport>[0], ageMs: number): PairReport => ({
  ...buildReportedSide(node, buildReport({ primaryNode: "node-a", ...reported })),
  reportedAt: at(-ageMs),
});

test("an in-sync standby counts even if its node is NotReady and its report is old", () => {
  const primary = { ...report("node-a", {}, 5_000), conditions: [inSync] };
  const seen = view([primary, report("node-b", { role: "standby" }, 90_000)], false);
  expect(seen).toMatchObject({ isInSync: true, primary: { node: "node-a" }, standby: { node: "node-b" } });
});

test.each([
  { forMs: 2_000, ageMs: 90_000, runs: "node-a" },
  { forMs: 20_000, ageMs: 90_000, runs: undefined },
  { forMs: -365 * 86_400_000, ageMs: 90_000, runs: undefined },
  { forMs: 40_000, ageMs: 65_000, runs: "node-a" },
])(
  "after an outage of the API server, its nodes NotReady for $forMs ms, $ageMs after its report: the guest runs on $runs",
  ({ forMs, ageMs, runs }) => {
    const primary = { ...report("node-a", {}, ageMs), conditions: [inSync] };
    const seen = view([primary, report("node-b", { role: "standby" }, 90_000)], false, forMs);
    expect(seen.primary?.node).toBe(runs);
  },
);

test.each([
  { when: "all is well", state: "holding", is: false },
  { when: "the standby asks for the VM", state: "asking", is: true },
  { when: "the standby asks in vain, because the primary runs alone", state: "asking", isInSync: false, is: false },
  { when: "the standby resumes the VM in the next term", state: "activating", term: 9, is: true },
  { when: "the standby waits for the next term's primary", state: "waiting", term: 9, is: false },
  { when: "the primary has not reported since its node was lost", state: "holding", areReady: false, is: true },
  { when: "only the kubelets are gone", state: "holding", areReady: false, ageMs: 19_000, is: false },
  { when: "the standby asked long ago, and is lost", state: "asking", areReady: false, ageMs: 0, is: false },
] as const)("the VM may be failing over if $when: $is", (row) => {
  const { state, term, isInSync, areReady, ageMs } = { term: 1, isInSync: true, areReady: true, ageMs: 20_000, ...row };
  const primary = { ...report("node-a", { term: 1 }, ageMs), conditions: isInSync ? [inSync] : [] };
  const standby = report("node-b", { role: "standby", state, term }, 90_000);
  expect(mayBeFailingOver(view([primary, standby], areReady))).toBe(row.is);
});

test("an unresponsive side is not a standby unless the primary is in sync with it", () => {
  const primary = { ...report("node-a", { state: "alone" }, 5_000), conditions: [] };
  expect(view([primary, report("node-b", { role: "standby" }, 90_000)], false).standby).toBeUndefined();
});

test.each([
  {
    when: "the engine that ran the guest is being replaced",
    reported: { role: "starting", state: "stopping" },
    is: true,
  },
  { when: "it was fenced, for the other side has the guest", reported: { role: "fenced", state: "ended" }, is: true },
  { when: "the other side is on its way to run it", reported: { role: "standby", state: "activating" }, is: true },
  { when: "a standby waits", reported: { role: "standby", state: "waiting" }, is: false },
] as const)("between two engines: $when", ({ reported, is }) => {
  const waiting = report("node-b", { role: "standby", state: "waiting" }, 1_000);
  expect(view([report("node-a", reported, 1_000), waiting]).isInTransition).toBe(is);
  // An old report does not indicate a transition.
  expect(view([report("node-a", reported, 60_000), waiting]).isInTransition).toBe(false);
});

test("a side that requests a new QEMU cannot resume the guest", () => {
  const requesting = {
    ...report("node-a", { role: "starting", state: "running" }, 1_000),
    wantedShape: "primary" as const,
  };
  expect(view([requesting]).isInTransition).toBe(false);
});

test.each([
  { when: "its node is cordoned", isCordoned: true, drained: ["uid-1"], isEvacuated: true },
  { when: "the drain was cancelled", isCordoned: false, drained: ["uid-1"], isEvacuated: false },
  { when: "nobody has drained the node", isCordoned: false, drained: [], isEvacuated: true },
])(
  "a VMI that KubeVirt marks for eviction, when $when: evacuated $isEvacuated",
  ({ isCordoned, drained, isEvacuated }) => {
    const node = { metadata: { name: "node-a" }, spec: { unschedulable: isCordoned }, status: isReady(true) };
    const observed = {
      protectedVm: { metadata: { namespace: "shop", uid: "u" }, spec: { failover: { isolateAfterFaults: 3 } } },
      nodes: [node],
      agents: [],
      nowMs,
      settings: { renewsLaunchers: true },
      launchers: [],
      findVmi: () => ({ metadata: { name: "web", uid: "uid-1" }, status: { evacuationNodeName: "node-a" } }),
    } as unknown as Observed;
    const pair = parseGuestPair(buildGuestPair(), "pair");
    const annotations = { [NOTES_ANNOTATION]: encodeNotes({ first: "node-a", machine: {}, drained }, undefined) };
    const noted = { ...pair, metadata: { ...pair.metadata, annotations } };
    expect(viewPair(observed, noted).sides[0]).toMatchObject({ node: "node-a", isEvacuated });
  },
);

test.each([
  { when: "a drain wants it to go", isCordoned: true, isEvacuated: true },
  { when: "KubeVirt evicts it for its launcher, which is renewed in turn", isCordoned: false, isEvacuated: false },
  { when: "KubeVirt does, and nobody renews it", isCordoned: false, renews: false, isEvacuated: true },
])("an instance with an outdated launcher: $when", ({ isCordoned, renews = true, isEvacuated }) => {
  const node = { metadata: { name: "node-a" }, spec: { unschedulable: isCordoned }, status: isReady(true) };
  const labels = { "kubevirt.io/outdatedLauncherImage": "" };
  const vmi = { metadata: { name: "web", labels }, status: { evacuationNodeName: "node-a" } };
  const observed = {
    protectedVm: { metadata: { namespace: "shop", uid: "u" }, spec: { failover: { isolateAfterFaults: 3 } } },
    nodes: [node],
    agents: [],
    launchers: [],
    findVmi: () => vmi,
    nowMs,
    settings: { renewsLaunchers: renews },
  } as unknown as Observed;
  const [side] = viewPair(observed, parseGuestPair(buildGuestPair(), "pair")).sides;
  expect(side).toMatchObject({ node: "node-a", isOutdated: true, isEvacuated });
});

test("the report from a node that is not Ready is current only if it was written since", () => {
  const explain = (ageMs: number) => explainStaleReport(view([report("node-a", {}, ageMs)], false, 20_000), { nowMs });
  expect(explain(5_000)).toBeUndefined();
  expect(explain(30_000)).toContain("node-a");
});

test("a node that is marked as not Ready right after an outage of the API server does not make its report stale", () => {
  const seen = view([report("node-a", {}, 90_000)], false, 2_000);
  expect(explainStaleReport(seen, { nowMs, leadingSinceMs: nowMs - 5_000 })).toBeUndefined();
});

test("a report is checked again at the moment when it becomes stale", () => {
  const seen = view([report("node-a", {}, 90_000)]);
  const expiresAtMs = nowMs + (findReportExpiry(seen, nowMs) ?? NaN);
  expect(explainStaleReport(seen, { nowMs: expiresAtMs - 1 })).toBeUndefined();
  expect(explainStaleReport(seen, { nowMs: expiresAtMs })).toContain("last reported");
  expect(findReportExpiry(seen, expiresAtMs)).toBeUndefined();
});
