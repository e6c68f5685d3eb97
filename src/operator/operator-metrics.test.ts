import { expect, test } from "@jest/globals";
import { buildNode, buildPod } from "../../test/fixtures/ui/doctor-facts.ts";
import { buildPairOn, type PairOn } from "../../test/fixtures/cluster/pairs-on.ts";
import { parsePrometheusText } from "../../test/fixtures/monitoring/prometheus-text.ts";
import type { ProtectedVmStatus } from "../api/protected-vm.ts";
import { OperatorMetrics, type OperatorView } from "./operator-metrics.ts";

const at = "2026-12-22T12:00:00Z";
const nodes = ["node-a", "node-b"].map((name) => buildNode(name));
const baseline: OperatorView = {
  waitingCount: 0,
  failingCount: 0,
  protectedVms: [],
  drPolicies: [],
  pairs: [],
  nodes,
  agents: ["node-a", "node-b"].map((node) => buildPod("agent", node)),
};

function read(view: Partial<OperatorView>, family: string): readonly string[] {
  const text = new OperatorMetrics().format({ ...baseline, ...view });
  const { samples = [] } = parsePrometheusText(text).get(family) ?? {};
  return samples
    .filter(({ value, labels }) => value > 0 || labels["state"] === undefined)
    .map(({ labels, value }) => `${Object.values(labels).join(" ")} ${value}`);
}

/** A guest that ran on node-a, with its agents' last reports and the operator's status. */
function buildGuest(pair: PairOn, reason: string, status: Partial<ProtectedVmStatus> = {}): Partial<OperatorView> {
  const found = buildPairOn("web", pair);
  const ready = { type: "Ready", status: "False", reason, message: "", lastTransitionTime: at } as const;
  const protectedVm = {
    metadata: { namespace: "shop", name: "web" },
    status: { guest: found.metadata.name, term: 3, conditions: [ready], ...status },
  };
  return { pairs: [found], protectedVms: [protectedVm] };
}

/** A guest in this phase of its live protection, as the agent of node-a reports it. */
function buildMigrating(phase: string): Partial<OperatorView> {
  const { pairs: [pair] = [], ...view } = buildGuest({ isNew: true }, "Creating");
  const sides = [{ node: "node-a", role: "starting", term: 0, liveProtection: { attempt: "1", phase } }];
  const spec = { ...pair?.spec, liveProtection: { attempt: "1", sourceNode: "node-a", maxPauseMs: 300 } };
  return { ...view, pairs: [{ ...pair, spec, status: { sides } }] as never };
}

const runsOn = "node-a";
const primary = { node: runsOn, vmi: { namespace: "shop", name: "web" } };

test.each<[string, Partial<OperatorView>, readonly string[]]>([
  ["runs", buildGuest({ runsOn }, "Protected", { primary }), ["shop web web-0a1b2c3d node-a 1"]],
  ["runs alone", buildGuest({ runsOn }, "Unprotected", { primary }), ["shop web web-0a1b2c3d node-a 1"]],
  ["is not reported from a dead node", { ...buildGuest({ runsOn }, "NotReported", { primary }), nodes: [] }, []],
  ["has lost both nodes", buildGuest({ runsOn }, "Stalled"), ["shop web web-0a1b2c3d node-a 0"]],
  ["is not restarted yet", buildGuest({ runsOn }, "NotRunning", { primary }), ["shop web web-0a1b2c3d node-a 0"]],
  ["shut itself down", buildGuest({ isShutDown: true }, "NotRunning"), []],
  [
    "starts after a stop",
    buildGuest({ runsOn }, "NotRunning", { power: { phase: "Starting", message: "starting" } }),
    [],
  ],
  ["was never started", buildGuest({ isNew: true }, "Creating", { term: undefined }), []],
  ["is copied while it runs", buildMigrating("Memory"), []],
  ["is paused in its cutover", buildMigrating("Switch"), ["shop web web-0a1b2c3d node-a 0"]],
  ["is being deleted", buildGuest({ runsOn }, "Deleting"), []],
])("a guest that %s", (_what, view, expected) => {
  expect(read(view, "twinrun_protected_vm_running")).toEqual(expected);
});

test.each<[string, Partial<OperatorView>, string]>([
  ["is well", {}, "Ready"],
  ["is not Ready", { nodes: [buildNode("node-a", { ready: "Unknown" })] as OperatorView["nodes"] }, "NotReady"],
  ["is gone", { nodes: [] }, "NotReady"],
  ["has no agent", { agents: [] }, "AgentMissing"],
  [
    "is switched off for maintenance",
    {
      nodes: [
        buildNode("node-a", {
          ready: "Unknown",
          annotations: { "twinrun.dev/maintenance": JSON.stringify({ since: at }) },
        }),
      ] as OperatorView["nodes"],
    },
    "InMaintenance",
  ],
])("a node with a side that %s", (_what, view, state) => {
  const pairs = buildGuest({ runsOn }, "Protected").pairs ?? [];
  expect(read({ pairs: [...pairs, ...pairs], ...view }, "twinrun_node_sides")).toContain(`node-a ${state} 2`);
});

test.each<[string, string, readonly string[]]>([
  ["are new enough", "Fresh", ["1", "0"]],
  ["are late", "VaultUnreachable", ["0", "0"]],
  ["are made elsewhere by now", "Superseded", ["0", "1"]],
  ["are copied for the first time", "FirstCopy", []],
])("recovery points that %s", (_what, reason, expected) => {
  const status = reason === "Fresh" ? "True" : "False";
  const condition = { type: "RecoveryPointFresh", status, reason, message: "", lastTransitionTime: at } as const;
  const disasterRecovery = { policy: "far-away", objectiveSeconds: 60, ageSeconds: 41 };
  const protectedVm = {
    metadata: { namespace: "shop", name: "web" },
    status: { conditions: [condition], disasterRecovery },
  };
  const view = { protectedVms: [protectedVm] };
  const found = ["fresh", "superseded"].flatMap((name) =>
    read(view, name === "fresh" ? "twinrun_recovery_point_fresh" : "twinrun_recovery_superseded"),
  );
  expect(found).toEqual(expected.map((value) => `shop web far-away ${value}`));
});
