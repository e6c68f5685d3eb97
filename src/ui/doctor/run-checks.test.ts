/** False positives that doctor must avoid, and its checks of the nodes' settings. */
import { expect, test } from "@jest/globals";
import { buildReportedSide } from "../../../test/fixtures/api/guest-pair-rows.ts";
import { buildPairOn } from "../../../test/fixtures/cluster/pairs-on.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import {
  buildClusterFacts,
  buildGuestFacts,
  buildNode,
  healthyKubeVirt,
} from "../../../test/fixtures/ui/doctor-facts.ts";
import { nowMs } from "../../../test/fixtures/ui/vm-views.ts";
import type { Json } from "../../lib/json-merge.ts";
import { known } from "../../lib/known.ts";
import { checkCluster } from "./core/cluster-checks.ts";
import type { ClusterFacts } from "./core/facts.ts";
import type { FindingGroup } from "./core/findings.ts";
import { checkGuest } from "./core/guest-checks.ts";
import { runDoctorChecks } from "./run-checks.ts";
import type { DoctorContext } from "./doctor-context.ts";

const listProblems = (...groups: readonly FindingGroup[]): readonly string[] =>
  groups.flatMap(({ findings }) =>
    findings.filter(({ level }) => level !== "ok" && level !== "note").map(({ check }) => check),
  );

const context = {
  cluster: { read: () => Promise.resolve(undefined) },
  call: {},
  systemNamespace: "twinrun",
} as unknown as DoctorContext;
const absent = { tag: "absent" } as const;
const configuration = { developerConfiguration: { disabledFeatureGates: ["ImageVolume"] } };

test.each<[string, Partial<ClusterFacts>, readonly string[]]>([
  ["nothing else", {}, []],
  [
    "a missing feature gate",
    { kubevirts: known([{ ...healthyKubeVirt, spec: { configuration } }]) },
    ["HookAdmission"],
  ],
  ["a missing KubeVirt", { kubevirts: absent }, ["KubeVirt"]],
])("before the installation, doctor reports that once, and %s", async (_title, difference, others) => {
  const facts = buildClusterFacts({
    resources: known(new Set()),
    workloads: known([]),
    pods: known([]),
    certificates: known([]),
    drPolicies: absent,
    ...difference,
  });
  expect(listProblems(...(await runDoctorChecks(context, facts, absent)))).toEqual(["CustomResources", ...others]);
});

test("doctor does not refer to the findings of nodes that it does not list", () => {
  const nodes = known([{ ...buildNode("node-a"), metadata: { name: "node-a" } }]);
  const { findings } = checkCluster(buildClusterFacts({ nodes, pods: known([]) }));
  expect(findings.find(({ check }) => check === "FitNodes")?.remedy).toContain("kubevirt.io/schedulable");
});

test.each([
  ["LatencyWithinBound", "Unknown", "NoOutput", []],
  ["InSync", "Unknown", "NotReported", ["Agents"]],
  ["InSync", "False", "Unprotected", ["Agents"]],
] as const)("a standby's old report with %s=%s (%s) has the warnings %j", (type, status, reason, problems) => {
  const reportedAt = new Date(nowMs - 161_000).toISOString();
  const conditions = [{ type, status, reason, message: "", lastTransitionTime: reportedAt }];
  const side = { ...buildReportedSide("node-b", buildReport({ role: "standby" })), reportedAt, conditions };
  const pair = known({ ...buildPairOn("web", {}), status: { sides: [side] } });
  expect(listProblems(checkGuest(buildClusterFacts(), buildGuestFacts({ pair })))).toEqual(problems);
});

const graceful = { shutdownGracePeriod: "3m0s", shutdownGracePeriodCriticalPods: "1m0s" };
const abrupt = { shutdownGracePeriod: "0s", shutdownGracePeriodCriticalPods: "0s" };
const byPriority = { shutdownGracePeriodByPodPriority: [{ priority: 0, shutdownGracePeriodSeconds: 60 }] };
const root = { capacityBytes: 1e12, availableBytes: 4e11 };
const separate = { capacityBytes: 2e12, availableBytes: 4e11 };

