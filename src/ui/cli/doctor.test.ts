/** Doctor's checks: each case changes one thing in a healthy cluster. */
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import type { Json } from "../../lib/json-merge.ts";
import { describe, expect, test } from "@jest/globals";
import {
  buildClusterFacts,
  buildEtcdMember,
  buildGuestFacts,
  buildNode,
  buildObject,
  buildPod,
  buildWorkload,
  healthyKubeVirt,
  healthyWorkloads,
} from "../../../test/fixtures/ui/doctor-facts.ts";
import { buildReport } from "../../../test/fixtures/replication/engine-report.ts";
import { buildReportedSide } from "../../../test/fixtures/api/guest-pair-rows.ts";
import { buildPairOn } from "../../../test/fixtures/cluster/pairs-on.ts";
import { buildSeenFault } from "../../../test/fixtures/cluster/resources.ts";
import { buildVmView, healthyConditions, buildCondition, nowMs } from "../../../test/fixtures/ui/vm-views.ts";
import { checkCluster } from "../doctor/core/cluster-checks.ts";
import type { ClusterFacts, GuestFacts } from "../doctor/core/facts.ts";
import { type Finding, hasFailure } from "../doctor/core/findings.ts";
import { checkGuest } from "../doctor/core/guest-checks.ts";
import { known } from "../../lib/known.ts";
import type { VmiView } from "../../cluster/core/objects/object-views.ts";
import { checkNodes } from "../doctor/core/node-checks.ts";

const isPassing = (level: Finding["level"]): boolean => level === "ok" || level === "note";
const listProblems = (findings: readonly Finding[]): readonly Finding[] =>
  findings.filter(({ level }) => !isPassing(level));

test("a healthy cluster has no warnings", () => {
  const groups = [
    checkCluster(buildClusterFacts()),
    ...checkNodes(buildClusterFacts()),
    checkGuest(buildClusterFacts(), buildGuestFacts()),
  ];
  expect(groups.flatMap(({ findings }) => listProblems(findings))).toEqual([]);
  expect(hasFailure(groups)).toBe(false);
});

type ExpectedFinding = {
  readonly when: string;
  readonly level: Finding["level"];
  readonly check: string;
  readonly message: Names;
  readonly remedy?: Names;
};

function expectFinding(findings: readonly Finding[], { level, check, message, remedy }: ExpectedFinding): void {
  const wrong = listProblems(findings);
  expect(wrong.map((finding) => `${finding.level} ${finding.check}`)).toEqual([`${level} ${check}`]);
  expect(wrong[0]?.message).toEqual(textWith(message));
  if (remedy !== undefined) {
    expect(wrong[0]?.remedy).toEqual(textWith(remedy));
  }
}

const kubevirt = (configuration: Json, version = "v1.9.0"): Partial<ClusterFacts> => ({
  kubevirts: known([
    { ...healthyKubeVirt, spec: { configuration }, status: { observedKubeVirtVersion: version, phase: "Deployed" } },
  ]),
});
const gates = { developerConfiguration: { featureGates: ["Sidecar"], disabledFeatureGates: ["ImageVolume"] } };
const profile = (customProfile: Json): Json => ({
  ...gates,
  seccompConfiguration: { virtualMachineInstanceProfile: { customProfile } },
});
const without = (component: string): Partial<ClusterFacts> => ({
  workloads: known(
    healthyWorkloads.filter(({ metadata }) => metadata.labels?.["app.kubernetes.io/component"] !== component),
  ),
});
const instead = (component: string, difference: Parameters<typeof buildWorkload>[1]): Partial<ClusterFacts> => ({
  workloads: known(
    healthyWorkloads.map((each) =>
      each.metadata.labels?.["app.kubernetes.io/component"] === component ? buildWorkload(component, difference) : each,
    ),
  ),
});
const certificate = (fromDays: number, untilDays: number): Partial<ClusterFacts> => ({
  certificates: known([
    {
      name: "twinrun-ca/ca.crt",
      validFromMs: nowMs + fromDays * 86_400_000,
      validUntilMs: nowMs + untilDays * 86_400_000,
    },
  ]),
});
const members = (...given: NonNullable<Parameters<typeof buildEtcdMember>[1]>[]): Partial<ClusterFacts> => ({
  workloads: known([
    ...healthyWorkloads.filter(({ kind }) => kind !== "StatefulSet"),
    ...given.map((each, index) => buildEtcdMember(index, each)),
  ]),
});
const quorumArgs = ["--store=etcd:https://etcd-0:2379"];

