/** The checks of `protect` and the console make the operator's placement decision. */
import { expect, test } from "@jest/globals";
import { buildClusterFacts, buildGuestFacts, buildNode } from "../../../../test/fixtures/ui/doctor-facts.ts";
import type { ProtectedVmSpec } from "../../../api/protected-vm.ts";
import type { Json } from "../../../lib/json-merge.ts";
import { known } from "../../../lib/known.ts";
import type { GuestFacts } from "./facts.ts";
import { checkGuest } from "./guest-checks.ts";

const REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution";
const named = { nodes: ["node-a", "node-b"] };
const selected = { nodeSelector: { pool: "vms" } };
const onNodeC = {
  affinity: {
    nodeAffinity: {
      [REQUIRED]: { nodeSelectorTerms: [{ matchExpressions: [{ key: "rack", operator: "In", values: ["2"] }] }] },
    },
  },
};
const byRack = (kind: string, app: string): Json => ({
  affinity: { [kind]: { [REQUIRED]: [{ topologyKey: "rack", labelSelector: { matchLabels: { app } } }] } },
});

/** Node-a and node-b share a rack. */
function listProblems(spec: Json, placement: ProtectedVmSpec["placement"], more: Partial<GuestFacts> = {}): string[] {
  const racks = Object.entries({ "node-a": "1", "node-b": "1", "node-c": "2" });
  const nodes = known(racks.map(([name, rack]) => buildNode(name, { labels: { rack, pool: "vms" } })));
  const head = { apiVersion: "v1", metadata: { namespace: "shop", name: "web" } };
  const template = { metadata: { labels: { app: "db" } }, spec };
  const guest = buildGuestFacts({
    vm: { ...head, kind: "ProtectedVM", spec: { virtualMachineRef: { name: "web" }, placement } },
    virtualMachine: known({ ...head, kind: "VirtualMachine", spec: { template } }),
    vmis: known([]),
    pair: { tag: "absent" },
    ...more,
  });
  return checkGuest(buildClusterFacts({ nodes }), guest)
    .findings.filter(({ check }) => ["Placement", "NodesAlike", "Restart"].includes(check))
    .filter(({ level }) => level === "failure" || level === "warning")
    .map(({ level, message }) => `${level}: ${message}`);
}

test.each([
  ["a node affinity", onNodeC, named, /^failure: node-a .*node affinity: rack In \(2\)/],
  ["a node affinity that leaves one node", onNodeC, selected, /^failure: 1 of the nodes .*node-b: .*node affinity/],
  [
    "an anti-affinity to its other replica",
    byRack("podAntiAffinity", "db"),
    named,
    /^failure: node-b: .*app=db by rack/,
  ],
  ["a CPU model that the nodes lack", { domain: { cpu: { model: "EPYC-Milan" } } }, named, /^failure: .*EPYC-Milan/],
  ["dedicated CPUs", { domain: { cpu: { dedicatedCpuPlacement: true } } }, selected, /^failure: .*CPU manager/],
])("a draft is refused for %s", (_, spec, placement, problem) => {
  expect(listProblems(spec, placement)[0]).toMatch(problem);
});

test("a selector passes if two of its nodes fit together", () => {
  expect(listProblems(byRack("podAntiAffinity", "db"), selected)).toEqual([]);
});

test("a pod affinity is refused only if all pods are known", () => {
  const spec = byRack("podAffinity", "cache");
  expect(listProblems(spec, named)).toEqual([]);
  expect(listProblems(spec, named, { placement: { pods: [] } })[0]).toMatch(/selects no pod in rack=1/);
});

test("a VM that runs where it could not have a replica needs a restart", () => {
  const metadata = { namespace: "shop", name: "web" };
  const spec = { domain: { devices: { autoattachPodInterface: false } }, nodeSelector: { rack: "1" } };
  const vmi = { apiVersion: "v1", kind: "VMI", metadata, spec, status: { phase: "Running", nodeName: "node-c" } };
  expect(listProblems(spec, selected, { vmis: known([vmi]) })).toEqual([
    expect.stringMatching(/while it runs: it runs on node-c, .*label rack=1/),
  ]);
});

test("a replica that runs against a rule is only a warning", () => {
  const placed = { pair: known({ apiVersion: "v1", kind: "GuestPair", metadata: { name: "web" } }) };
  expect(listProblems({ nodeSelector: { rack: "2" } }, named, placed)).toEqual([
    expect.stringMatching(/^warning: the replica on node-a could not start there again/),
    expect.stringMatching(/^warning: the replica on node-b /),
  ]);
});