test.each<[string, readonly string[], Json, Json]>([
  ["the guide's settings", [], graceful, separate],
  ["the defaults of k3s", ["NodeShutdown", "VolumeFileSystem"], abrupt, { ...root, availableBytes: 4.01e11 }],
  ["no time for critical pods", ["NodeShutdown"], { ...abrupt, shutdownGracePeriod: "30s" }, separate],
  ["no time for VMs", ["NodeShutdown"], { ...graceful, shutdownGracePeriod: "1m0s" }, separate],
  ["periods by priority", [], { ...abrupt, ...byPriority }, separate],
  ["two disks of one size", [], graceful, { ...root, availableBytes: 9e11 }],
])("a kubelet with %s has the warnings %j", async (_, problems, kubeletconfig, fileSystem) => {
  const volume = [
    { ...root, name: "private" },
    { ...fileSystem, pvcRef: { namespace: "shop", name: "web-system" } },
  ];
  const responses: Json = {
    "/api/v1/nodes/node-a/proxy/configz": { kubeletconfig },
    "/api/v1/nodes/node-a/proxy/stats/summary": {
      node: { fs: root },
      pods: [{ podRef: { name: "virt-launcher-web-x" }, volume }],
    },
  };
  const cluster = {
    read: () => Promise.resolve(undefined),
    readPath: (path: string) => Promise.resolve(responses[path]),
  };
  const node = buildNode("node-a");
  const status = { ...node.status, daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } } };
  const facts = buildClusterFacts({ nodes: known([{ ...node, status }]) });
  const groups = await runDoctorChecks({ ...context, cluster } as unknown as DoctorContext, facts, absent);
  expect(listProblems(...groups.filter(({ subject }) => subject === "Node node-a"))).toEqual(problems);
});

test("doctor reads a k3s node's clock from its Lease, and the expiry of its certificates from its events", async () => {
  const expiry = { reason: "CertificateExpirationWarning", message: "CN=kubelet expired at 2020-01-01T00:00:00Z" };
  const cluster = {
    read: ({ namespace }: { namespace?: string }) =>
      Promise.resolve(namespace === "kube-node-lease" ? { spec: { renewTime: "2020-01-01T00:00:00Z" } } : undefined),
    readPath: () => Promise.resolve({ kubeletconfig: graceful }),
    list: () => Promise.resolve({ items: [expiry] }),
  };
  const node = buildNode("node-a");
  const nodeInfo = { ...node.status?.nodeInfo, kubeletVersion: "v1.34.4+k3s1" };
  const status = { ...node.status, nodeInfo, daemonEndpoints: { kubeletEndpoint: { Port: 10_250 } } };
  const facts = buildClusterFacts({ nodes: known([{ ...node, status }]) });
  const groups = await runDoctorChecks({ ...context, cluster } as unknown as DoctorContext, facts, absent);
  const problems = listProblems(...groups.filter(({ subject }) => subject === "Node node-a"));
  expect(problems).toEqual(["Clock", "ClusterCertificates"]);
});

test.each([
  [1, {}, expect.stringContaining('{"spec":{"infra":{"nodePlacement":{}}}}')],
  [1, { infra: { nodePlacement: {} } }, undefined],
  [3, {}, undefined],
])("KubeVirt's placement, with %d control plane nodes and %j", (count, spec, remedy) => {
  const labels = { "node-role.kubernetes.io/control-plane": "" };
  const nodes = ["a", "b", "c"].map((name, index) => ({
    ...buildNode(name),
    metadata: { name, labels: index < count ? labels : {} },
  }));
  const kubevirts = known([{ ...healthyKubeVirt, spec: { ...healthyKubeVirt.spec, ...spec } }]);
  const { findings } = checkCluster(buildClusterFacts({ nodes: known(nodes), kubevirts }));
  expect(findings.find(({ check }) => check === "KubeVirtPlacement")?.remedy).toEqual(remedy);
});