describe("of the cluster", () => {
  test.each<ExpectedFinding & { readonly facts: Partial<ClusterFacts> }>([
    {
      when: "an old Kubernetes",
      facts: { kubernetesVersion: known("v1.31.2") },
      level: "failure",
      check: "Kubernetes",
      message: /v1[.]31[.]2/,
      remedy: /1[.]32/,
    },
    {
      when: "no definitions",
      facts: { resources: known(new Set(["protectedvms.twinrun.dev"])) },
      level: "failure",
      check: "CustomResources",
      message: /guestpairs/,
      remedy: /twinrun install/,
    },
    {
      when: "no KubeVirt",
      facts: { kubevirts: { tag: "absent" } },
      level: "failure",
      check: "KubeVirt",
      message: [],
      remedy: /install/,
    },
    {
      when: "[doctor-old-kubevirt] an old KubeVirt",
      facts: kubevirt(gates, "v1.3.1"),
      level: "failure",
      check: "KubeVirt",
      message: /v1[.]3[.]1/,
      remedy: /upgrade/,
    },
    {
      when: "no gate",
      facts: kubevirt({ developerConfiguration: { featureGates: ["HostDisk"] } }, "v1.8.2"),
      level: "failure",
      check: "HookAdmission",
      message: "Sidecar",
      remedy: /"featureGates":\["HostDisk","Sidecar"\]/,
    },
    {
      when: "a gate that is disabled",
      facts: kubevirt({
        developerConfiguration: { featureGates: ["Sidecar"], disabledFeatureGates: ["Sidecar", "ImageVolume"] },
      }),
      level: "failure",
      check: "HookAdmission",
      message: /off/,
    },
    {
      when: "no binding where one is wanted",
      facts: instead("operator", { args: ["--hook-mode=NetworkBinding", "--hook-image=registry.example/hook:1"] }),
      level: "failure",
      check: "HookAdmission",
      message: [],
      remedy: /"twinrun":\{"sidecarImage":"registry[.]example[/]hook:1","domainAttachmentType":"managedTap"\}/,
    },
    {
      when: "nothing of Twinrun",
      facts: { workloads: known([]) },
      level: "failure",
      check: "Installation",
      message: /namespace twinrun/,
      remedy: /--system-namespace/,
    },
    {
      when: "an operator that is down",
      facts: instead("operator", { status: {} }),
      level: "failure",
      check: "Operator",
      message: [],
      remedy: /kubectl get pods -n twinrun/,
    },
    {
      when: "one operator",
      facts: instead("operator", { status: { readyReplicas: 1 } }),
      level: "warning",
      check: "Operator",
      message: [],
    },
    {
      when: "no quorum",
      facts: instead("quorum", { args: quorumArgs, status: {} }),
      level: "failure",
      check: "Quorum",
      message: [],
    },
    {
      when: "a store that cannot be told",
      facts: instead("quorum", {}),
      level: "unknown",
      check: "QuorumStore",
      message: [],
    },
    {
      when: "[doctor-etcd-majority] etcd without a majority, though the first member is well",
      facts: members({ ready: 1 }, { ready: 0 }, { ready: 0 }),
      level: "failure",
      check: "QuorumStore",
      message: /1 of 3/,
    },
    {
      when: "etcd whose other members were scaled to nothing",
      facts: members({ ready: 1 }, { ready: 0, replicas: 0 }, { ready: 0, replicas: 0 }),
      level: "failure",
      check: "QuorumStore",
      message: /1 of 3/,
    },
    {
      when: "[doctor-etcd-member] etcd whose first member alone is away",
      facts: members({ ready: 0 }, { ready: 1 }, { ready: 1 }),
      level: "warning",
      check: "QuorumStore",
      message: /2 of 3/,
    },
    {
      when: "etcd that somebody deleted a member of",
      facts: members({ ready: 1 }, { ready: 1 }),
      level: "warning",
      check: "QuorumStore",
      message: /2 of 3/,
    },
    {
      when: "the chart's etcd gone altogether",
      facts: members(),
      level: "failure",
      check: "QuorumStore",
      message: /0 of 3/,
    },
    {
      when: "[doctor-image-volumes] image volumes that Kubernetes drops",
      facts: kubevirt({ developerConfiguration: { featureGates: ["Sidecar"] } }),
      level: "warning",
      check: "ImageVolume",
      message: /v1[.]34[.]4/,
      remedy: /"disabledFeatureGates":\["ImageVolume"\]/,
    },
    {
      when: "[doctor-binding-gate] a network binding without its gate",
      facts: {
        ...kubevirt({ network: { binding: { twinrun: {} } } }, "v1.4.1"),
        ...instead("operator", { args: ["--hook-mode=NetworkBinding"] }),
      },
      level: "failure",
      check: "HookAdmission",
      message: /NetworkBindingPlugins/,
      remedy: /1[.]5/,
    },
    {
      when: "a node without agent",
      facts: instead("agent", { kind: "DaemonSet", status: { numberReady: 2, desiredNumberScheduled: 3 } }),
      level: "warning",
      check: "Agents",
      message: /2 of 3/,
    },
    {
      when: "no agents",
      facts: instead("agent", { kind: "DaemonSet", status: {} }),
      level: "failure",
      check: "Agents",
      message: [],
    },
    {
      when: "an upgrade under way",
      facts: instead("agent", {
        kind: "DaemonSet",
        metadata: {
          name: "a",
          labels: { "app.kubernetes.io/component": "agent", "app.kubernetes.io/version": "0.2.0" },
        },
      }),
      level: "warning",
      check: "Versions",
      message: ["0.1.0", "0.2.0"],
    },
    {
      when: "one node",
      facts: { nodes: known([buildNode("node-a")]) },
      level: "failure",
      check: "FitNodes",
      message: "1",
    },
    {
      when: "nodes that may not be read",
      facts: { nodes: { tag: "unknown", why: "forbidden" } },
      level: "unknown",
      check: "FitNodes",
      message: /forbidden/,
    },
    {
      when: "a certificate that has ended",
      facts: certificate(-365, -1),
      level: "failure",
      check: "Certificates",
      message: /expired 24h ago/,
    },
    {
      when: "a certificate that was not renewed",
      facts: certificate(-350, 15),
      level: "warning",
      check: "Certificates",
      message: "15d",
    },
    {
      when: "Secrets that may not be read",
      facts: { certificates: { tag: "unknown", why: "forbidden" } },
      level: "unknown",
      check: "Certificates",
      message: /forbidden/,
    },
  ])("$when", ({ facts, ...wrong }) => {
    expectFinding(checkCluster(buildClusterFacts(facts)).findings, wrong);
  });

  test("[doctor-private-registry] a private registry is named where the hook cannot be pulled from it", () => {
    const [operator = buildWorkload("operator"), ...others] = healthyWorkloads;
    const template = { spec: { ...operator.spec?.template?.spec, imagePullSecrets: [{ name: "registry" }] } };
    const cluster = buildClusterFacts({
      workloads: known([{ ...operator, spec: { ...operator.spec, template } }, ...others]),
    });
    const wrong = { level: "warning", check: "PullSecrets", message: [] } as const;
    const remedyIn = (namespace: string): RegExp =>
      new RegExp(`serviceaccount default -n ${namespace} -p '{"imagePullSecrets":\\[{"name":"registry"}]}'`);
    expectFinding(checkGuest(cluster, buildGuestFacts()).findings, { when: "", ...wrong, remedy: remedyIn("shop") });
    const account = known({ ...buildObject("ServiceAccount", "default"), imagePullSecrets: [{ name: "own" }] });
    expect(listProblems(checkGuest(cluster, buildGuestFacts({ account })).findings)).toEqual([]);
  });

  test("a quorum elsewhere and kubemacpool are no problem of the cluster", () => {
    const external = { ...without("quorum") };
    const workloads = [...(external.workloads?.tag === "known" ? external.workloads.value : [])].map((each) =>
      each.kind === "DaemonSet"
        ? buildWorkload("agent", { kind: "DaemonSet", args: ["--quorum=192.0.2.9:7000"] })
        : each,
    );
    const facts = buildClusterFacts({
      workloads: known(workloads),
      hasMacPool: known(true),
    });
    const wrong = listProblems(checkCluster(facts).findings);
    expect(wrong.map(({ check }) => check)).toEqual(["QuorumStore"]); // An external quorum's store is unknown.
  });
});

