/** VMs that are deployed with Helm 4, which applies on the server's side and waits by kstatus, under the chart's policies. */
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { stringify } from "yaml";
import { present } from "../../../src/lib/assert.ts";
import { type Json, mergeJson, readObject, readObjects, readText } from "../../../src/lib/json-merge.ts";
import { Cluster } from "../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { type ControlPlane, startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { describeWith } from "../../lab/kubernetes/describe-with.ts";
import { customResourceDefinitions } from "../../lab/kubernetes/kubevirt/custom-resources.ts";
import { requirePrograms } from "../../lab/kubernetes/programs.ts";
import { chartPath, parseObjects } from "../chart.ts";
import { ServedScenario } from "./served-scenario.ts";

const timeoutMs = 240_000;

let plane: ControlPlane;
let server: Cluster;
let directory: string;
let scenario: ServedScenario;
let name: string;

const buildTemplate = (memory = "1Gi"): Json => ({
  metadata: { labels: { size: memory } },
  spec: {
    evictionStrategy: "LiveMigrate",
    domain: {
      machine: { type: "q35" },
      memory: { guest: memory },
      devices: { disks: [{ name: "system", disk: { bus: "virtio" } }], interfaces: [{ name: "lan", bridge: {} }] },
    },
    networks: [{ name: "lan", multus: { networkName: "lan" } }],
    volumes: [{ name: "system", persistentVolumeClaim: { claimName: `${name}-disk` } }],
  },
});

const formatMachine = (template = buildTemplate()): string =>
  stringify({
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name },
    spec: { runStrategy: "Always", template },
  });

/** The guide's template of a VirtualMachine that Helm only creates. */
function formatGuidedMachine(): string {
  const guide = readFileSync(join(import.meta.dirname, "../../../docs/guides/gitops.md"), "utf8");
  const spec = JSON.stringify({ runStrategy: "Always", template: buildTemplate() });
  return present(/\{\{- \$live.*?\{\{- end \}\}/s.exec(guide)?.[0], "the guide's template")
    .replaceAll("web", name)
    .replace(/^spec:.*/m, `spec: ${spec}`);
}

const formatProtectedVm = (spec: Json, annotations?: Json): string =>
  stringify({
    apiVersion: "twinrun.dev/v1alpha1",
    kind: "ProtectedVM",
    metadata: { name, annotations },
    spec: { mode: "FaultTolerant", placement: { nodes: ["node-a", "node-b"] }, ...spec },
  });

const formatAdoption = (spec: Json = {}): string => formatProtectedVm({ virtualMachineRef: { name }, ...spec });

const formatTemplateVm = (memory?: string, annotations?: Json): string =>
  formatProtectedVm({ virtualMachineTemplate: { spec: { template: buildTemplate(memory) } } }, annotations);

/** An apply removes an undeclared object as a whole. KubeVirt declares this one, so the entries of other managers stay. */
function declareTemplateMetadata(crd: object): object {
  const open = (properties: Json): Json => ({
    type: "object",
    "x-kubernetes-preserve-unknown-fields": true,
    properties,
  });
  const map = { type: "object", additionalProperties: { type: "string" } };
  const template = open({ metadata: open({ labels: map, annotations: map }) });
  const schema = { openAPIV3Schema: open({ spec: open({ template }) }) };
  const versions = readObjects(crd, "spec", "versions").map((version) => ({ ...version, schema }));
  return readText(crd, "spec", "names", "kind") === "VirtualMachine"
    ? mergeJson({ ...crd }, { spec: { versions } })
    : crd;
}

async function runHelm4(...args: readonly string[]): Promise<string> {
  const helm = present(requirePrograms(["helm4"]).get("helm4"), "Helm 4");
  const env = { HOME: directory, KUBECONFIG: plane.kubeconfigPath };
  return (await promisify(execFile)(helm, args, { env, maxBuffer: 64 * 2 ** 20 })).stdout;
}

/** Installs or upgrades the VM's release. The scenario runs for as long as Helm does. */
async function deploy(manifests: readonly string[], ...flags: readonly string[]): Promise<void> {
  const chart = join(directory, "chart");
  mkdirSync(join(chart, "templates"), { recursive: true });
  writeFileSync(join(chart, "Chart.yaml"), stringify({ apiVersion: "v2", name: "vm", version: "1.0.0" }));
  writeFileSync(join(chart, "templates/vm.yaml"), manifests.join("\n---\n"));
  const result = runHelm4("upgrade", "--install", name, chart, "--namespace=shop", "--timeout=60s", ...flags);
  while ((await Promise.race([result, sleep(200)])) === undefined) {
    await scenario.pass(1);
  }
}

async function startScenario(vm: string): Promise<void> {
  name = vm;
  scenario = new ServedScenario(server, name);
  await scenario.play(`node node-a; node node-b; claim ${name}`);
}

async function failOver(from: string): Promise<void> {
  await scenario.play(`kill ${from}`);
  await scenario.pass(2);
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "False" });
}

