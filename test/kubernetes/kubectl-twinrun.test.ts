/**
 * kubectl twinrun, started as a kubectl plugin against a real API server. The test writes the objects of KubeVirt and
 * the operator, with schemaless CRDs, and performs the operator's steps itself.
 */
import { afterAll, beforeAll, describe, expect, jest, test } from "@jest/globals";
import { spawn, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { buildReportedSide } from "../fixtures/api/guest-pair-rows.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import {
  buildDrPolicy,
  buildGuestPair,
  buildProtectedVm,
  buildSeenFault,
  recoveryStatus,
  type ResourceObject,
} from "../fixtures/cluster/resources.ts";
import { applyPatch } from "../lab/kubernetes/api-client.ts";
import { decideReady } from "../../src/ui/cli/commands/protection-wait.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { findPrograms, findRemedy } from "../lab/kubernetes/programs.ts";

type Json = Readonly<Record<string, unknown>>;

const root = join(import.meta.dirname, "../..");
const startMsMax = 180_000;
// Each test starts kubectl and the plugin several times, which takes seconds on a busy host.
jest.setTimeout(startMsMax);
const remedy = findRemedy(["etcd", "kube-apiserver", "kubectl"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED test/kubernetes/kubectl-twinrun.test.ts: ${remedy}\n`);
}

let plane: ControlPlane;
let bin: string;
let kubelet: Server;

type CommandResult = { readonly status: number | null; readonly out: string; readonly stderr: string };

const environment = (): NodeJS.ProcessEnv => ({
  ...process.env,
  KUBECONFIG: plane.kubeconfigPath,
  PATH: `${bin}:${process.env["PATH"] ?? ""}`,
});

/** Runs asynchronously, because the test also serves as the fake kubelet. */
const kubectl = (...args: string[]): Promise<CommandResult> => startKubectl(...args).ended;

function startKubectl(...args: string[]): {
  readonly ended: Promise<CommandResult>;
  readonly readStderr: () => string;
} {
  const program = findPrograms(["kubectl"]).get("kubectl") ?? "kubectl";
  const child = spawn(program, args, { env: environment(), stdio: ["ignore", "pipe", "pipe"] });
  let [out, stderr] = ["", ""];
  child.stdout.setEncoding("utf8").on("data", (text: string) => (out += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  const ended = new Promise<CommandResult>((resolve) => {
    child.once("close", (status) => {
      resolve({ status, out, stderr });
    });
  });
  return { ended, readStderr: () => stderr };
}
const twinrun = (...args: string[]): Promise<CommandResult> => kubectl("twinrun", ...args);

async function send(method: string, path: string, body?: object, type?: string): Promise<Json> {
  const response = await plane.admin.send(method, path, {
    ...(body === undefined ? {} : { body }),
    ...(type === undefined ? {} : { type }),
  });
  if (response.status >= 300) {
    throw new Error(`${method} ${path}: ${JSON.stringify(response)}`);
  }
  return response.body as Json;
}

const vmPath = "/apis/twinrun.dev/v1alpha1/namespaces/shop/protectedvms";
const pairPath = "/apis/twinrun.dev/v1alpha1/namespaces/twinrun/guestpairs";
const setStatus = (path: string, object: ResourceObject): Promise<Json> =>
  send(
    "PATCH",
    `${path}/status?fieldManager=test&force=true`,
    {
      apiVersion: object.apiVersion,
      kind: object.kind,
      metadata: { name: object.metadata["name"] },
      status: object.status,
    },
    applyPatch,
  );

/** Creates a schemaless stand-in for a KubeVirt CRD. */
function createSchemalessCrd(plural: string, kind: string): Promise<Json> {
  const group = "kubevirt.io";
  const schema = { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } };
  return send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
    metadata: { name: `${plural}.${group}` },
    spec: {
      group,
      scope: "Namespaced",
      names: { plural, kind, singular: kind.toLowerCase(), listKind: `${kind}List` },
      versions: [{ name: "v1", served: true, storage: true, schema }],
    },
  });
}

const condition = (type: string, status: string, reason: string, message: string): Json => ({
  type,
  status,
  reason,
  message,
  lastTransitionTime: "2026-01-31T08:30:00Z",
});
const ready = condition("Ready", "True", "Protected", "the standby on node-b is in sync");
const side = (node: string, name = "web"): Json => ({ node, vmi: { namespace: "shop", name } });
const healthyStatus = {
  observedGeneration: 1,
  guest: "web-0a1b2c3d",
  term: 3,
  primary: side("node-a"),
  standby: side("node-b", "web-abcdef"),
  disks: [{ name: "system", syncPercent: 100 }],
  conditions: [
    ready,
    condition("Stalled", "False", "NotStalled", ""),
    condition("InSync", "True", "Protected", "the standby is in sync"),
  ],
};

const image = "example/twinrun:0.1.0";
const labels = (component: string): Json => ({
  "app.kubernetes.io/name": "twinrun",
  "app.kubernetes.io/component": component,
  "app.kubernetes.io/version": "0.1.0",
});

async function createNode(name: string, differences: Json = {}): Promise<void> {
  const offers = {
    "machine-type.node.kubevirt.io/pc-q35-10.0": "true",
    "cpu-model.node.kubevirt.io/Skylake-Client": "true",
  };
  await send("POST", "/api/v1/nodes", {
    metadata: { name, labels: { "kubevirt.io/schedulable": "true", ...offers, ...differences } },
  });
  const { port } = kubelet.address() as { readonly port: number };
  await send(
    "PATCH",
    `/api/v1/nodes/${name}/status`,
    {
      status: {
        conditions: [{ type: "Ready", status: "True", reason: "KubeletReady", message: "" }],
        addresses: [{ type: "InternalIP", address: "127.0.0.1" }],
        nodeInfo: { kernelVersion: "6.12.0", architecture: "amd64" },
        daemonEndpoints: { kubeletEndpoint: { Port: port } },
      },
    },
    "application/merge-patch+json",
  );
}

async function createPod(name: string, component: string, node: string): Promise<void> {
  const path = "/api/v1/namespaces/twinrun/pods";
  const env = [{ name: "DATABASE_URL", value: "postgres://web:hunter2@db" }];
  await send("POST", path, {
    metadata: { name, labels: labels(component) },
    spec: { nodeName: node, containers: [{ name: component, image, env }] },
  });
  const status = { phase: "Running", conditions: [{ type: "Ready", status: "True" }] };
  await send("PATCH", `${path}/${name}/status`, { status }, "application/merge-patch+json");
}

async function createWorkload(plural: string, component: string, args: readonly string[], status: Json): Promise<void> {
  const path = `/apis/apps/v1/namespaces/twinrun/${plural}`;
  const name = `twinrun-${component}`;
  await send("POST", path, {
    metadata: { name, labels: labels(component) },
    spec: {
      selector: { matchLabels: { "app.kubernetes.io/component": component } },
      template: { metadata: { labels: labels(component) }, spec: { containers: [{ name: component, image, args }] } },
    },
  });
  await send("PATCH", `${path}/${name}/status`, { status }, "application/merge-patch+json");
}

const replicas = (count: number): Json => ({ replicas: count, readyReplicas: count, observedGeneration: 1 });

async function createInstallation(): Promise<void> {
  // There is no controller manager to create it.
  await send("POST", "/api/v1/namespaces/twinrun/serviceaccounts", { metadata: { name: "default" } });
  await createNode("node-a");
  await createNode("node-b");
  await createWorkload("deployments", "operator", ["operator", "--hook-mode=Sidecar"], replicas(2));
  await createWorkload("deployments", "quorum", ["quorum", "--store=etcd:https://192.0.2.9:2379"], replicas(2));
  const agents = { desiredNumberScheduled: 2, numberReady: 2, currentNumberScheduled: 2, numberMisscheduled: 0 };
  await createWorkload("daemonsets", "agent", ["agent"], agents);
  await createPod("twinrun-agent-a", "agent", "node-a");
  await createPod("twinrun-agent-b", "agent", "node-b");
  await createPod("twinrun-quorum-a", "quorum", "node-a");
  await send("POST", "/apis/kubevirt.io/v1/namespaces/kubevirt/kubevirts", {
    apiVersion: "kubevirt.io/v1",
    kind: "KubeVirt",
    metadata: { name: "kubevirt" },
    spec: {
      configuration: {
        developerConfiguration: { featureGates: ["Sidecar"], disabledFeatureGates: ["ImageVolume"] },
      },
    },
    status: { observedKubeVirtVersion: "v1.9.0", phase: "Deployed" },
  });
  await send("POST", "/apis/storage.k8s.io/v1/storageclasses", {
    metadata: { name: "local", annotations: { "storageclass.kubernetes.io/is-default-class": "true" } },
    provisioner: "example.com/local",
  });
  await send("POST", "/api/v1/namespaces/twinrun/secrets", {
    metadata: { name: "twinrun-ca" },
    stringData: { "ca.crt": "no certificate", "ca.key": "the-private-key-of-all" },
  });
}

async function createVirtualMachine(name: string, instanceSpec: Json): Promise<void> {
  await send("POST", "/apis/kubevirt.io/v1/namespaces/shop/virtualmachines", {
    apiVersion: "kubevirt.io/v1",
    kind: "VirtualMachine",
    metadata: { name },
    spec: { runStrategy: "Manual", template: { spec: { domain: {}, ...instanceSpec } } },
  });
}

async function createEvent(reason: string, note: string, name = "web"): Promise<void> {
  await send("POST", "/apis/events.k8s.io/v1/namespaces/shop/events", {
    metadata: { generateName: `${name}-` },
    reason,
    note,
    type: "Normal",
    action: reason,
    eventTime: new Date().toISOString().replace("Z", "000Z"),
    reportingController: "twinrun.dev/operator",
    reportingInstance: "test",
    regarding: { apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", namespace: "shop", name },
  });
}

/** Acts as the operator: waits for the request annotation, removes it, and reports the outcome. */
async function fulfillRequest(annotation: string, respond: () => Promise<void>): Promise<string> {
  for (;;) {
    const { metadata } = (await send("GET", `${vmPath}/web`)) as {
      metadata: { annotations?: Record<string, string> };
    };
    const requested = metadata.annotations?.[annotation];
    if (requested !== undefined) {
      await respond();
      await send(
        "PATCH",
        `${vmPath}/web`,
        { metadata: { annotations: { [annotation]: null } } },
        "application/merge-patch+json",
      );
      return requested;
    }
    await sleep(50);
  }
}

/** Waits until the node is in maintenance, and returns the start time. */
async function readMark(node: string): Promise<string> {
  for (;;) {
    const { metadata } = (await send("GET", `/api/v1/nodes/${node}`)) as {
      metadata: { annotations?: Record<string, string> };
    };
    const mark = metadata.annotations?.["twinrun.dev/maintenance"];
    if (mark !== undefined) {
      return (JSON.parse(mark) as { readonly since: string }).since;
    }
    await sleep(50);
  }
}

(remedy === undefined ? describe : describe.skip)("kubectl twinrun", () => {
  beforeAll(async () => {
    plane = await startControlPlane();
    bin = mkdtempSync(join(tmpdir(), "twinrun-bin-"));
    for (const name of ["kubectl-twinrun", "kubectl_complete-twinrun"]) {
      symlinkSync(join(root, `src/main/${name}.sh`), join(bin, name));
    }
    kubelet = await startKubelet();
    for (const name of ["shop", "twinrun", "kubevirt"]) {
      await send("POST", "/api/v1/namespaces", { metadata: { name } });
    }
  }, startMsMax);

  afterAll(async () => {
    (kubelet as Server | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(bin, { recursive: true, force: true });
  }, startMsMax);

  test("reports that Twinrun is not installed, and doctor shows the fix", async () => {
    const status = await twinrun("status", "-n", "shop");
    expect(status).toMatchObject({ status: 1, out: "" });
    expect(status.stderr).toContain("protectedvms (twinrun.dev/v1alpha1)");
    const doctor = await twinrun("doctor");
    expect(doctor.status).toBe(1);
    expect(doctor.out).toMatch(/FAIL {2}CustomResources: .*protectedvms[.]twinrun[.]dev, guestpairs[.]twinrun[.]dev/);
    expect(doctor.out).toMatch(/-> run kubectl twinrun install/);
    expect(doctor.out).toMatch(/FAIL {2}KubeVirt:/);
  });

  describe("with Twinrun and KubeVirt installed", () => {
    beforeAll(async () => {
      spawnSync(findPrograms(["kubectl"]).get("kubectl") ?? "", ["apply", "--server-side", "-f", "crds/"], {
        env: environment(),
        cwd: root,
      });
      await createSchemalessCrd("kubevirts", "KubeVirt");
      await createSchemalessCrd("virtualmachines", "VirtualMachine");
      await createSchemalessCrd("virtualmachineinstances", "VirtualMachineInstance");
      expect(await kubectl("wait", "--for=condition=Established", "crd", "--all", "--timeout=60s")).toMatchObject({
        status: 0,
      });
      await waitUntilServed(pairPath);
      await waitUntilServed("/apis/kubevirt.io/v1/namespaces/shop/virtualmachineinstances");
      await createInstallation();
      await createVirtualMachine("web", {});
      await send("POST", vmPath, buildProtectedVm());
      await setStatus(`${vmPath}/web`, buildProtectedVm({}, healthyStatus));
      const pair = { ...buildGuestPair(), metadata: { name: "web-0a1b2c3d", namespace: "twinrun" } };
      await send("POST", pairPath, pair);
      const sides = [
        buildReportedSide("node-a", buildReport({ primaryNode: "node-a" })),
        buildReportedSide("node-b", buildReport({ role: "standby", primaryNode: "node-a" })),
      ];
      await setStatus(`${pairPath}/web-0a1b2c3d`, { ...pair, status: { sides } });
      await createEvent("Protected", "the standby on node-b is in sync");
    }, startMsMax);

    test("status is a table, JSON as kubectl's, YAML or names", async () => {
      const table = await twinrun("status", "-A");
      expect(table).toMatchObject({ status: 0, stderr: "" });
      const [heads = "", row = "", ...more] = table.out.split("\n");
      expect(heads.split(/ {2,}/)).toEqual([
        ...["NAMESPACE", "NAME", "READY", "REASON", "PRIMARY", "STANDBY", "IN-SYNC", "LAST-FAILOVER", "AGE"],
        ...["MODE", "STATE"],
      ]);
      expect(row).toMatch(
        /^shop +web +True +Protected +node-a +node-b +yes +never +[0-9ms]+ +FaultTolerant +Protected$/,
      );
      expect(more).toEqual([""]);
      expect(table.out).not.toContain("\u001b");
      const list = JSON.parse((await twinrun("status", "-n", "shop", "-o", "json")).out) as { items: Json[] };
      expect(list.items).toHaveLength(1);
      expect(JSON.parse((await twinrun("-n", "shop", "status", "web", "-o=json")).out)).toMatchObject({
        kind: "ProtectedVM",
        metadata: { name: "web" },
        status: { term: 3 },
      });
      expect((await twinrun("status", "web", "-n", "shop", "-o", "yaml")).out).toContain("\nkind: ProtectedVM\n");
      expect((await twinrun("status", "-n", "shop", "-o", "name")).out).toBe("protectedvm.twinrun.dev/web\n");
      expect((await twinrun("status")).stderr).toMatch(/default.* -A/);
      const missing = await twinrun("status", "wob", "-n", "shop");
      expect(missing).toMatchObject({ status: 1, out: "" });
      expect(missing.stderr).toMatch(/wob.*shop/);
    });

    test("status --watch shows a change once", async () => {
      const child = spawn(join(bin, "kubectl-twinrun"), ["status", "-n", "shop", "-w"], { env: environment() });
      let out = "";
      child.stdout.setEncoding("utf8").on("data", (text: string) => (out += text));
      const ended = new Promise((resolve) => child.once("close", resolve));
      try {
        await waitFor(() => out.includes("node-a"));
        const conditions = [
          condition("Ready", "False", "Synchronising", "copying"),
          ...healthyStatus.conditions.slice(1),
        ];
        await setStatus(`${vmPath}/web`, buildProtectedVm({}, { ...healthyStatus, conditions }));
        await waitFor(() => out.includes("Synchronising"));
        await setStatus(`${vmPath}/web`, buildProtectedVm({}, healthyStatus));
        await waitFor(() => out.trimEnd().split("\n").length === 4);
      } finally {
        child.kill("SIGINT");
        await ended;
      }
      const lines = out.trimEnd().split("\n");
      expect(lines.map((line) => line.indexOf("node-a")).slice(1)).toEqual([
        lines[0]?.indexOf("PRIMARY"),
        expect.anything(),
        expect.anything(),
      ]);
    });

    test("describe combines all related objects", async () => {
      const { out, status } = await twinrun("describe", "web", "-n", "shop");
      expect(status).toBe(0);
      expect(out).toMatch(/^Name: +web$/m);
      expect(out).toMatch(/^Primary: +node-a \(VirtualMachineInstance shop\/web\)$/m);
      expect(out).toMatch(/^ {2}Ready +True +.*Protected +the standby on node-b is in sync$/m);
      expect(out).toMatch(/^ {4}Role: +standby \(protected\), term 3, checkpoint 41$/m);
      expect(out).toMatch(/Normal +Protected +protectedvm\/web +the standby on node-b is in sync$/m);
    });

    test("recovery lists the points of a guest, and reports on all; doctor checks their DRPolicy", async () => {
      const disasterRecovery = { policyRef: { name: "far-away" } };
      const vmWithDr = { ...buildProtectedVm({ disasterRecovery }), metadata: { name: "kept", namespace: "shop" } };
      await send("POST", vmPath, vmWithDr);
      expect(await twinrun("recovery", "points", "kept", "-n", "shop")).toMatchObject({
        out: "",
        stderr: expect.stringContaining("kept"),
      });
      const conditions = [ready, condition("RecoveryPointFresh", "True", "Fresh", "")];
      await setStatus(`${vmPath}/kept`, { ...vmWithDr, status: { disasterRecovery: recoveryStatus, conditions } });
      const points = await twinrun("recovery", "points", "kept", "-n", "shop");
      expect(points).toMatchObject({ status: 0, stderr: "" });
      expect(points.out).toMatch(/^POINT +TIME .*\n7 +2026-01-31T08:29:20Z .*\n6 .*FAILED .* ago\n$/);
      const json = await twinrun("recovery", "points", "kept", "-n", "shop", "-o", "json");
      expect(JSON.parse(json.out)).toMatchObject({ policy: "far-away", points: [{ number: 7 }, { number: 6 }] });
      const report = await twinrun("recovery", "report", "-A", "-o", "csv");
      expect(report.out).toMatch(/^namespace,protectedVm,policy,.*\nshop,kept,far-away,60,2026-01-31T08:29:20Z,.*\n$/);
      expect((await twinrun("status", "-n", "shop")).out).toMatch(/RECOVERY-POINT.*\nkept .* 40s .*\nweb .* <none> /);
      expect(await twinrun("recovery", "points", "web", "-n", "shop")).toMatchObject({
        status: 1,
        stderr: expect.stringContaining("spec.disasterRecovery.policyRef"),
      });
      expect(await twinrun("recovery", "restart", "web")).toMatchObject({
        status: 2,
        stderr: expect.stringMatching(/points.*failback.*restart/),
      });
      const policies = "/apis/twinrun.dev/v1alpha1/drpolicies";
      await send("POST", policies, buildDrPolicy());
      const stalled = ["Ready", "Stalled"].map((type) =>
        condition(type, type === "Ready" ? "False" : "True", "SecretNotFound", "there is no Secret"),
      );
      await setStatus(`${policies}/far-away`, buildDrPolicy({}, { conditions: stalled }));
      expect((await twinrun("doctor")).out).toMatch(
        /DRPolicy far-away\n {2}FAIL {2}Credentials: SecretNotFound: there is no/,
      );
      await send("DELETE", `${policies}/far-away`);
      await send("DELETE", `${vmPath}/kept`);
    });

    test("events are those of the ProtectedVM alone, oldest first", async () => {
      await createEvent("Other", "of somebody else", "other");
      await createEvent("SwitchedOver", "the VM runs on node-a");
      const { out } = await twinrun("events", "web", "-n", "shop");
      expect(out).toMatch(
        /^LAST SEEN +TYPE +REASON +OBJECT +MESSAGE\n.*Protected.*\n.*SwitchedOver.*the VM runs on node-a\n$/,
      );
    });

    test("protect checks first, and lists each blocker with its remedy", async () => {
      await createVirtualMachine("gamer", {
        domain: { devices: { gpus: [{ name: "a" }], filesystems: [{ name: "b", virtiofs: {} }] } },
        volumes: [{ name: "system", persistentVolumeClaim: { claimName: "gone" } }],
      });
      const refused = await twinrun("protect", "gamer", "-n", "shop", "--nodes", "node-a,node-c");
      expect(refused).toMatchObject({ status: 3, out: "" });
      expect(refused.stderr).toContain("spec.template.spec.domain.devices.gpus");
      expect(refused.stderr).toMatch(/-> .*filesystems/);
      expect(refused.stderr).toMatch(/spec.placement.nodes.*node-c/);
      expect(refused.stderr).toMatch(/gone.*shop/);
      expect(refused.stderr).toMatch(/\b4\b/);
      expect((await plane.admin.send("GET", `${vmPath}/gamer`)).status).toBe(404);
      const nowhere = await twinrun("protect", "gamer", "-n", "shop");
      expect(nowhere).toMatchObject({ status: 3 });
      expect(nowhere.stderr).toMatch(/two eligible nodes, node-a and node-b[^]*devices.gpus/);
      const twice = await twinrun("protect", "web", "-n", "shop", "--nodes", "node-a,node-b");
      expect(twice).toMatchObject({ status: 3 });
      expect(twice.stderr).toContain("ProtectedVM web");
      expect((await twinrun("protect", "nobody", "-n", "shop", "--nodes", "a,b")).stderr).toContain(
        "VirtualMachine nobody",
      );
    });

    test("protect creates a ProtectedVM, but not in a dry run; unprotect deletes it", async () => {
      await createVirtualMachine("db", {});
      const args = ["db", "-n", "shop", "--nodes", "node-b,node-a", "--max-added-latency", "80ms", "--allow-restart"];
      const dry = await twinrun("protect", ...args, "--dry-run");
      expect(dry).toMatchObject({ status: 0 });
      expect(dry.out).toContain("maxAddedLatencyMs: 80");
      expect((await plane.admin.send("GET", `${vmPath}/db`)).status).toBe(404);
      const created = await twinrun("protect", ...args);
      expect(created).toMatchObject({ status: 0, out: "protectedvm.twinrun.dev/db created\n" });
      expect(await send("GET", `${vmPath}/db`)).toMatchObject({
        metadata: { annotations: { "twinrun.dev/allow-restart": "true" } },
        spec: { virtualMachineRef: { name: "db" }, placement: { nodes: ["node-b", "node-a"] } },
      });
      const unconfirmed = await twinrun("unprotect", "db", "-n", "shop");
      expect(unconfirmed).toMatchObject({ status: 3 });
      expect(unconfirmed.stderr).toContain("VirtualMachine db");
      expect(unconfirmed.stderr).toContain("--yes");
      const gone = await twinrun("unprotect", "db", "-n", "shop", "--yes");
      expect(gone).toMatchObject({ status: 0 });
      expect((await plane.admin.send("GET", `${vmPath}/db`)).status).toBe(404);
    });

    test("protect --wait reports progress until it is ready", async () => {
      await createVirtualMachine("mail", {});
      const selector = ["--selector", "kubevirt.io/schedulable=true"];
      const waiting = startKubectl("twinrun", "protect", "mail", "-n", "shop", ...selector, "--wait");
      await waitFor(async () => (await plane.admin.send("GET", `${vmPath}/mail`)).status === 200);
      const object = { ...buildProtectedVm(), metadata: { name: "mail" } };
      await setStatus(`${vmPath}/mail`, {
        ...object,
        status: { conditions: [condition("Ready", "False", "Creating", "volumes are being created")] },
      });
      await waitFor(() => waiting.readStderr().includes("volumes are being created\n"));
      await setStatus(`${vmPath}/mail`, { ...object, status: { conditions: [ready] } });
      expect((await waiting.ended).status).toBe(0);
      await send("DELETE", `${vmPath}/mail`);
    });

    test("protect gives a refused ProtectedVM the longer pause, and does not take the old refusal for a new one", async () => {
      await createVirtualMachine("busy", {});
      const protect = ["protect", "busy", "-n", "shop"];
      expect(await twinrun(...protect, "--nodes", "node-a,node-b")).toMatchObject({ status: 0 });
      const report = (status: Json): Promise<Json> =>
        setStatus(`${vmPath}/busy`, { ...buildProtectedVm(), metadata: { name: "busy" }, status });
      await report({
        observedGeneration: 1,
        conditions: [condition("Stalled", "True", "RestartNeeded", "its memory changes too fast")],
        liveProtection: { phase: "Refused", reason: "MemoryTooBusy", neededPauseMs: 1_800, generation: 1 },
      });
      const waiting = startKubectl("twinrun", ...protect, "--max-pause", "1800ms", "--wait");
      const { message } = decideReady({
        apiVersion: "twinrun.dev/v1alpha1",
        kind: "ProtectedVM",
        metadata: { name: "busy" },
      });
      await waitFor(() => waiting.readStderr().includes(`${message}\n`));
      expect(await send("GET", `${vmPath}/busy`)).toMatchObject({ spec: { liveProtection: { maxPauseMs: 1_800 } } });
      const liveProtection = { phase: "Moved", targetNode: "node-b", pauseMs: 1_500 };
      await report({ observedGeneration: 2, conditions: [ready], liveProtection });
      expect(await waiting.ended).toMatchObject({ status: 0, out: expect.stringContaining("1500 ms") });
      await send("DELETE", `${vmPath}/busy`);
    });

    test("switchover writes the annotation and waits until the sides have changed", async () => {
      const requested = fulfillRequest("twinrun.dev/switchover-to", async () => {
        const status = { ...healthyStatus, primary: side("node-b"), standby: side("node-a") };
        await setStatus(`${vmPath}/web`, buildProtectedVm({}, status));
      });
      expect(await twinrun("switchover", "web", "-n", "shop")).toMatchObject({
        status: 0,
        out: expect.stringContaining("node-b"),
      });
      expect(await requested).toBe("node-b");
      expect(await twinrun("switchover", "web", "-n", "shop", "--to", "node-b")).toMatchObject({
        status: 0,
        out: expect.stringContaining("node-b"),
      });
      expect(await twinrun("switchover", "web", "-n", "shop", "--to", "node-z")).toMatchObject({ status: 2 });
    });

    test("switchover says why the operator refused", async () => {
      const requested = fulfillRequest("twinrun.dev/switchover-to", () =>
        createEvent("SwitchoverRefused", "the standby is not in sync"),
      );
      const refused = await twinrun("switchover", "web", "-n", "shop", "--to", "node-a");
      expect(await requested).toBe("node-a");
      expect(refused).toMatchObject({ status: 3, out: "" });
      expect(refused.stderr).toContain("the standby is not in sync");
    });

    test("switchover times out without a response, and shows how to withdraw the request", async () => {
      const late = await twinrun("switchover", "web", "-n", "shop", "--to", "node-a", "--timeout", "1500ms");
      expect(late).toMatchObject({ status: 4 });
      expect(late.stderr).toContain("kubectl annotate pvm -n shop web twinrun.dev/switchover-to-");
      expect(await kubectl("annotate", "pvm", "-n", "shop", "web", "twinrun.dev/switchover-to-")).toMatchObject({
        status: 0,
      });
    });

    test("failover asks for confirmation, and reports how long the VM was paused", async () => {
      expect(await twinrun("failover", "web", "-n", "shop")).toMatchObject({ status: 3 });
      const lastFailover = { cause: "asked for", at: "2026-01-31T08:30:00Z", durationMs: 35, epoch: 41 };
      const requested = fulfillRequest("twinrun.dev/failover-from", async () => {
        await setStatus(`${vmPath}/web`, buildProtectedVm({}, { ...healthyStatus, lastFailover }));
      });
      const done = await twinrun("failover", "web", "-n", "shop", "--yes");
      expect(done).toMatchObject({ status: 0, out: expect.stringMatching(/node-a.*35 ms/) });
      expect(await requested).toBe("node-b");
    });

    test("maintenance marks and cordons a node, waits for the operator, and undoes it", async () => {
      const refused = await twinrun("maintenance", "node-b", "begin");
      expect(refused).toMatchObject({ status: 3 });
      expect(refused.stderr).toContain("--yes");
      const settle = (async (): Promise<void> => {
        const since = await readMark("node-b");
        const annotations = { "twinrun.dev/settled-for": `node-b@${since}`, "twinrun.dev/protected-vm": "shop/web" };
        await send("PATCH", `${pairPath}/web-0a1b2c3d`, { metadata: { annotations } }, "application/merge-patch+json");
      })();
      const begun = await twinrun("maintenance", "node-b", "begin", "--yes", "--reason", "new memory");
      await settle;
      expect(begun).toMatchObject({
        status: 0,
        out: expect.stringMatching(/node-b.*shop[/]web/),
      });
      const node = await send("GET", "/api/v1/nodes/node-b");
      expect(node).toMatchObject({ spec: { unschedulable: true } });
      const other = await twinrun("maintenance", "node-a", "begin", "--yes");
      expect(other).toMatchObject({ status: 3, out: "" });
      expect(other.stderr).toContain("kubectl twinrun maintenance node-b end");
      const status = await twinrun("maintenance", "node-b", "status");
      expect(status.out).toMatch(/node-b .*new memory\nGUEST /);
      expect(JSON.parse((await twinrun("maintenance", "node-b", "status", "-o", "json")).out)).toMatchObject({
        node: "node-b",
        mayBeSwitchedOff: true,
        maintenance: { reason: "new memory", wasCordoned: false },
        guests: [{ guest: "shop/web", here: "standby", runsOn: "node-a" }],
      });
      expect(await twinrun("maintenance", "node-b", "end")).toMatchObject({
        status: 0,
        out: expect.stringContaining("node-b"),
      });
      expect(await twinrun("maintenance", "node-b", "end")).toMatchObject({ status: 0 });
      const after = await send("GET", "/api/v1/nodes/node-b");
      expect(after["spec"]).not.toHaveProperty("unschedulable");
      expect(await twinrun("maintenance", "node-z", "status")).toMatchObject({ status: 1 });
      expect(await twinrun("maintenance", "node-b", "stop")).toMatchObject({ status: 2 });
    });

    test("an override needs a reason and confirmation, records the user, and ends with the operator's response", async () => {
      const force = ["failover", "web", "-n", "shop", "--force-owner", "node-a"];
      expect(await twinrun(...force, "--yes")).toMatchObject({ status: 2 });
      const because = [...force, "--reason", "the other site burnt down"];
      const unconfirmed = await twinrun(...because);
      expect(unconfirmed).toMatchObject({ status: 3 });
      expect(unconfirmed.stderr).toMatch(/SPLIT BRAIN[^]*--yes/);
      const annotation = "twinrun.dev/force-owner";
      const refusing = fulfillRequest(annotation, () => createEvent("OverrideRefused", "node-b may run the VM"));
      const refused = await twinrun(...because, "--yes");
      expect(refused).toMatchObject({ status: 3, out: "" });
      expect(refused.stderr).toContain("node-b may run the VM");
      expect(JSON.parse(await refusing)).toMatchObject({ node: "node-a", isCertain: false });
      const requested = fulfillRequest(annotation, () => createEvent("OwnerForced", "somebody made node-a the owner"));
      const done = await twinrun(...because, "--yes", "--i-know-the-other-side-is-down");
      expect(done).toMatchObject({ status: 0, out: expect.stringContaining("node-a") });
      expect(JSON.parse(await requested)).toMatchObject({
        node: "node-a",
        why: "the other site burnt down",
        isCertain: true,
        who: expect.stringMatching(/./),
      });
    });

    test("doctor finds no failures, and warns of suboptimal settings", async () => {
      const { out, status } = await twinrun("doctor", "-o", "wide");
      expect({ status, failures: out.match(/FAIL.*/g) }).toEqual({ status: 0, failures: null });
      expect(out).toMatch(/ok {4}QuorumStore:/);
      expect(out).toMatch(/ok {4}NodeFit:/);
      expect(out).toMatch(/WARN {2}QuorumPlaces: .*node-a.*node-b/);
      expect(out).toMatch(/ok {4}HookAdmission: .*Sidecar/);
    });

    test("doctor exits with 1 on a failure, and has machine-readable output", async () => {
      await setStatus(
        `${vmPath}/web`,
        buildProtectedVm(
          {},
          { ...healthyStatus, conditions: [condition("Stalled", "True", "NodesMissing", "node-b is gone: add one")] },
        ),
      );
      const { out, status } = await twinrun("doctor", "web", "-n", "shop", "-o", "json");
      const report = JSON.parse(out) as { healthy: boolean; findings: Json[] };
      expect({ status, healthy: report.healthy }).toEqual({ status: 1, healthy: false });
      expect(report.findings).toContainEqual({
        subject: "ProtectedVM shop/web",
        level: "failure",
        check: "Stalled",
        message: "NodesMissing: node-b is gone: add one",
      });
      await setStatus(`${vmPath}/web`, buildProtectedVm({}, healthyStatus));
    });

    test("faults shows what failed with what to do, and clear asks the operator", async () => {
      const record = buildSeenFault({ state: "Isolated" });
      await setStatus(`${vmPath}/web`, buildProtectedVm({}, { ...healthyStatus, faults: [record] }));
      const table = await twinrun("faults", "-A");
      expect(table.out).toMatch(
        /^NAMESPACE +NAME +NODE +COMPONENT +STATE +FAULT +COUNT +LAST SEEN +REPAIRED +MESSAGE$/m,
      );
      expect(table.out).toMatch(/^shop +web +node-a +disk[/]system +Isolated +DiskFailed +2 .* write failed: EIO$/m);
      expect(table.out).toContain("kubectl twinrun faults clear web node-a/disk/system -n shop");
      const list = JSON.parse((await twinrun("faults", "web", "-n", "shop", "-o", "json")).out) as { faults: Json[] };
      expect(list.faults).toEqual([{ namespace: "shop", protectedVm: "web", ...record }]);
      expect((await twinrun("describe", "web", "-n", "shop")).out).toMatch(/^Faults:\n +NODE +COMPONENT/m);
      const unconfirmed = await twinrun("faults", "clear", "web", "-n", "shop");
      expect(unconfirmed.status).toBe(3);
      expect(unconfirmed.stderr).toContain("--yes");
      const wrong = await twinrun("faults", "clear", "web", "roof", "-n", "shop", "--yes");
      expect(wrong.stderr).toMatch(/roof.*node-a[/]disk[/]system/);
      const response = fulfillRequest("twinrun.dev/clear-faults", () =>
        createEvent("FaultsCleared", "returned to service: node-a/disk/system"),
      );
      const cleared = await twinrun("faults", "clear", "web", "node-a/disk/system", "-n", "shop", "--yes");
      expect(cleared).toMatchObject({ status: 0 });
      expect(await response).toBe("node-a/disk/system");
      const typed = ["faults", "clear", "-n", "shop", "web", ""];
      expect((await kubectl("__complete", "twinrun", ...typed)).out).toContain("node-a/disk/system\n");
      await setStatus(`${vmPath}/web`, buildProtectedVm({}, healthyStatus));
      expect(await twinrun("faults", "-n", "shop")).toMatchObject({
        status: 0,
        out: "",
        stderr: expect.stringContaining("shop"),
      });
    });

    test("import reuses the volumes of an earlier import, unless a pod uses them", async () => {
      const directory = mkdtempSync(join(tmpdir(), "twinrun-import-"));
      try {
        writeFileSync(join(directory, "disk.raw"), Buffer.alloc(2 ** 20, 1));
        const importing = [
          ...["import", join(directory, "disk.raw"), "--format", "raw", "--name", "old", "--nodes", "node-a,node-b"],
          ...["--memory", "64Mi", "-n", "shop"],
        ];
        const [, image = ""] = /import-of: "?([^"\n]+)/.exec((await twinrun(...importing, "--dry-run")).out) ?? [];
        const annotations = { "twinrun.dev/import-of": image, "twinrun.dev/imported": image };
        const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "2Mi" } } };
        const core = "/api/v1/namespaces/shop";
        await send("POST", `${core}/persistentvolumeclaims`, { metadata: { name: "old-disk", annotations }, spec });
        await send("POST", `${core}/serviceaccounts`, { metadata: { name: "default" } });
        const volumes = [{ name: "disk", persistentVolumeClaim: { claimName: "old-disk" } }];
        const user = { metadata: { name: "user" }, spec: { volumes, containers: [{ name: "user", image: "user" }] } };
        await send("POST", `${core}/pods`, user);
        const refused = await twinrun(...importing, "--overwrite");
        expect(refused).toMatchObject({ status: 3, out: "" });
        expect(refused.stderr).toMatch(/\buser\b.*old-disk/);
        await send("DELETE", `${core}/pods/user?gracePeriodSeconds=0`);
        const imported = await twinrun(...importing);
        expect(imported).toMatchObject({ status: 0, out: "protectedvm.twinrun.dev/old created\n" });
        expect(imported.stderr).toMatch(/old-disk.*--overwrite/);
        await send("DELETE", `${vmPath}/old`);
      } finally {
        rmSync(directory, { recursive: true });
      }
    });

    test("support-bundle creates a tar of objects, events and logs, without any secret", async () => {
      const directory = mkdtempSync(join(tmpdir(), "twinrun-bundle-"));
      try {
        const created = await twinrun("support-bundle", "-f", join(directory, "a.tar"));
        expect(created).toMatchObject({ status: 0, out: "" });
        const tar = (...args: string[]): string => spawnSync("tar", args, { cwd: directory, encoding: "utf8" }).stdout;
        const names = tar("-tf", "a.tar").trimEnd().split("\n");
        const find = (end: string): string => names.find((name) => name.endsWith(end)) ?? `nothing ends in ${end}`;
        const read = (end: string): string => tar("-xOf", "a.tar", find(end));
        expect(read("objects/protectedvms/shop/web.yaml")).toContain("kind: ProtectedVM");
        expect(read("objects/guestpairs/twinrun/web-0a1b2c3d.yaml")).toContain("kind: GuestPair");
        expect(read("objects/nodes/node-a.yaml")).toContain("kernelVersion: 6.12.0");
        expect(read("logs/twinrun/twinrun-agent-a/agent.log")).toContain(
          "the log of /containerLogs/twinrun/twinrun-agent-a/agent",
        );
        expect(read("doctor.txt")).toContain("QuorumStore");
        expect(read("faults.txt")).toContain("NAMESPACE   NAME   NODE   COMPONENT");
        const everything = names.map((name) => tar("-xOf", "a.tar", name)).join("\n");
        for (const secret of ["hunter2", "the-private-key-of-all", "eyJhbGciOiJIUzI1NiJ9", "kind: Secret"]) {
          expect(everything).not.toContain(secret);
        }
      } finally {
        rmSync(directory, { recursive: true });
      }
    });

    test("version names what runs in the cluster", async () => {
      const { out } = await twinrun("version", "-o", "json");
      expect(JSON.parse(out)).toMatchObject({ kubevirt: "v1.9.0", operator: `0.1.0 (${image})` });
    });

    test("completion works for kubectl and shells", async () => {
      const completed = await kubectl("__complete", "twinrun", "switchover", "-n", "shop", "");
      expect(completed.out.split("\n")).toContain("web");
      expect((await kubectl("__complete", "twinrun", "sw")).out).toContain("switchover\t");
      expect((await kubectl("__complete", "twinrun", "switchover", "web", "--to", "node-")).out).toMatch(
        /node-a\nnode-b\n/,
      );
    });

    test("kubectl lists it as a plugin", async () => {
      expect((await kubectl("plugin", "list")).out).toContain(join(bin, "kubectl-twinrun"));
    });

    test("a user limited to one namespace sees a note on what is omitted", async () => {
      await send("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings", {
        metadata: { name: "tenant" },
        roleRef: { apiGroup: "rbac.authorization.k8s.io", kind: "Role", name: "tenant" },
        subjects: [{ kind: "User", name: "tenant", apiGroup: "rbac.authorization.k8s.io" }],
      });
      await send("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles", {
        metadata: { name: "tenant" },
        rules: [
          { apiGroups: ["twinrun.dev"], resources: ["protectedvms"], verbs: ["get", "list", "watch"] },
          { apiGroups: ["events.k8s.io"], resources: ["events"], verbs: ["get", "list", "watch"] },
        ],
      });
      const certificate = await plane.ca.issue({ name: "tenant", subject: "/CN=tenant" });
      const kubeconfig = plane.writeKubeconfig("tenant", certificate);
      const tenant = ["--kubeconfig", kubeconfig, "-n", "shop"];
      const described = await twinrun("describe", "web", ...tenant);
      expect(described).toMatchObject({ status: 0 });
      expect(described.out).toMatch(/guestpairs.*forbidden/);
      expect(described.out).toContain("the standby on node-b is in sync");
      const all = await twinrun("status", "-A", "--kubeconfig", kubeconfig);
      expect(all).toMatchObject({ status: 5, out: "" });
      expect(all.stderr).toContain('User "tenant" cannot list resource "protectedvms"');
      const doctor = await twinrun("doctor", ...tenant);
      expect(doctor.out).toMatch(/\? {5}FitNodes: .*forbidden/);
    });
  });

  test("reports an unreachable server, and exits with 5", async () => {
    const kubeconfig = join(bin, "nowhere.kubeconfig");
    spawnSync("sh", ["-c", `sed 's#https://[^"]*#https://127.0.0.1:1#' "$0" > "$1"`, plane.kubeconfigPath, kubeconfig]);
    const nowhere = await twinrun("status", "--kubeconfig", kubeconfig);
    expect(nowhere).toMatchObject({ status: 5, out: "" });
    expect(nowhere.stderr).toContain("127.0.0.1:1");
    expect(await twinrun("version", "--client", "--kubeconfig", kubeconfig)).toMatchObject({ status: 0 });
  });
});

/** Starts a fake kubelet that serves only pod logs. */
async function startKubelet(): Promise<Server> {
  const { certPath, keyPath } = await plane.ca.issue({
    name: "kubelet",
    subject: "/CN=kubelet",
    hosts: ["127.0.0.1"],
  });
  const server = createServer({ cert: readFileSync(certPath), key: readFileSync(keyPath) }, (request, response) => {
    const path = (request.url ?? "").split("?")[0] ?? "";
    response.end(`the log of ${path}\nauthorization: Bearer eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhIn0.c2lnbmF0dXJl\n`);
  });
  await new Promise<void>((resolve) => {
    server.listen(0, "127.0.0.1", resolve);
  });
  return server;
}

async function waitUntilServed(path: string): Promise<void> {
  await waitFor(async () => (await plane.admin.send("GET", path)).status === 200);
}

async function waitFor(condition: () => boolean | Promise<boolean>): Promise<void> {
  for (let waitedMs = 0; !(await condition()); waitedMs += 50) {
    expect(waitedMs).toBeLessThan(60_000);
    await sleep(50);
  }
}