describe("of a node", () => {
  const pods = known([buildPod("agent", "node-a")]);
  test.each<
    ExpectedFinding & {
      readonly node: Parameters<typeof buildNode>[1];
      readonly facts?: Partial<ClusterFacts>;
      readonly cordoned?: boolean;
    }
  >([
    {
      when: "it is not Ready",
      node: { ready: "False" },
      level: "warning",
      check: "NodeFit",
      message: "Ready",
      remedy: /describe node/,
    },
    {
      when: "it is cordoned",
      node: {},
      cordoned: true,
      level: "warning",
      check: "NodeFit",
      message: /cordoned/,
      remedy: /uncordon/,
    },
    {
      when: "KubeVirt does not use it",
      node: { labels: { "kubevirt.io/schedulable": "false" } },
      level: "warning",
      check: "NodeFit",
      message: [],
    },
    {
      when: "there is no agent",
      node: {},
      facts: { pods: known([]) },
      level: "warning",
      check: "NodeFit",
      message: [],
    },
    {
      when: "the agent is not Ready",
      node: {},
      facts: { pods: known([buildPod("agent", "node-a", "False")]) },
      level: "warning",
      check: "NodeFit",
      message: ["node-a", "Ready"],
      remedy: /kubectl logs -n twinrun/,
    },
    {
      when: "its agent has no result of the probe",
      node: {},
      facts: {
        pods: known([{ ...buildPod("agent", "node-a"), status: { conditions: [{ type: "Ready", status: "True" }] } }]),
      },
      level: "unknown",
      check: "Kernel",
      message: [],
    },
    {
      when: "its probe failed under a seccomp filter that engines do not have",
      node: {},
      facts: {
        pods: known([buildPod("agent", "node-a", "True", { shim: { error: "EPERM" }, hasSeccompFilter: true })]),
      },
      level: "warning",
      check: "Shim",
      message: /EPERM/,
      remedy: /--smoke-test/,
    },
    {
      when: "what its links carry is no number",
      node: { annotations: { "twinrun.dev/replication-mib-per-second": "10G" } },
      level: "warning",
      check: "LinkCapacity",
      message: '"10G"',
      remedy: /replication-mib-per-second=MIB_PER_SECOND/,
    },
    {
      when: "its links are not written well",
      node: { annotations: { "twinrun.dev/replication-links": "192.0.2.1" } },
      level: "failure",
      check: "ReplicationLinks",
      message: /NAME=ADDRESS/,
      remedy: /annotate node node-a/,
    },
    {
      when: "KubeVirt names no models",
      node: { labels: { "cpu-model.node.kubevirt.io/Skylake-Client": "false" } },
      level: "warning",
      check: "NodeLabels",
      message: "0",
    },
  ])("$when", ({ node, facts = {}, cordoned = false, ...wrong }) => {
    const one = { ...buildNode("node-a", node), spec: { unschedulable: cordoned } };
    const [group] = checkNodes(buildClusterFacts({ nodes: known([one]), pods, ...facts }));
    expectFinding(group?.findings ?? [], wrong);
  });

  const checkProbed = (report: Parameters<typeof buildPod>[3]): readonly Finding[] =>
    checkNodes(buildClusterFacts({ pods: known([buildPod("agent", "node-a", "True", report)]) }))[0]?.findings ?? [];
  const userfaultfd = { error: "EPERM" };

  test.each([
    [{}, "userfaultfd"],
    [{ userfaultfd }, ["comparison", "userfaultfd: EPERM"]],
  ])("has the fallback tracker that its probe found, whatever its version: %j", (report, message) => {
    expect(checkProbed(report).find(({ check }) => check === "Kernel")?.message).toEqual(textWith(message));
    expect(listProblems(checkProbed(report))).toEqual([]);
  });

  test("on which engines cannot attach to QEMU is not fit", () => {
    expect(listProblems(checkProbed({ shim: { error: "pidfd_getfd failed with ENOSYS" } }))).toMatchObject([
      { level: "warning", check: "NodeFit" },
      { level: "failure", check: "Shim", message: expect.stringContaining("ENOSYS") },
    ]);
  });

  test("that KubeVirt does not know is skipped", () => {
    const plain = { ...buildNode("plain"), metadata: { name: "plain" } };
    expect(checkNodes(buildClusterFacts({ nodes: known([plain]), pods: known([]) }))).toEqual([]);
  });
});