const listReplicas = () => scenario.cluster.listKind("VirtualMachineInstance");
const listUids = (): readonly unknown[] => listReplicas().map(({ metadata }) => metadata.uid);

function expectProtected(node: string, memory = "1Gi", phase = "Applied"): void {
  expect(scenario.readCondition("Ready")).toMatchObject({ status: "True", reason: "Protected" });
  expect(readObject(scenario.listProtectedVms()[0], "status")).toMatchObject({
    primary: { node },
    hardware: { phase },
  });
  expect(listReplicas().map(({ spec }) => readText(spec, "domain", "memory", "guest"))).toEqual([memory, memory]);
}

describeWith(["etcd", "kube-apiserver", "helm4"], import.meta.filename)("Helm 4", () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-gitops-"));
    plane = await startControlPlane();
    const subject = "/O=system:masters/CN=system:serviceaccount:twinrun:twinrun-operator";
    server = Cluster.fromKubeconfig(
      plane.writeKubeconfig("operator", await plane.ca.issue({ name: "operator", subject })),
    );
    const rendered = await runHelm4("template", "twinrun", chartPath, "--namespace=twinrun");
    const ofKind = (prefix: string) => parseObjects(rendered).filter(({ kind }) => kind.startsWith(prefix));
    const namespace = { apiVersion: "v1", kind: "Namespace", metadata: { name: "shop" } };
    for (const object of [
      namespace,
      ...customResourceDefinitions.map(declareTemplateMetadata),
      ...ofKind("CustomResource"),
      ...ofKind("Validating"),
    ]) {
      await server.create(object as KubeObject);
    }
    // The policies take effect a moment after their creation.
    const metadata = { name: "probe", annotations: { "twinrun.dev/original": "{}" } };
    const body = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata, spec: {} };
    const path = "/apis/kubevirt.io/v1/namespaces/shop/virtualmachines?dryRun=All";
    while ((await plane.admin.send("POST", path, { body })).status !== 403) {
      await sleep(200);
    }
  }, timeoutMs);

  afterAll(async () => {
    (server as Cluster | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(directory, { recursive: true });
  }, timeoutMs);

  test(
    "waits until a new VM is protected, also before the operator has seen it, and again after a failover",
    async () => {
      await startScenario("new");
      await scenario.play("operator off");
      await expect(deploy([formatTemplateVm()], "--wait", "--timeout=3s")).rejects.toThrow(/ProtectedVM.*InProgress/);
      await scenario.play("operator on");
      await deploy([formatTemplateVm()], "--wait");
      expectProtected("node-a");
      await failOver("node-a");
      await deploy([formatTemplateVm()], "--wait");
      expectProtected("node-b");
    },
    timeoutMs,
  );

  test(
    "edits the template of a running VM and reverts it, with or without a restart",
    async () => {
      await startScenario("edited");
      await deploy([formatTemplateVm()], "--wait");
      await deploy([formatTemplateVm("2Gi")], "--wait");
      await failOver("node-a");
      await deploy([formatTemplateVm("2Gi")], "--wait");
      expectProtected("node-b", "1Gi", "RestartRequired");
      await deploy([formatTemplateVm()], "--wait");
      expectProtected("node-b");
      for (const memory of ["2Gi", "1Gi"]) {
        await deploy([formatTemplateVm(memory, { "twinrun.dev/restart": memory })], "--wait");
        expectProtected("node-b", memory);
      }
      const uids = listUids();
      await deploy([formatTemplateVm("1Gi", { "twinrun.dev/restart": "1Gi" })], "--wait");
      await scenario.pass(10);
      expect(listUids()).toEqual(uids);
    },
    timeoutMs,
  );

  test(
    "waits for a VirtualMachine that is created after its ProtectedVM",
    async () => {
      await startScenario("late");
      await expect(deploy([formatAdoption()], "--wait", "--timeout=3s")).rejects.toThrow(/ProtectedVM.*InProgress/);
      expect(scenario.readCondition("Reconciling")).toMatchObject({ status: "True" });
      await deploy([formatGuidedMachine(), formatAdoption()]);
      await deploy([formatGuidedMachine(), formatAdoption()], "--wait");
      expect(scenario.readCondition("Ready")).toMatchObject({ status: "True" });
    },
    timeoutMs,
  );

  test(
    "applies an adopted VirtualMachine again without a conflict, and without a restart",
    async () => {
      await startScenario("reapplied");
      await deploy([formatMachine()]);
      await scenario.pass(4);
      await deploy([formatMachine(), formatAdoption()]);
      await scenario.pass(35);
      expectProtected("node-b");
      const uids = listUids();
      // The last one removes the map that also has Twinrun's labels.
      for (const template of [buildTemplate(), buildTemplate(), mergeJson(buildTemplate(), { metadata: null })]) {
        await deploy([formatMachine(template), formatAdoption()]);
        await scenario.pass(4);
        expectProtected("node-b");
      }
      // A release that changes to the guide's template must not delete its VirtualMachine.
      await deploy([formatGuidedMachine(), formatAdoption()]);
      await deploy([formatGuidedMachine(), formatAdoption()], "--wait");
      expect(
        await server.read({ kind: kindOf("kubevirt.io/v1", "VirtualMachine"), namespace: "shop", name }),
      ).toBeDefined();
      expect(listUids()).toEqual(uids);
    },
    timeoutMs,
  );

  test(
    "stops a VM, and does not roll that back",
    async () => {
      await startScenario("stopped");
      const commit = (runState: string, template = buildTemplate()): Promise<void> =>
        deploy(
          [formatProtectedVm({ runState, virtualMachineTemplate: { spec: { template } } })],
          "--rollback-on-failure",
        );
      await commit("Running");
      await commit("Stopped");
      expect(listReplicas()).toEqual([]);
      // The policy admits this edit only while the VM is off.
      const edited = mergeJson(buildTemplate(), { metadata: { annotations: { "kubevirt.io/ignitiondata": "{}" } } });
      await commit("Stopped", edited);
      await commit("Running");
      expectProtected("node-a");
    },
    timeoutMs,
  );

  test(
    "applies an adopted VirtualMachine again after a resize, and reverts the resize",
    async () => {
      await startScenario("resized");
      const commit = async (hardware?: Json, template?: Json): Promise<void> => {
        await deploy([formatMachine(template), formatAdoption({ hardware })], "--wait=legacy", "--rollback-on-failure");
        await scenario.pass(35);
      };
      await commit();
      const node = present(readText(scenario.listProtectedVms()[0], "status", "primary", "node"), "a primary");
      const devices = { disks: [{ name: "logs", size: "9Gi" }], interfaces: [{ name: "backup", network: "backup" }] };
      const hardware = { cpus: 2, memory: "2Gi", ...devices, restartAt: scenario.cluster.iso() };
      await commit(hardware);
      const uids = listUids();
      await commit(hardware);
      expectProtected(node, "2Gi");
      const diskless = mergeJson(buildTemplate(), { spec: { volumes: [] } });
      await expect(commit(hardware, diskless)).rejects.toThrow("volumes cannot be added, removed");
      // The rollback has applied the manifest again, after which the operator repeats its changes.
      await scenario.pass(5);
      await commit();
      expectProtected(node, "2Gi", "RestartRequired");
      expect(listUids()).toEqual(uids);
      await commit({ restartAt: scenario.cluster.iso() });
      expectProtected(node);
      const larger = deploy([formatMachine(buildTemplate("2Gi")), formatAdoption()], "--force-conflicts");
      await expect(larger).rejects.toThrow("CPUs and memory cannot be changed");
    },
    timeoutMs,
  );

  test(
    "follows the guide through a live protection, a failover, a resize and its revert",
    async () => {
      await startScenario("adopted");
      await deploy([formatGuidedMachine()]);
      await scenario.pass(4);
      const commit = (spec?: Json): Promise<void> => deploy([formatGuidedMachine(), formatAdoption(spec)], "--wait");
      await commit();
      expectProtected("node-b");
      await failOver("node-b");
      await commit();
      expectProtected("node-a");
      const hardware = { memory: "2Gi", restartAt: scenario.cluster.iso() };
      await commit({ hardware });
      expectProtected("node-a", "2Gi");
      await commit({ hardware });
      await commit();
      expectProtected("node-a", "2Gi", "RestartRequired");
      await commit({ hardware: { restartAt: scenario.cluster.iso() } });
      expectProtected("node-a");
    },
    timeoutMs,
  );
});