const withSpec = (spec: Json, preset: Json = {}): Partial<GuestFacts> => ({
  virtualMachine: known({
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name: "web" },
    spec: { runStrategy: "Manual", template: { spec }, ...preset },
  }),
});
const withVm = (difference: Parameters<typeof buildVmView>[0]): Partial<GuestFacts> => ({
  vm: buildVmView(difference),
});
const withCondition = (...parts: Parameters<typeof buildCondition>): Partial<GuestFacts> => ({
  vm: buildVmView({
    conditions: [...healthyConditions.filter(({ type }) => type !== parts[0]), buildCondition(...parts)],
  }),
});
const runningVmi = (
  name: string,
  difference: { readonly namespace?: string; readonly guest?: string; readonly claim?: string } = {},
): VmiView => ({
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachineInstance",
  metadata: {
    name,
    namespace: difference.namespace ?? "shop",
    annotations:
      difference.guest === undefined
        ? {}
        : { "twinrun.dev/guest": difference.guest, "kubevirt.io/free-page-reporting-disabled": "true" },
  },
  spec: { volumes: [{ name: "system", persistentVolumeClaim: { claimName: difference.claim ?? name } }] },
  status: { phase: "Running" },
});
const unlike = (label: string): Partial<ClusterFacts> => ({
  nodes: known([buildNode("node-a"), buildNode("node-b", { labels: { [label]: "false" } }), buildNode("node-c")]),
});

describe("of a ProtectedVM", () => {
  test.each<ExpectedFinding & { readonly guest?: Partial<GuestFacts>; readonly cluster?: Partial<ClusterFacts> }>([
    {
      when: "stalled",
      guest: withCondition("Stalled", "True", "NodesMissing", "add a node"),
      level: "failure",
      check: "Stalled",
      message: /NodesMissing: add a node/,
    },
    {
      when: "not ready",
      guest: withCondition("Ready", "False", "Synchronising", "copying"),
      level: "warning",
      check: "Ready",
      message: /copying/,
    },
    {
      when: "no quorum",
      guest: withCondition("QuorumReachable", "False", "Unreachable", "no answer"),
      level: "failure",
      check: "QuorumReachable",
      message: /no answer/,
    },
    {
      when: "nobody reports",
      guest: withCondition("LinksHealthy", "Unknown", "NotReported", "no report"),
      level: "unknown",
      check: "LinksHealthy",
      message: /no report/,
    },
    {
      when: "no VM",
      guest: { virtualMachine: { tag: "absent" } },
      level: "failure",
      check: "VirtualMachine",
      message: ["VirtualMachine", "web"],
      remedy: /spec[.]virtualMachineRef[.]name/,
    },
    {
      when: "a runStrategy that restarts",
      guest: {
        virtualMachine: known({
          apiVersion: "v1",
          kind: "VirtualMachine",
          metadata: { name: "web" },
          spec: { running: true },
        }),
      },
      level: "failure",
      check: "RunStrategy",
      message: /Always/,
      remedy: /patch vm -n shop web/,
    },
    {
      when: "owned by Argo CD",
      guest: {
        virtualMachine: known({
          apiVersion: "v1",
          kind: "VirtualMachine",
          metadata: { name: "web", annotations: { "argocd.argoproj.io/tracking-id": "a" } },
          spec: { runStrategy: "Manual" },
        }),
      },
      level: "warning",
      check: "GitOps",
      message: /Argo CD/,
      remedy: /ignoreDifferences/,
    },
    {
      when: "owned by Flux",
      guest: {
        virtualMachine: known({
          apiVersion: "v1",
          kind: "VirtualMachine",
          metadata: { name: "web", labels: { "kustomize.toolkit.fluxcd.io/name": "a" } },
          spec: { runStrategy: "Manual" },
        }),
      },
      level: "warning",
      check: "GitOps",
      message: /Flux/,
    },
    {
      when: "a device of the host",
      guest: withSpec({ domain: { devices: { gpus: [{ name: "a" }], autoattachPodInterface: false } } }),
      level: "failure",
      check: "GuestSpec",
      message: "spec.template.spec.domain.devices.gpus",
    },
    {
      when: "a hook sidecar with a claim, for which the operator refuses it",
      guest: withSpec(
        {},
        {
          template: {
            metadata: { annotations: { "hooks.kubevirt.io/hookSidecars": '[{"pvc":{"name":"script"}}]' } },
            spec: { domain: { devices: { autoattachPodInterface: false } } },
          },
        },
      ),
      level: "failure",
      check: "GuestSpec",
      message: ["spec.template.metadata.annotations", "hookSidecars", "PersistentVolumeClaim"],
      remedy: [],
    },
    {
      when: "no bridge where the hook comes as a network binding, for which the operator refuses it",
      cluster: {
        workloads: known([
          buildWorkload("operator", { args: ["--hook-mode=NetworkBinding"] }),
          ...healthyWorkloads.slice(1),
        ]),
      },
      guest: withSpec({ domain: { devices: { autoattachPodInterface: false } } }),
      level: "failure",
      check: "GuestSpec",
      message: [],
      remedy: /hook.mode=Sidecar/,
    },
    {
      when: "[doctor-instance-type] an instance type that KubeVirt cannot expand",
      guest: {
        ...withSpec({ domain: {} }, { instancetype: { name: "u1.medium" } }),
        expansion: { tag: "refused", message: "u1.medium not found" },
      },
      level: "failure",
      check: "GuestSpec",
      message: "u1.medium",
      remedy: "virtualmachineclusterinstancetypes",
    },
    {
      when: "the pod network",
      guest: withSpec({
        domain: { devices: { interfaces: [{ name: "default", masquerade: {} }] } },
        networks: [{ name: "default", pod: {} }],
      }),
      level: "warning",
      check: "GuestSpec",
      message: [],
      remedy: /multus/,
    },
    {
      when: "a node that does not exist",
      cluster: { nodes: known([buildNode("node-a"), buildNode("node-c")]) },
      level: "failure",
      check: "Placement",
      message: "node-b",
      remedy: /node-a, node-c/,
    },
    {
      when: "a node that is not fit",
      cluster: { nodes: known([buildNode("node-a"), buildNode("node-b", { ready: "False" })]) },
      level: "failure",
      check: "Placement",
      message: ["node-b", "Ready"],
    },
    {
      when: "labels that no two nodes have",
      guest: withVm({ spec: { virtualMachineRef: { name: "web" }, placement: { nodeSelector: { rack: "1" } } } }),
      level: "failure",
      check: "Placement",
      message: ["0", "rack=1"],
    },
    {
      when: "unlike processors",
      cluster: unlike("cpu-model.node.kubevirt.io/Skylake-Client"),
      level: "failure",
      check: "NodesAlike",
      message: [],
    },
    {
      when: "unlike machines",
      cluster: unlike("machine-type.node.kubevirt.io/pc-q35-rhel9.6.0"),
      level: "failure",
      check: "NodesAlike",
      message: [],
    },
    {
      when: "a class that does not exist",
      guest: withVm({
        spec: { virtualMachineRef: { name: "web" }, storage: { first: {}, second: { storageClassName: "fast" } } },
      }),
      level: "failure",
      check: "Storage",
      message: "fast",
      remedy: /local/,
    },
    {
      when: "no default class",
      cluster: { storageClasses: known([buildObject("StorageClass", "local")]) },
      guest: withVm({ spec: { virtualMachineRef: { name: "web" }, storage: { first: {}, second: {} } } }),
      level: "warning",
      check: "Storage",
      message: [],
    },
    {
      when: "a volume that is not there",
      guest: { volumes: known(new Set<string>()) },
      level: "failure",
      check: "Volumes",
      message: ["web-system", "shop"],
    },
    {
      when: "a network that is not there",
      guest: { networks: known(new Map<string, object>()) },
      level: "failure",
      check: "Networks",
      message: /shop[/]lan/,
    },
    {
      when: "one volume under both sides",
      guest: {
        vmis: known([runningVmi("a", { guest: "g", claim: "one" }), runningVmi("b", { guest: "g", claim: "one" })]),
      },
      level: "failure",
      check: "VolumePerSide",
      message: /shop[/]one/,
    },
    {
      when: "a disk that is isolated",
      guest: { vm: buildVmView({ status: { faults: [buildSeenFault({ state: "Isolated" })] } }) },
      level: "failure",
      check: "Faults",
      message: ["disk/system", "node-a"],
      remedy: "kubectl twinrun faults clear web node-a/disk/system -n shop",
    },
    {
      when: "a port that has left its bridge",
      guest: { vm: buildVmView({ status: { faults: [buildSeenFault({ component: "uplink/port:veth1" })] } }) },
      level: "failure",
      check: "Faults",
      message: ["uplink/port:veth1", "node-a"],
    },
    {
      when: "a disk that is out of service",
      guest: { vm: buildVmView({ status: { faults: [buildSeenFault()] } }) },
      level: "warning",
      check: "Faults",
      message: ["disk/system", "node-a", "write failed: EIO"],
    },
    {
      when: "a guest that changes more than its share of the links carries",
      guest: {
        pair: known({
          ...buildPairOn("web", {}),
          status: {
            sides: [
              {
                ...buildReportedSide("node-a", buildReport()),
                traffic: { mibPerSecond: 41, nodePeakMiBPerSecond: 90, heldToMiBPerSecond: 44.6 },
              },
            ],
          },
        }),
      },
      level: "warning",
      check: "LinkShare",
      message: ["node-a", "45 MiB/s"],
      remedy: "twinrun.dev/replication-mib-per-second",
    },
    {
      when: "[doctor-memory-compared] a guest whose memory is compared as a whole",
      guest: {
        pair: known({
          ...buildPairOn("web", {}),
          status: {
            sides: [{ ...buildReportedSide("node-a", buildReport()), tracking: { method: "comparison" } }],
          },
        }),
      },
      level: "warning",
      check: "Tracking",
      message: "node-a",
      remedy: /restart the VM/,
    },
    {
      when: "a replica whose engine passed over every tracker",
      guest: {
        pair: known({
          ...buildPairOn("web", {}),
          status: {
            sides: [
              {
                ...buildReportedSide("node-a", buildReport()),
                tracking: { method: "none", passedOver: ["userfaultfd: EPERM"] },
              },
            ],
          },
        }),
      },
      level: "failure",
      check: "Tracking",
      message: ["node-a", "userfaultfd: EPERM"],
    },
    {
      when: "a replica whose uplink cannot be derived",
      guest: {
        pair: known({
          ...buildPairOn("web", {}),
          status: {
            sides: [
              {
                ...buildReportedSide("node-a", buildReport()),
                clientNetwork: { uplinks: [], problem: "veth1 is a port of ovs-system, which is not a Linux bridge" },
              },
            ],
          },
        }),
      },
      level: "warning",
      check: "Uplinks",
      message: ["node-a", "ovs-system"],
    },
    ...["br1 has no physical port", "veth1 is not a port of a bridge"].map((problem) => ({
      when: `a replica that clients may not reach, because ${problem}`,
      guest: {
        pair: known({
          ...buildPairOn("web", {}),
          status: {
            sides: [{ ...buildReportedSide("node-a", buildReport()), clientNetwork: { uplinks: [], problem } }],
          },
        }),
      },
      level: "warning" as const,
      check: "Uplinks",
      message: ["node-a", "clients may not reach the VM there"],
    })),
    {
      when: "a quorum that dies with the guest",
      cluster: {
        pods: known([buildPod("agent", "node-a"), buildPod("agent", "node-b"), buildPod("quorum", "node-a")]),
      },
      level: "warning",
      check: "QuorumPlaces",
      message: /node-a or node-b/,
    },
  ])("$when", ({ guest = {}, cluster = {}, ...wrong }) => {
    expectFinding(checkGuest(buildClusterFacts(cluster), buildGuestFacts(guest)).findings, wrong);
  });

  test("nodes without CPU labels, as under emulation, count as compatible", () => {
    const model = "cpu-model.node.kubevirt.io/Skylake-Client";
    const nodes = known(
      ["node-a", "node-b", "node-c"].map((name) => buildNode(name, { labels: { [model]: "false" } })),
    );
    const { findings } = checkGuest(buildClusterFacts({ nodes }), buildGuestFacts({}));
    expect(findings.find(({ check }) => check === "NodesAlike")).toMatchObject({ level: "ok" });
  });
});

test.each([
  [{ runtimeDefaultProfile: true }, "RuntimeDefault"],
  [{ localhostProfile: "own.json" }, "own.json"],
])("KubeVirt's seccomp profile is named, and needs no change: %j", (custom, name) => {
  const { findings } = checkCluster(buildClusterFacts(kubevirt(profile(custom))));
  expect(findings).toContainEqual({ level: "ok", check: "Seccomp", message: expect.stringContaining(name) });
});
