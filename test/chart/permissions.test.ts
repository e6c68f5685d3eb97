/**
 * Permission tests with real Helm and a real API server: each service account's RBAC rules, the admission policies, and
 * what remains after uninstalling. There are no kubelets, so no pods run. Skipped with installation advice if the tools
 * are missing.
 */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { spawn, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { encodeOverrideRequest } from "../../src/api/requests.ts";
import type { PeerIdentity } from "../../src/platform/net/peer-identity.ts";
import { encodeProberPod, listDesiredProbers } from "../../src/monitoring/core/probing/prober-pod.ts";
import type { GuestContext } from "../../src/cluster/core/pair/pair-spec.ts";
import { planCdPod } from "../../src/operator/core/cd/cd-pod.ts";
import { present } from "../../src/lib/assert.ts";
import { mergeJson, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { ensureCaDirectory, issueCertificate } from "../../src/platform/net/pki.ts";
import { buildReportedSide } from "../fixtures/api/guest-pair-rows.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { findFreePort, waitForListener } from "../fixtures/free-port.ts";
import { viewShop } from "../fixtures/monitoring/probed-shop.ts";
import { buildGuestPair, buildProtectedVm, buildSide, buildTemplate } from "../fixtures/cluster/resources.ts";
import { type ApiResponse, applyPatch } from "../lab/kubernetes/api-client.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { findPrograms, findRemedy } from "../lab/kubernetes/programs.ts";
import {
  chartPath,
  type Json,
  parseObjects,
  readProberSettings,
  renderChart,
  runHelm,
  systemNamespace,
} from "./chart.ts";
import { kubevirtCrds } from "./kubevirt-kinds.ts";
import { kustomizeBasePath } from "./kustomize.ts";

const remedy = findRemedy(["etcd", "kube-apiserver", "kube-controller-manager", "helm", "kubectl"]);
if (remedy !== undefined) {
  process.stderr.write(`SKIPPED in permissions.test.ts: ${remedy}\n`);
}
const root = join(import.meta.dirname, "../..");
const startMsMax = 240_000;
const twinrun = "/apis/twinrun.dev/v1alpha1";
const pairs = `${twinrun}/namespaces/${systemNamespace}/guestpairs`;
const shop = "shop";
const vmis = (namespace: string): string => `/apis/kubevirt.io/v1/namespaces/${namespace}/virtualmachineinstances`;
const vms = `/apis/kubevirt.io/v1/namespaces/${shop}/virtualmachines`;
const replicaSets = `/apis/kubevirt.io/v1/namespaces/${shop}/virtualmachineinstancereplicasets`;
const leases = (namespace: string): string => `/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases`;
const migrations = `/apis/kubevirt.io/v1/namespaces/${shop}/virtualmachineinstancemigrations`;
const requests = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
const crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const jsonMergePatch = "application/merge-patch+json";

type Caller = { readonly user: string; readonly groups?: readonly string[]; readonly node?: string };
const account = (name: string, node?: string): Caller => ({
  user: `system:serviceaccount:${systemNamespace}:${name}`,
  ...(node === undefined ? {} : { node }),
});
const operator = account("twinrun-operator");
const agentOf = (node: string): Caller => account("twinrun-agent", node);
const quorum = account("twinrun-quorum");
const tenant: Caller = { user: "tenant" };
const administrator: Caller = { user: "root", groups: ["system:masters"] };
const virtController: Caller = {
  user: "system:serviceaccount:kubevirt:kubevirt-controller",
  groups: ["system:masters"],
};

const virtHandler: Caller = { user: "system:serviceaccount:kubevirt:kubevirt-handler", groups: ["system:masters"] };

let plane: ControlPlane;

type Call = { readonly body?: unknown; readonly type?: string };

/** Sends a request that impersonates `caller`. */
function send(caller: Caller, method: string, path: string, { body, type }: Call = {}): Promise<ApiResponse> {
  const headers: Record<string, string> = { "Impersonate-User": caller.user };
  for (const group of caller.groups ?? []) {
    headers["Impersonate-Group"] = group;
  }
  if (caller.node !== undefined) {
    headers["Impersonate-Extra-authentication.kubernetes.io%2fnode-name"] = caller.node;
  }
  return plane.admin.send(method, path, { body, headers, ...(type === undefined ? {} : { type }) });
}

async function requestAsAdmin(method: string, path: string, body?: unknown): Promise<Json> {
  const response = await plane.admin.send(method, path, { body });
  expect({ path, ...response, ok: response.status < 300 }).toMatchObject({ path, ok: true });
  return response.body as Json;
}

function expectSuccess(response: ApiResponse): void {
  expect({ ...response, done: response.status < 300 }).toMatchObject({ done: true });
}

function expectRefused(response: ApiResponse, message: string | RegExp): void {
  expect(response).toMatchObject({ status: 403 });
  expect((response.body as { readonly message: string }).message).toMatch(message);
}

const byPolicy = (name: string): string => `ValidatingAdmissionPolicy 'twinrun-${name}'`;
const rbac = /cannot \w+ (resource|path)/;

function installChart(): void {
  const { status, stdout, stderr } = runHelm(
    ...["install", "twinrun", chartPath, "--namespace", systemNamespace, "--create-namespace"],
    ...["--kubeconfig", plane.kubeconfigPath],
  );
  expect({ status, stdout, stderr }).toMatchObject({ status: 0 });
}

/** An agent's report, applied as agents do it. */
function report(caller: Caller, sides: readonly unknown[], more = ""): Promise<ApiResponse> {
  const guest = "web";
  const body = { apiVersion: "twinrun.dev/v1alpha1", kind: "GuestPair", metadata: { name: guest }, status: { sides } };
  const manager = `twinrun-agent-${caller.node ?? "nowhere"}`;
  return send(caller, "PATCH", `${pairs}/${guest}/status?fieldManager=${manager}&force=true${more}`, {
    body,
    type: applyPatch,
  });
}

const sideA = buildReportedSide("node-a", buildReport());
const sideB = buildReportedSide("node-b", buildReport({ role: "standby" }));

const inSystem = (object: { readonly metadata: Json }): Json => ({
  ...object,
  metadata: { ...object.metadata, namespace: systemNamespace },
});

const guestMarks = {
  labels: { "twinrun.dev/guest": "web" },
  annotations: {
    "twinrun.dev/guest": "web",
    "twinrun.dev/started-as": "primary",
    "twinrun.dev/protected-vm": "shop/web",
  },
};
const vmi = (name: string, metadata: Json = {}): Json => ({
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachineInstance",
  metadata: { name, ...metadata },
  spec: {},
});
const vm = (name: string, metadata: Json = {}): Json => ({
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachine",
  metadata: { name },
  spec: { runStrategy: "Manual", template: { metadata, spec: {} } },
});

/** Policies and their bindings take effect a moment after they were made. */
async function waitForPolicies(): Promise<void> {
  const probe = { user: "probe", groups: ["system:masters"] };
  for (;;) {
    const responses = await Promise.all([
      send(probe, "POST", `${vmis(shop)}?dryRun=All`, { body: vmi("probe", guestMarks) }),
      report(agentOf("node-z"), [{ ...sideA, node: "node-z" }], "&dryRun=All"),
      send(probe, "DELETE", `${crds}/protectedvms.twinrun.dev?dryRun=All`),
      send(probe, "POST", `${migrations}?dryRun=All`, {
        body: {
          apiVersion: "kubevirt.io/v1",
          kind: "VirtualMachineInstanceMigration",
          metadata: { name: "probe" },
          spec: { vmiName: "web-node-a" },
        },
      }),
    ]);
    if (responses.every(({ status }) => status === 403)) {
      return;
    }
    await sleep(200);
  }
}

(remedy === undefined ? describe : describe.skip)("the chart on a real API server", () => {
  beforeAll(async () => {
    plane = await startControlPlane({ with: ["kube-controller-manager"] });
    // The chart's etcd needs three nodes.
    for (const name of ["node-a", "node-b", "node-c"]) {
      await requestAsAdmin("POST", "/api/v1/nodes", { metadata: { name } });
    }
    installChart();
    await requestAsAdmin("POST", "/api/v1/namespaces", { metadata: { name: shop } });
    for (const crd of kubevirtCrds) {
      await requestAsAdmin("POST", crds, crd);
    }
    while ((await plane.admin.send("GET", migrations)).status !== 200) {
      await sleep(100);
    }
    await requestAsAdmin("POST", "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/rolebindings", {
      metadata: { name: "tenant" },
      roleRef: { apiGroup: "rbac.authorization.k8s.io", kind: "ClusterRole", name: "admin" },
      subjects: [{ apiGroup: "rbac.authorization.k8s.io", kind: "User", name: "tenant" }],
    });
    await requestAsAdmin("POST", pairs, inSystem(buildGuestPair()));
    await waitForPolicies();
  }, startMsMax);

  afterAll(async () => {
    await (plane as ControlPlane | undefined)?.stop();
  }, startMsMax);

  test("Helm finds nothing to change when it is applied again", () => {
    const readManifest = (): string =>
      runHelm("get", "manifest", "twinrun", "--namespace", systemNamespace, "--kubeconfig", plane.kubeconfigPath)
        .stdout;
    const before = readManifest();
    expect(before).toContain("twinrun-operator");
    const { status, stderr } = runHelm(
      ...["upgrade", "twinrun", chartPath, "--namespace", systemNamespace, "--reuse-values"],
      ...["--kubeconfig", plane.kubeconfigPath, "--no-hooks"], // There is no kubelet to run them.
    );
    expect({ status, stderr }).toMatchObject({ status: 0 });
    expect(readManifest()).toBe(before);
  });

  test("prints the KubeVirt setup steps for the chosen hook mode", () => {
    const notes = (mode: string): string =>
      runHelm(
        ...["upgrade", "twinrun", chartPath, "--namespace", systemNamespace, "--dry-run=client", "--reuse-values"],
        ...["--kubeconfig", plane.kubeconfigPath, "--set", `hook.mode=${mode}`],
      ).stdout;
    expect(notes("Sidecar")).toContain("developerConfiguration.featureGates");
    expect(notes("NetworkBinding")).toMatch(
      /kubectl patch kubevirt[^]*"sidecarImage":"docker.io\/twinrun\/twinrun-hook:/,
    );
  });

  test("the API server finds nothing wrong with the expressions of the policies", async () => {
    for (const name of [
      "agent-reports",
      "cd-pods",
      "crd-deletion",
      "guest-devices",
      "guest-marks",
      "guest-migrations",
      "guest-snapshots",
      "guest-starts",
      "guest-stops",
      "machine-deletion",
      "one-protection",
      "guest-template",
      "owner-overrides",
      "primary-deletion",
      "prober-pods",
      "prober-secrets",
      "recovery-consent",
      "recovery-starts",
      "unprotected-migrations",
      "replica-pods",
      "reservation-pods",
      "snapshot-requests",
      "stale-claims",
      "vm-services",
    ]) {
      let policy: Json = {};
      do {
        policy = await requestAsAdmin("GET", `${policies}/twinrun-${name}`);
        await sleep(100);
      } while ((policy["status"] as Json)["observedGeneration"] === undefined);
      expect({
        name,
        warnings: (policy["status"] as { typeChecking?: Json }).typeChecking?.["expressionWarnings"],
      }).toEqual({
        name,
      });
    }
  });

  test("each account has exactly the permissions in permissions.txt", async () => {
    const accounts = { operator, agent: agentOf("node-a"), quorum, tenant };
    const lines: string[] = [];
    for (const [name, caller] of Object.entries(accounts)) {
      for (const namespace of [systemNamespace, shop, "kube-system"]) {
        lines.push(`${name} in ${namespace}`, ...(await listPermissions(caller, namespace)).map((line) => `  ${line}`));
      }
    }
    const path = join(import.meta.dirname, "permissions.txt");
    const text = `${lines.join("\n")}\n`;
    if (process.env["UPDATE"] === "1") {
      writeFileSync(path, text);
    }
    expect(text).toBe(readFileSync(path, "utf8"));
  });

  describe("an agent", () => {
    const agent = agentOf("node-a");

    test.each([
      ["lists GuestPairs", "GET", pairs],
      ["watches GuestPairs", "GET", `${pairs}?watch=1&timeoutSeconds=1`],
      ["lists the quorum's addresses", "GET", `/apis/discovery.k8s.io/v1/namespaces/${systemNamespace}/endpointslices`],
      ["reads requests for certificates", "GET", requests],
    ])("%s", async (_what, method, path) => {
      expectSuccess(await send(agent, method, path));
    });

    test("can request a certificate but cannot approve it", async () => {
      const body = {
        metadata: { generateName: "twinrun-node-a-" },
        spec: {
          request: certificateRequest,
          signerName: "twinrun.dev/node",
          usages: ["digital signature", "client auth"],
        },
      };
      const created = await send(agent, "POST", requests, { body });
      expectSuccess(created);
      const { metadata } = created.body as { readonly metadata: { readonly name: string } };
      const condition = { type: "Approved", status: "True", reason: "Mine", message: "" };
      const granted = { ...(created.body as Json), status: { conditions: [condition] } };
      expectRefused(await send(agent, "PUT", `${requests}/${metadata.name}/approval`, { body: granted }), rbac);
      expectRefused(await send(agent, "PUT", `${requests}/${metadata.name}/status`, { body: granted }), rbac);
      expectSuccess(await send(operator, "PUT", `${requests}/${metadata.name}/approval`, { body: granted }));
    });

    test.each([
      ["GuestPairs elsewhere", "GET", `${twinrun}/namespaces/${shop}/guestpairs`],
      ["ProtectedVMs", "GET", `${twinrun}/protectedvms`],
      ["the Secrets of its namespace", "GET", `/api/v1/namespaces/${systemNamespace}/secrets`],
      ["the CA's key", "GET", `/api/v1/namespaces/${systemNamespace}/secrets/twinrun-ca`],
      ["another ConfigMap", "GET", `/api/v1/namespaces/${systemNamespace}/configmaps/other`],
      ["pods", "GET", `/api/v1/namespaces/${systemNamespace}/pods`],
      ["nodes", "GET", "/api/v1/nodes"],
      ["VirtualMachineInstances", "GET", vmis(shop)],
      ["Leases", "GET", `/apis/coordination.k8s.io/v1/namespaces/${systemNamespace}/leases`],
    ])("does not read %s", async (_what, method, path) => {
      expectRefused(await send(agent, method, path), rbac);
    });

    test("cannot create or delete a GuestPair or write its spec", async () => {
      const patch = { body: { spec: { intent: "Release" } }, type: jsonMergePatch };
      expectRefused(await send(agent, "PATCH", `${pairs}/web`, patch), rbac);
      expectRefused(await send(agent, "POST", pairs, { body: inSystem(buildGuestPair()) }), rbac);
      expectRefused(await send(agent, "DELETE", `${pairs}/web`), rbac);
    });

    test("reports for its own node, and for no other", async () => {
      expectSuccess(await report(agentOf("node-a"), [sideA]));
      expectSuccess(await report(agentOf("node-b"), [sideB]));
      expectRefused(await report(agentOf("node-a"), [sideA, { ...sideB, term: 9 }]), byPolicy("agent-reports"));
      expectRefused(await report(agentOf("node-a"), [{ ...sideB, epoch: 0 }]), byPolicy("agent-reports"));
      expectRefused(await report(agentOf("node-c"), [{ ...sideA, node: "node-c" }]), byPolicy("agent-reports"));
      const { status } = (await requestAsAdmin("GET", `${pairs}/web`)) as { status: Json };
      expect(status).toEqual({ sides: [sideA, sideB] });
      // A plain patch cannot remove another agent's report either.
      const patch = { body: { status: { sides: [sideA] } }, type: jsonMergePatch };
      expectRefused(await send(agent, "PATCH", `${pairs}/web/status`, patch), byPolicy("agent-reports"));
      expectSuccess(await report(agentOf("node-a"), [{ ...sideA, term: 4 }]));
      expectSuccess(await report(agentOf("node-a"), []));
    });

    test("reports the retired replica of its own node only, and withdraws that report", async () => {
      const generation = {
        term: 1,
        isOwner: false,
        recordVersion: 3,
        termStartVersion: 1,
        syncedVersion: 3,
        overrideTerm: 0,
      };
      const entry = { node: "node-c", replica: "web-3f9a1c", vmi: "0a1b", generation };
      const apply = (node: string, retired: readonly unknown[]): Promise<ApiResponse> =>
        send(agentOf(node), "PATCH", `${pairs}/web/status?fieldManager=twinrun-retired-${node}&force=true`, {
          body: {
            apiVersion: "twinrun.dev/v1alpha1",
            kind: "GuestPair",
            metadata: { name: "web" },
            status: { retired },
          },
          type: applyPatch,
        });
      expectRefused(await apply("node-a", [entry]), byPolicy("agent-reports"));
      expectSuccess(await apply("node-c", [entry]));
      expectSuccess(await report(agentOf("node-b"), [sideB]));
      expect(await requestAsAdmin("GET", `${pairs}/web`)).toMatchObject({ status: { retired: [entry] } });
      expectSuccess(await apply("node-c", []));
      const { status } = (await requestAsAdmin("GET", `${pairs}/web`)) as { status: Json };
      expect(status["retired"] ?? []).toEqual([]);
    });

    test("reports nothing with a token that names no node", async () => {
      expectRefused(await report(account("twinrun-agent"), [sideA]), byPolicy("agent-reports"));
    });
  });

  describe("the quorum", () => {
    test("shares its namespace with the operator's Lease, the only one that a tenant may read", async () => {
      const path = leases(systemNamespace);
      // No operator runs here, so a permitted request finds nothing.
      expect((await send(tenant, "GET", `${path}/twinrun-operator`)).status).toBe(404);
      expectRefused(await send(tenant, "DELETE", `${path}/twinrun-operator`), rbac);
      expectRefused(await send(tenant, "GET", `${path}/guest`), rbac);
      expectRefused(await send(tenant, "GET", path), rbac);
    });

    test.each([
      ["list Leases", "GET", leases(systemNamespace)],
      ["read GuestPairs", "GET", pairs],
      ["read Secrets", "GET", `/api/v1/namespaces/${systemNamespace}/secrets/twinrun-ca`],
    ])("does not %s", async (_what, method, path) => {
      expectRefused(await send(quorum, method, path), rbac);
    });

    test("is bound to no role", () => {
      const objects = renderChart();
      const bound = objects.filter(
        ({ kind, ...rest }) => kind.endsWith("RoleBinding") && JSON.stringify(rest).includes("twinrun-quorum"),
      );
      expect(bound).toEqual([]);
    });
  });

  describe("the operator", () => {
    test.each<[string, string, string, unknown?]>([
      ["lists ProtectedVMs everywhere", "GET", `${twinrun}/protectedvms`],
      ["creates GuestPairs", "POST", `${pairs}?dryRun=All`, inSystem({ ...buildGuestPair(), metadata: { name: "x" } })],
      ["creates replicas", "POST", `${vmis(shop)}?dryRun=All`, vmi("web-1", guestMarks)],
      ["reads nodes", "GET", "/api/v1/nodes"],
      ["reads where volumes can be used", "GET", "/api/v1/persistentvolumes"],
      ["reads which claims can be expanded", "GET", "/apis/storage.k8s.io/v1/storageclasses"],
      ["reads pods of agents", "GET", `/api/v1/namespaces/${systemNamespace}/pods`],
      ["reads why pods of guests do not start", "GET", "/api/v1/pods?labelSelector=twinrun.dev/guest"],
      ["reads addresses of etcd", "GET", `/api/v1/namespaces/${systemNamespace}/services`],
      ["makes volumes", "GET", `/api/v1/namespaces/${shop}/persistentvolumeclaims`],
      [
        "keeps certificates",
        "POST",
        `/api/v1/namespaces/${systemNamespace}/secrets?dryRun=All`,
        { metadata: { name: "s" } },
      ],
      [
        "writes events",
        "POST",
        `/apis/events.k8s.io/v1/namespaces/${shop}/events?dryRun=All`,
        {
          metadata: { name: "e" },
          eventTime: "2026-01-31T08:30:00.000000Z",
          reportingController: "twinrun.dev/operator",
          reportingInstance: "x",
          action: "Create",
          reason: "Created",
          type: "Normal",
          regarding: { kind: "ProtectedVM", namespace: shop, name: "web" },
        },
      ],
    ])("%s", async (...[, method, path, body]) => {
      expectSuccess(await send(operator, method, path, { body }));
    });

    test.each<[string, string, string, unknown?]>([
      ["read a Secret of a tenant", "GET", `/api/v1/namespaces/${shop}/secrets/password`],
      ["list Secrets of tenants", "GET", `/api/v1/namespaces/${shop}/secrets`],
      ["delete volumes themselves", "DELETE", "/api/v1/persistentvolumes/x"],
      [
        "write Secrets of tenants",
        "POST",
        `/api/v1/namespaces/${shop}/secrets?dryRun=All`,
        { metadata: { name: "s" } },
      ],
      ["run commands in pods", "POST", `/api/v1/namespaces/${shop}/pods/p/exec`],
      ["create ProtectedVMs", "POST", `${twinrun}/namespaces/${shop}/protectedvms?dryRun=All`, buildProtectedVm()],
      ["delete VirtualMachines", "DELETE", `${vms}/web`],
      ["write nodes", "PATCH", "/api/v1/nodes/node-a", { metadata: { labels: { a: "b" } } }],
      [
        "grant permissions",
        "POST",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles?dryRun=All",
        { metadata: { name: "r" }, rules: [] },
      ],
      ["change its policies", "DELETE", `${policies}/twinrun-agent-reports`],
      ["change definitions", "DELETE", `${crds}/protectedvms.twinrun.dev`],
    ])("does not %s", async (...[, method, path, body]) => {
      expectRefused(
        await send(operator, method, path, { body, ...(method === "PATCH" ? { type: jsonMergePatch } : {}) }),
        rbac,
      );
    });

    test("signs for its own signer only", async () => {
      const body = {
        metadata: { name: "kubelet" },
        spec: {
          request: certificateRequest,
          signerName: "kubernetes.io/kube-apiserver-client",
          usages: ["digital signature", "client auth"],
        },
      };
      const created = (await requestAsAdmin("POST", requests, body)) as { readonly metadata: Json };
      const condition = { type: "Approved", status: "True", reason: "Mine", message: "" };
      const granted = { ...created, status: { conditions: [condition] } };
      expectRefused(
        await send(operator, "PUT", `${requests}/kubelet/approval`, { body: granted }),
        /not permitted to approve/,
      );
    });
  });

  describe("the operator, for a VM's Services,", () => {
    const core = `/api/v1/namespaces/${shop}`;
    const patch = (path: string, body: Json): Promise<ApiResponse> =>
      send(operator, "PATCH", `${core}/${path}`, { body, type: jsonMergePatch });

    test("changes labels and conditions of replicas' pods, and nothing else of any pod", async () => {
      const labels = { "twinrun.dev/guest": "web", "kubevirt.io": "virt-launcher", "kubevirt.io/created-by": "1" };
      const spec = { serviceAccountName: "launcher", containers: [{ name: "compute", image: "launcher" }] };
      await requestAsAdmin("POST", `${core}/serviceaccounts`, { metadata: { name: "launcher" } });
      await requestAsAdmin("POST", `${core}/pods`, { metadata: { name: "replica", labels }, spec });
      await requestAsAdmin("POST", `${core}/pods`, { metadata: { name: "other" }, spec });
      const status = { conditions: [{ type: "kubevirt.io/virtual-machine-unpaused", status: "True" }] };
      expectSuccess(await patch("pods/replica", { metadata: { labels: { app: "web" } } }));
      expectSuccess(await patch("pods/replica/status", { status }));
      for (const [path, body] of [
        ["pods/other", { metadata: { labels } }],
        ["pods/other/status", { status }],
        ["pods/replica", { metadata: { labels: { "kubevirt.io/created-by": "2" } } }],
        ["pods/replica", { spec: { activeDeadlineSeconds: 1 } }],
        ["pods/replica/status", { status: { podIP: "192.0.2.1" } }],
      ] as const) {
        expectRefused(await patch(path, body), byPolicy("replica-pods"));
      }
    });

    test("changes the selector of a VM's Service, and nothing else of any Service", async () => {
      const ports = [{ port: 80 }];
      const selector = { "vmi.kubevirt.io/id": "web" };
      await requestAsAdmin("POST", `${core}/services`, { metadata: { name: "vm" }, spec: { ports, selector } });
      await requestAsAdmin("POST", `${core}/services`, { metadata: { name: "other" }, spec: { ports } });
      expectSuccess(await patch("services/vm", { spec: { selector: { app: "web" } } }));
      expectRefused(await patch("services/other", { spec: { selector } }), byPolicy("vm-services"));
      expectRefused(await patch("services/vm", { spec: { externalIPs: ["192.0.2.1"] } }), byPolicy("vm-services"));
      expectRefused(await send(operator, "DELETE", `${core}/services/vm`), byPolicy("vm-services"));
    });
  });

  test("the operator creates placeholders in its own namespace, and no other pods", async () => {
    const core = `/api/v1/namespaces/${systemNamespace}`;
    const { template } = await requestAsAdmin("GET", `${core}/podtemplates/twinrun-reservation`);
    const placeholder = mergeJson(template as Json, { metadata: { name: "twinrun-reservation-0" } });
    const [container = {}] = readObjects(placeholder, "spec", "containers");
    const create = (change: Json): Promise<ApiResponse> =>
      send(operator, "POST", `${core}/pods?dryRun=All`, { body: mergeJson(placeholder, change) });
    expectSuccess(await create({}));
    expectRefused(await create({ metadata: { name: "web" } }), byPolicy("prober-pods"));
    for (const spec of [
      { hostPID: true },
      { automountServiceAccountToken: true },
      { volumes: [{ name: "node", hostPath: { path: "/" } }] },
      { containers: [{ ...container, command: ["sh"] }] },
      { containers: [{ ...container, image: "busybox" }] },
    ]) {
      expectRefused(await create({ spec }), byPolicy("reservation-pods"));
    }
  });

  describe("the operator, where guests are probed,", () => {
    const [restricted, open] = ["restricted", "open"];
    const podsOf = (namespace: string): string => `/api/v1/namespaces/${namespace}/pods`;
    let prober: Json;

    beforeAll(async () => {
      const settings = present(readProberSettings(renderChart()), "settings of probers");
      const probes = [{ name: "db", port: 5_432, postgres: { credentialsSecretRef: { name: "probe" } } }];
      const expected = present(listDesiredProbers([viewShop({ monitoring: { probes } })], settings, 0)[0], "a prober");
      prober = mergeJson(encodeProberPod(expected, settings, "uid-1"), { metadata: { namespace: null } });
      const labels = { "pod-security.kubernetes.io/enforce": "restricted" };
      await requestAsAdmin("POST", "/api/v1/namespaces", { metadata: { name: restricted, labels } });
      await requestAsAdmin("POST", "/api/v1/namespaces", { metadata: { name: open } });
      for (const namespace of [restricted, open]) {
        while (
          (await plane.admin.send("GET", `/api/v1/namespaces/${namespace}/serviceaccounts/default`)).status !== 200
        ) {
          await sleep(100);
        }
      }
    });

    test("creates a prober where Pod Security is restricted", async () => {
      expectSuccess(await send(operator, "POST", `${podsOf(restricted)}?dryRun=All`, { body: prober }));
    });

    const mounts = (mountPath: string): Json => ({ volumeMounts: [{ name: "tls", mountPath }] });
    test.each<[string, { pod?: Json; container?: Json; volume?: Json }]>([
      ["another name", { pod: { metadata: { name: "web" } } }],
      ["another image", { container: { image: "busybox" } }],
      ["another command", { container: { command: ["sh"] } }],
      ["options for Node", { container: { env: [{ name: "NODE_OPTIONS", value: "x" }] } }],
      ["files over its program", { container: mounts("/opt/twinrun/src/main") }],
      ["a token", { pod: { spec: { automountServiceAccountToken: true } } }],
      ["a projected token", { volume: { projected: { sources: [{ serviceAccountToken: { path: "t" } }] } } }],
      ["a directory of the node", { volume: { hostPath: { path: "/" } } }],
      ["the node's processes", { pod: { spec: { hostPID: true } } }],
      ["a capability", { container: { securityContext: { capabilities: { add: ["NET_RAW"] } } } }],
    ])("creates no prober with %s", async (...[, { pod = {}, container = {}, volume }]) => {
      const containers = readObjects(prober, "spec", "containers").map((each) => mergeJson(each, container));
      const volumes = [...readObjects(prober, "spec", "volumes"), ...(volume ? [{ name: "more", ...volume }] : [])];
      const body = mergeJson(mergeJson(prober, { spec: { containers, volumes } }), pod);
      expectRefused(await send(operator, "POST", `${podsOf(open)}?dryRun=All`, { body }), byPolicy("prober-pods"));
    });

    test.each(["Filesystem", "Block"] as const)(
      "creates a pod that holds a CD's %s claim open, and does nothing else",
      async (volumeMode) => {
        const cdImage = readText(readObjects(prober, "spec", "containers")[0], "image");
        const context = {
          observed: { protectedVm: { metadata: { name: "web", uid: "uid-1" } }, settings: { cdImage }, launchers: [] },
          source: { spec: {} },
          identity: { guest: "web-1", namespace: restricted, name: "web" },
        } as unknown as GuestContext;
        const [action] = planCdPod(
          context,
          { apiVersion: "v1", kind: "PersistentVolumeClaim", metadata: { name: "iso" }, spec: { volumeMode } },
          "node-a",
        ).actions;
        const pod = mergeJson(readObject(action, "object"), { metadata: { namespace: null } });
        const [container = {}] = readObjects(pod, "spec", "containers");
        const create = (namespace: string, spec: Json): Promise<ApiResponse> =>
          send(operator, "POST", `${podsOf(namespace)}?dryRun=All`, { body: mergeJson(pod, { spec }) });
        expectSuccess(await create(restricted, {}));
        for (const spec of [
          { hostPID: true },
          { automountServiceAccountToken: true },
          { volumes: [{ name: "cd", persistentVolumeClaim: { claimName: "iso" } }] },
          { volumes: [...readObjects(pod, "spec", "volumes"), { name: "more", secret: { secretName: "password" } }] },
          { containers: [{ ...container, command: ["sh"] }] },
          { containers: [{ ...container, image: "busybox" }] },
        ]) {
          expectRefused(await create(open, spec), byPolicy("cd-pods"));
        }
      },
    );

    test("deletes probers, and no other pods", async () => {
      const unowned = mergeJson(prober, {
        metadata: { name: "twinrun-prober-0", ownerReferences: null },
        spec: { nodeName: null },
      });
      await requestAsAdmin("POST", podsOf(open), unowned);
      await requestAsAdmin("POST", podsOf(open), mergeJson(unowned, { metadata: { name: "web" } }));
      expectSuccess(await send(operator, "DELETE", `${podsOf(open)}/twinrun-prober-0`));
      expectRefused(await send(operator, "DELETE", `${podsOf(open)}/web`), byPolicy("prober-pods"));
    });

    test("manages the probers' certificate, and no other Secret", async () => {
      const secrets = `/api/v1/namespaces/${open}/secrets`;
      const apply = (name: string, type = "kubernetes.io/tls"): Promise<ApiResponse> => {
        const body = {
          apiVersion: "v1",
          kind: "Secret",
          metadata: { name },
          type,
          data: { "tls.crt": "", "tls.key": "" },
        };
        return send(operator, "PATCH", `${secrets}/${name}?fieldManager=twinrun-operator`, { body, type: applyPatch });
      };
      expectRefused(await apply("other"), rbac);
      expectRefused(await apply("twinrun-prober-tls", "Opaque"), byPolicy("prober-secrets"));
      expectSuccess(await apply("twinrun-prober-tls"));
      expectSuccess(await send(operator, "DELETE", `${secrets}/twinrun-prober-tls`));
    });
  });

  describe("a tenant with the role admin in a namespace", () => {
    const own = `${twinrun}/namespaces/${shop}/protectedvms`;

    test("creates, reads and deletes ProtectedVMs there", async () => {
      expectSuccess(await send(tenant, "POST", own, { body: buildProtectedVm() }));
      expectSuccess(await send(tenant, "GET", own));
      expectSuccess(await send(tenant, "DELETE", `${own}/web`));
    });

    test.each([
      ["GuestPairs", "GET", pairs],
      ["ProtectedVMs of others", "GET", `${twinrun}/namespaces/default/protectedvms`],
    ])("does not see %s", async (_what, method, path) => {
      expectRefused(await send(tenant, method, path), rbac);
    });

    test("does not write a ProtectedVM's status", async () => {
      await requestAsAdmin("POST", own, buildProtectedVm());
      const patch = { body: { status: { term: 9 } }, type: jsonMergePatch };
      expectRefused(await send(tenant, "PATCH", `${own}/web/status`, patch), rbac);
      await requestAsAdmin("DELETE", `${own}/web`);
    });
  });

  describe("nobody, not even an administrator,", () => {
    test("marks a VMI as a replica, except the operator and KubeVirt", async () => {
      const { labels, annotations } = guestMarks;
      for (const marks of [
        guestMarks,
        { labels },
        { annotations: { "twinrun.dev/started-as": annotations["twinrun.dev/started-as"] } },
      ]) {
        const call = { body: vmi("web-x", marks) };
        expectRefused(await send(administrator, "POST", vmis(shop), call), byPolicy("guest-marks"));
      }
      expectSuccess(await send(virtController, "POST", `${vmis(shop)}?dryRun=All`, { body: vmi("web-x", guestMarks) }));
      expectSuccess(
        await send(administrator, "POST", `${vmis(shop)}?dryRun=All`, { body: vmi("plain", { labels: { a: "b" } }) }),
      );
    });

    test("changes those markers on an existing VMI; other fields may change", async () => {
      await send(operator, "POST", vmis(shop), { body: vmi("web-y", guestMarks) }).then(expectSuccess);
      const patch = (metadata: Json): Promise<ApiResponse> =>
        send(administrator, "PATCH", `${vmis(shop)}/web-y`, { body: { metadata }, type: jsonMergePatch });
      expectRefused(await patch({ annotations: { "twinrun.dev/guest": "other" } }), byPolicy("guest-marks"));
      expectRefused(await patch({ annotations: { "twinrun.dev/guest": null } }), byPolicy("guest-marks"));
      expectRefused(await patch({ labels: null }), byPolicy("guest-marks"));
      expectRefused(await patch({ annotations: { "twinrun.dev/running-machine": "{}" } }), byPolicy("guest-marks"));
      expectRefused(await patch({ annotations: { "twinrun.dev/tsc-frequency": "1000" } }), byPolicy("guest-marks"));
      expectRefused(await patch({ annotations: { "twinrun.dev/cpu": "EPYC" } }), byPolicy("guest-marks"));
      for (const name of ["twinrun.dev/deferred-edit", "twinrun.dev/without-edit"]) {
        expectRefused(await patch({ annotations: { [name]: "{}" } }), byPolicy("guest-marks"));
      }
      expectSuccess(await patch({ annotations: { note: "mine" } }));
      expectSuccess(await send(administrator, "DELETE", `${vmis(shop)}/web-y`));
    });

    test("puts them into a VirtualMachine's template", async () => {
      const call = { body: vm("web-z", guestMarks) };
      expectRefused(await send(administrator, "POST", vms, call), byPolicy("guest-marks"));
      expectSuccess(await send(administrator, "POST", vms, { body: vm("web-z") }));
      const patch = { body: { spec: { template: { metadata: guestMarks } } }, type: jsonMergePatch };
      expectRefused(await send(administrator, "PATCH", `${vms}/web-z`, patch), byPolicy("guest-marks"));
      expectSuccess(await send(operator, "PATCH", `${vms}/web-z`, patch));
      const run = { body: { spec: { runStrategy: "Halted" } }, type: jsonMergePatch };
      expectSuccess(await send(administrator, "PATCH", `${vms}/web-z`, run));
    });

    test("[kubevirt-namespace] passes for KubeVirt's controller in another namespace without its cluster-wide permissions", async () => {
      const create = (caller: Caller): Promise<ApiResponse> =>
        send(caller, "POST", `${vmis(shop)}?dryRun=All`, { body: vmi("elsewhere", guestMarks) });
      expectSuccess(
        await create({ ...virtController, user: "system:serviceaccount:openshift-cnv:kubevirt-controller" }),
      );

      const user = `system:serviceaccount:${shop}:kubevirt-controller`;
      await requestAsAdmin("POST", `/apis/rbac.authorization.k8s.io/v1/namespaces/${shop}/rolebindings`, {
        metadata: { name: "namesake" },
        roleRef: { kind: "ClusterRole", name: "cluster-admin" },
        subjects: [{ kind: "User", name: user }],
      });
      while (rbac.test(JSON.stringify((await create({ user })).body))) {
        await sleep(20);
      }
      expectRefused(await create({ user }), byPolicy("guest-marks"));
    });

    test("lets KubeVirt create such a VirtualMachine or replica set, as a clone or a restored snapshot would be", async () => {
      const clone = byPolicy("guest-marks");
      expectRefused(await send(virtController, "POST", vms, { body: vm("web-clone", guestMarks) }), clone);
      const replicas = { ...vm("web-set", guestMarks), kind: "VirtualMachineInstanceReplicaSet" };
      expectRefused(await send(administrator, "POST", replicaSets, { body: replicas }), clone);
      expectSuccess(
        await send(administrator, "POST", `${replicaSets}?dryRun=All`, { body: { ...replicas, spec: {} } }),
      );
    });

    test("sets those markers as an arbitrary KubeVirt component", async () => {
      expectRefused(
        await send(virtHandler, "POST", vmis(shop), { body: vmi("web-h", guestMarks) }),
        byPolicy("guest-marks"),
      );
      await send(operator, "POST", vmis(shop), { body: vmi("web-h", guestMarks) }).then(expectSuccess);
      const patch = { body: { metadata: { annotations: { "twinrun.dev/guest": "other" } } }, type: jsonMergePatch };
      expectRefused(await send(virtController, "PATCH", `${vmis(shop)}/web-h`, patch), byPolicy("guest-marks"));
      const status = { body: { status: { phase: "Running" } }, type: jsonMergePatch };
      expectSuccess(await send(virtHandler, "PATCH", `${vmis(shop)}/web-h`, status));
      expectSuccess(await send(administrator, "DELETE", `${vmis(shop)}/web-h`));
    });

    test("writes the data that reverts an adoption", async () => {
      const message = byPolicy("guest-marks");
      const original = { "twinrun.dev/original": JSON.stringify({ template: { metadata: guestMarks } }) };
      const created = { ...vm("web-o"), metadata: { name: "web-o", annotations: original } };
      expectRefused(await send(tenant, "POST", vms, { body: created }), rbac);
      expectRefused(await send(administrator, "POST", vms, { body: created }), message);
      expectSuccess(await send(administrator, "POST", vms, { body: vm("web-o") }));
      const patch = { body: { metadata: { annotations: original } }, type: jsonMergePatch };
      expectRefused(await send(administrator, "PATCH", `${vms}/web-o`, patch), message);
      expectSuccess(await send(operator, "PATCH", `${vms}/web-o`, patch));
      const run = { body: { spec: { runStrategy: "Halted" } }, type: jsonMergePatch };
      expectSuccess(await send(virtController, "PATCH", `${vms}/web-o`, run));
    });

    test("live-migrates a protected guest; others may be", async () => {
      const migration = (vmiName: string): Json => ({
        apiVersion: "kubevirt.io/v1",
        kind: "VirtualMachineInstanceMigration",
        metadata: { name: "move" },
        spec: { vmiName },
      });
      const message = byPolicy("guest-migrations");
      expectRefused(await send(administrator, "POST", migrations, { body: migration("web-node-a") }), message);
      expectRefused(await send(virtController, "POST", migrations, { body: migration("web-node-a") }), message);
      expectSuccess(await send(administrator, "POST", `${migrations}?dryRun=All`, { body: migration("other") }));
    });

    test("[unprotected-migration] live-migrates an instance whose protection has ended, before its restart", async () => {
      const migrate = (vmiName: string): Promise<ApiResponse> =>
        send(administrator, "POST", `${migrations}?dryRun=All`, {
          body: {
            apiVersion: "kubevirt.io/v1",
            kind: "VirtualMachineInstanceMigration",
            metadata: { name: "move" },
            spec: { vmiName },
          },
        });
      const annotations = { "twinrun.dev/guest": "returned" };
      expectSuccess(await send(virtController, "POST", vmis(shop), { body: vmi("ordinary") }));
      expectSuccess(await send(virtController, "POST", vmis(shop), { body: vmi("returned", { annotations }) }));
      // The API server reads the instances from a cache.
      for (let attempt = 0; attempt < 300 && (await migrate("returned")).status === 201; attempt++) {
        await sleep(100);
      }
      expectRefused(await migrate("returned"), "virtctl restart returned -n shop");
      expectSuccess(await migrate("ordinary"));
      await Promise.all(["ordinary", "returned"].map((name) => requestAsAdmin("DELETE", `${vmis(shop)}/${name}`)));
    });

    test("boots the old disks of a migrating VM, until the migration is aborted or its pair is deleted", async () => {
      const sides = ["node-a", "node-b"].map((node) =>
        buildSide(node, { vmi: { namespace: shop, name: `till-${node}` } }),
      );
      const liveProtection = { attempt: "2", sourceNode: "node-a", maxPauseMs: 300 };
      const pair = { ...buildGuestPair({ guest: "till", sides, liveProtection }), metadata: { name: "till" } };
      const start = (name: string, marks: Json = {}): Promise<ApiResponse> =>
        send(virtController, "POST", `${vmis(shop)}?dryRun=All`, { body: vmi(name, marks) });
      // The API server reads the pairs from a cache, which is a moment behind.
      const awaitStart = async (status: number): Promise<ApiResponse> => {
        for (;;) {
          const response = await start("till-node-a");
          if (response.status === status) {
            return response;
          }
          await sleep(50);
        }
      };
      const reportOutcome = async (outcome: Json): Promise<void> => {
        const body = {
          status: { sides: [{ ...sideA, liveProtection: { attempt: "2", phase: "Stayed", ...outcome } }] },
        };
        expectSuccess(await send(operator, "PATCH", `${pairs}/till/status`, { body, type: jsonMergePatch }));
      };
      await requestAsAdmin("POST", pairs, pair);
      expectRefused(await awaitStart(403), byPolicy("guest-starts"));
      expectSuccess(await start("till-node-a", guestMarks));
      expectSuccess(await start("web-node-a"));
      for (const doubt of [{ reason: "OwnedElsewhere" }, { attempt: "1" }, { phase: "Moved" }]) {
        await reportOutcome({ reason: "MemoryTooBusy" });
        await awaitStart(201);
        await reportOutcome(doubt);
        await awaitStart(403);
      }
      await requestAsAdmin("DELETE", `${pairs}/till`);
      await awaitStart(201);
    });

    test("hotplugs into a VirtualMachine that is reserved for its migration, until it is released", async () => {
      const patch = (caller: Caller, body: Json): Promise<ApiResponse> =>
        send(caller, "PATCH", `${vms}/held-m`, { body, type: jsonMergePatch });
      const plugged = { spec: { template: { spec: { volumes: [{ name: "b" }] } } } };
      expectSuccess(await send(administrator, "POST", vms, { body: vm("held-m") }));
      expectSuccess(await patch(operator, { metadata: { annotations: { "twinrun.dev/original": "{}" } } }));
      expectRefused(await patch(administrator, plugged), byPolicy("guest-devices"));
      expectSuccess(await patch(administrator, { spec: { runStrategy: "Halted" } }));
      expectSuccess(await patch(operator, { metadata: { annotations: { "twinrun.dev/original": null } } }));
      expectSuccess(await patch(administrator, plugged));
      expectSuccess(await send(administrator, "DELETE", `${vms}/held-m`));
    });

    test("hotplugs or unplugs a disk or NIC of a protected VM; other VMs are unaffected", async () => {
      const spec = (volumes: readonly string[], cards: readonly Json[]): Json => ({
        spec: { volumes: volumes.map((name) => ({ name })), domain: { devices: { interfaces: cards } } },
      });
      const lan = { name: "lan", bridge: {} };
      expectSuccess(
        await send(operator, "POST", vmis(shop), { body: { ...vmi("web-d", guestMarks), ...spec(["a"], [lan]) } }),
      );
      expectSuccess(
        await send(administrator, "POST", vmis(shop), { body: { ...vmi("plain-d", {}), ...spec(["a"], [lan]) } }),
      );
      const change = (name: string, body: Json): Promise<ApiResponse> =>
        send(virtController, "PATCH", `${vmis(shop)}/${name}`, { body, type: jsonMergePatch });
      const [plugged, taken] = [spec(["a", "b"], [lan]), spec([], [lan])];
      const moved = { spec: { volumes: [{ name: "a", persistentVolumeClaim: { claimName: "elsewhere" } }] } };
      const backup = { spec: { utilityVolumes: [{ name: "backup", claimName: "scratch" }] } };
      const [card, unplugged] = [spec(["a"], [lan, { name: "dmz" }]), spec(["a"], [{ ...lan, state: "absent" }])];
      expectRefused(await change("web-d", plugged), byPolicy("guest-devices"));
      expectRefused(await change("web-d", taken), byPolicy("guest-devices"));
      expectRefused(await change("web-d", moved), byPolicy("guest-devices"));
      expectRefused(await change("web-d", backup), byPolicy("guest-devices"));
      expectRefused(await change("web-d", card), byPolicy("guest-devices"));
      expectRefused(await change("web-d", unplugged), byPolicy("guest-devices"));
      expectSuccess(await change("web-d", { status: { phase: "Running" } }));
      expectSuccess(await change("web-d", { spec: { terminationGracePeriodSeconds: 5 } }));
      for (const body of [plugged, taken, moved, backup, card, unplugged]) {
        expectSuccess(await change("plain-d", body));
      }
      expectSuccess(await send(administrator, "DELETE", `${vmis(shop)}/web-d`));
      expectSuccess(await send(administrator, "DELETE", `${vmis(shop)}/plain-d`));
    });

    test("changes the CPUs or memory of a protected VM; other VMs are unaffected", async () => {
      const size = (sockets: number, guest: string): Json => ({
        spec: { domain: { cpu: { sockets, cores: 1 }, memory: { guest } } },
      });
      const small = size(1, "1Gi");
      expectSuccess(await send(operator, "POST", vmis(shop), { body: { ...vmi("web-s", guestMarks), ...small } }));
      expectSuccess(await send(administrator, "POST", vmis(shop), { body: { ...vmi("plain-s"), ...small } }));
      const feature = { spec: { domain: { cpu: { features: [{ name: "avx2" }] } } } };
      const hyperv = { spec: { domain: { features: { hyperv: { relaxed: {} } } } } };
      for (const body of [size(2, "1Gi"), size(1, "2Gi"), feature, hyperv]) {
        const call = { body, type: jsonMergePatch };
        const message = byPolicy("guest-devices");
        expectRefused(await send(virtController, "PATCH", `${vmis(shop)}/web-s`, call), message);
        expectSuccess(await send(virtController, "PATCH", `${vmis(shop)}/plain-s`, call));
      }
      expectSuccess(await send(administrator, "DELETE", `${vmis(shop)}/web-s`));
      expectSuccess(await send(administrator, "DELETE", `${vmis(shop)}/plain-s`));
    });

    test("changes hotpluggable fields of a protected VirtualMachine; other fields and VMs are unaffected", async () => {
      const spec = { volumes: [{ name: "a" }], domain: { cpu: { sockets: 1 } } };
      for (const name of ["web-m", "plain-m"]) {
        const created = { ...vm(name), spec: { runStrategy: "Manual", template: { metadata: {}, spec } } };
        expectSuccess(await send(administrator, "POST", vms, { body: created }));
      }
      const adopt = { body: { spec: { template: { metadata: guestMarks } } }, type: jsonMergePatch };
      expectSuccess(await send(operator, "PATCH", `${vms}/web-m`, adopt));
      const change = (caller: Caller, name: string, changed: Json): Promise<ApiResponse> =>
        send(caller, "PATCH", `${vms}/${name}`, {
          body: { spec: { template: { spec: changed } } },
          type: jsonMergePatch,
        });
      const plugged = { volumes: [{ name: "a" }, { name: "b" }] };
      const larger = { domain: { cpu: { sockets: 2 } } };
      const virtApi = { user: "system:serviceaccount:kubevirt:kubevirt-apiserver", groups: ["system:masters"] };
      for (const caller of [administrator, virtApi]) {
        expectRefused(await change(caller, "web-m", plugged), byPolicy("guest-devices"));
        expectRefused(await change(caller, "web-m", larger), byPolicy("guest-devices"));
      }
      const withTpm = { domain: { devices: { tpm: {} } } };
      expectRefused(await change(administrator, "web-m", withTpm), byPolicy("guest-devices"));
      for (const field of ["instancetype", "preference"]) {
        const call = { body: { spec: { [field]: { name: "other" } } }, type: jsonMergePatch };
        expectRefused(await send(administrator, "PATCH", `${vms}/web-m`, call), byPolicy("guest-devices"));
      }
      expectSuccess(await change(administrator, "web-m", { terminationGracePeriodSeconds: 5 }));
      expectSuccess(await change(operator, "web-m", plugged));
      expectSuccess(await change(administrator, "plain-m", plugged));
      expectSuccess(await change(administrator, "plain-m", larger));
      expectSuccess(await send(administrator, "DELETE", `${vms}/web-m`));
      expectSuccess(await send(administrator, "DELETE", `${vms}/plain-m`));
    });

    test.each([
      ["a snapshot", "snapshot.kubevirt.io/v1beta1", "VirtualMachineSnapshot", "source"],
      ["a restore", "snapshot.kubevirt.io/v1beta1", "VirtualMachineRestore", "target"],
      ["a backup", "backup.kubevirt.io/v1alpha1", "VirtualMachineBackup", "source"],
      ["a clone", "clone.kubevirt.io/v1beta1", "VirtualMachineClone", "source"],
    ])("creates %s of a protected VirtualMachine; other VMs are unaffected", async (_, apiVersion, kind, field) => {
      const own = `${twinrun}/namespaces/${shop}/protectedvms`;
      const ref = { virtualMachineTemplate: undefined, virtualMachineRef: { name: "books" } };
      await requestAsAdmin("POST", own, { ...buildProtectedVm(ref), metadata: { name: "shelf", namespace: shop } });
      const path = `/apis/${apiVersion}/namespaces/${shop}/${kind.toLowerCase()}s?dryRun=All`;
      const offer = (name: string): Promise<ApiResponse> => {
        const subject = { apiGroup: "kubevirt.io", kind: "VirtualMachine", name };
        const body = { apiVersion, kind, metadata: { name: "one" }, spec: { [field]: subject } };
        return send(administrator, "POST", path, { body });
      };
      const message = /twinrun-guest-snapshots.*books.*shelf.*kubectl twinrun snapshot/;
      // The policy sees a new ProtectedVM a moment later.
      let response = await offer("books");
      while (response.status < 300) {
        await sleep(100);
        response = await offer("books");
      }
      expectRefused(response, message);
      expectSuccess(await offer("others"));
      await requestAsAdmin("DELETE", `${own}/shelf`);
    });

    test("deletes the CRDs while a guest is protected", async () => {
      const message = byPolicy("crd-deletion");
      expectRefused(await send(administrator, "DELETE", `${crds}/protectedvms.twinrun.dev`), message);
      expectRefused(await send(administrator, "DELETE", `${crds}/guestpairs.twinrun.dev`), message);
      expectRefused(await send(administrator, "DELETE", `${crds}?dryRun=All`), message);
    });

    test("deletes the namespace of Twinrun then; others may be", async () => {
      expectRefused(
        await send(administrator, "DELETE", `/api/v1/namespaces/${systemNamespace}`),
        byPolicy("crd-deletion"),
      );
      expectSuccess(await send(administrator, "DELETE", `/api/v1/namespaces/${shop}?dryRun=All`));
    });

    test("deletes a namespace that has a replica of another namespace's VM", async () => {
      const remove = (name: string): Promise<ApiResponse> =>
        send(administrator, "DELETE", `/api/v1/namespaces/${name}?dryRun=All`);
      await requestAsAdmin("POST", "/api/v1/namespaces", { metadata: { name: "shared" } });
      expectSuccess(await remove("shared"));
      const sides = [buildSide("node-a"), buildSide("node-b", { vmi: { namespace: "shared", name: "old" } })];
      const metadata = { name: "old", annotations: { "twinrun.dev/protected-vm": "shop/old" } };
      await requestAsAdmin("POST", pairs, { ...buildGuestPair({ guest: "old", sides }), metadata });
      let response = await remove("shared");
      for (let tries = 0; tries < 100 && response.status < 300; tries += 1) {
        await sleep(100); // The policy is evaluated against a cache.
        response = await remove("shared");
      }
      expectRefused(response, "has a replica of VM old");
      expectSuccess(await remove(shop));
      await requestAsAdmin("DELETE", `${pairs}/old`);
    });

    test("protects a VirtualMachine twice", async () => {
      const own = `${twinrun}/namespaces/${shop}/protectedvms`;
      const of = (name: string, machine: string): Json => ({
        ...buildProtectedVm({ virtualMachineTemplate: undefined, virtualMachineRef: { name: machine } }),
        metadata: { name, namespace: shop },
      });
      await requestAsAdmin("POST", own, of("one", "db"));
      const other = { body: of("other", "db") };
      let response: ApiResponse;
      do {
        await sleep(100); // The policy is evaluated against a cache.
        response = await send(tenant, "POST", `${own}?dryRun=All`, other);
      } while (response.status < 300);
      expect(response).toMatchObject({ status: 422 });
      expect((response.body as { message: string }).message).toMatch(
        /twinrun-one-protection.*spec.virtualMachineRef.name: .* db .*ProtectedVM one/,
      );
      expectSuccess(await send(tenant, "POST", `${own}?dryRun=All`, { body: of("other", "web") }));
      expectSuccess(
        await send(tenant, "POST", `${twinrun}/namespaces/${shop}/protectedvms?dryRun=All`, {
          body: buildProtectedVm(),
        }),
      );
      await requestAsAdmin("DELETE", `${own}/one`);
    });

    test("changes what a running VM's next standby would get, or the volumes of a stopped one", async () => {
      const own = `${twinrun}/namespaces/${shop}/protectedvms`;
      const volumes = [{ name: "system", dataVolume: { name: "web" } }];
      const created = buildProtectedVm(buildTemplate({ volumes }));
      await requestAsAdmin("POST", own, { ...created, metadata: { name: "shelf", namespace: shop } });
      const change = async (instance: Json, more: Json = {}): Promise<ApiResponse> => {
        const spec = { virtualMachineTemplate: { spec: { ...more, template: { spec: instance } } } };
        return send(tenant, "PATCH", `${own}/shelf?dryRun=All`, { body: { spec }, type: jsonMergePatch });
      };
      const larger = { domain: { memory: { guest: "2Gi" } } };
      const renamed = { volumes: [{ name: "root", dataVolume: { name: "web" } }] };
      const setStatus = async (status: Json): Promise<void> => {
        const body = { apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", metadata: { name: "shelf" }, status };
        const path = `${own}/shelf/status?fieldManager=twinrun-operator&force=true`;
        expectSuccess(await send(operator, "PATCH", path, { body, type: applyPatch }));
      };
      const ready = (reason: string): Json => {
        const at = { lastTransitionTime: "2026-01-31T08:30:00Z", message: "" };
        return { guest: "shelf-1", term: 1, conditions: [{ type: "Ready", status: "False", reason, ...at }] };
      };
      await setStatus({ guest: "shelf-1" });
      expectSuccess(await change(renamed));
      await setStatus(ready("Creating")); // The quorum has its record already.
      expectSuccess(await change(renamed));
      await setStatus(ready("Unprotected"));
      const [volumesError, runningError] = [
        /twinrun-guest-template.*kubectl twinrun resize/,
        /twinrun-guest-template.*kubectl twinrun stop/,
      ];
      const annotate = (key: string): Promise<ApiResponse> => {
        const template = { metadata: { labels: { version: "2" }, annotations: { [key]: "true" } } };
        const body = { spec: { virtualMachineTemplate: { spec: { template } } } };
        return send(tenant, "PATCH", `${own}/shelf?dryRun=All`, { body, type: jsonMergePatch });
      };
      const init = { name: "init", cloudInitNoCloud: { userData: "#cloud-config" } };
      expectSuccess(await change(larger));
      expectSuccess(await annotate("example.org/checked"));
      expectRefused(await annotate("kubevirt.io/placePCIDevicesOnRootComplex"), runningError);
      expectRefused(await change({ volumes: [...volumes, init] }), runningError);
      expectRefused(await change({}, { preference: { name: "alpine" } }), runningError);
      expectRefused(await change({ domain: { firmware: { bootloader: { efi: {} } } } }), runningError);
      expectRefused(await change({ domain: { devices: { tpm: {} } } }), runningError);
      expectRefused(await change(renamed), volumesError);
      expectRefused(await change({}, { dataVolumeTemplates: [{ metadata: { name: "data" } }] }), volumesError);
      const others = { metadata: { labels: { a: "b" } }, spec: { mode: "HighAvailability" } };
      expectSuccess(await send(tenant, "PATCH", `${own}/shelf?dryRun=All`, { body: others, type: jsonMergePatch }));
      await setStatus(ready("NotRunning"));
      expectSuccess(await change({ ...larger, volumes: [...volumes, init, { name: "scratch", emptyDisk: {} }] }));
      expectRefused(await change(renamed), volumesError);
      await requestAsAdmin("DELETE", `${own}/shelf`);
    });

    test("takes over another site's VM, or consents to its recovery, without the verb for it", async () => {
      const own = `${twinrun}/namespaces/${shop}/protectedvms`;
      const roles = `/apis/rbac.authorization.k8s.io/v1/namespaces/${shop}/rolebindings`;
      const recovery = (use: string): Call => {
        const spec = { virtualMachineRef: undefined, recoverFrom: { guest: "shop/web", use, reason: "fire" } };
        return { body: { ...buildProtectedVm(spec), metadata: { name: "recovered" } } };
      };
      const patch = (caller: Caller, path: string, body: Json): Promise<ApiResponse> =>
        send(caller, "PATCH", path, { body, type: jsonMergePatch });
      const bind = async (group: string, name: string, call: () => Promise<ApiResponse>): Promise<void> => {
        const subjects = [{ kind: "Group", name: group }];
        await requestAsAdmin("POST", roles, {
          metadata: { name: group },
          roleRef: { kind: "ClusterRole", name },
          subjects,
        });
        while ((await call()).status === 403) {
          await sleep(50);
        }
      };
      const takeover = { spec: { recoverFrom: { use: "Takeover" } } };
      const path = `${own}/recovered`;
      expectRefused(await send(tenant, "POST", own, recovery("Takeover")), "twinrun-takeover");
      expectSuccess(await send(tenant, "POST", own, recovery("Test")));
      expectRefused(await patch(tenant, path, takeover), "twinrun-takeover");
      await bind("rescuers", "twinrun-takeover", () => patch({ ...tenant, groups: ["rescuers"] }, path, takeover));
      expectSuccess(await patch(tenant, path, { spec: { mode: "HighAvailability" } }));
      expectRefused(await patch(tenant, path, { spec: { recoverFrom: { uid: "other" } } }), "twinrun-takeover");
      await requestAsAdmin("DELETE", path);

      const [owner, namespace] = [{ user: "owner", groups: ["owners"] }, `/api/v1/namespaces/${shop}`];
      const consent = (value: string | null): Json => ({
        metadata: { annotations: { "twinrun.dev/may-recover": value } },
      });
      await bind("owners", "cluster-admin", () => patch(owner, namespace, {}));
      expectSuccess(await patch(administrator, namespace, consent("far:shop")));
      expectSuccess(await patch(owner, namespace, { metadata: { annotations: { note: "mine" } } }));
      for (const target of [namespace, `${namespace}/status`]) {
        expectRefused(await patch(owner, target, consent("*")), byPolicy("recovery-consent"));
      }
      expectSuccess(await patch(owner, namespace, consent(null)));
    });

    test("overrides the quorum in another user's name, or forges the record of an override", async () => {
      const own = `${twinrun}/namespaces/${shop}/protectedvms`;
      const requestBy = (who: string): string =>
        encodeOverrideRequest({ who, node: "node-a", why: "fire", at: "2026-01-31T08:30:00Z", isCertain: true });
      const annotated = (annotations: Json): { readonly body: Json; readonly type: string } => ({
        body: { metadata: { annotations } },
        type: jsonMergePatch,
      });
      const force = (caller: Caller, text: string | null): Promise<ApiResponse> =>
        send(caller, "PATCH", `${own}/web`, annotated({ "twinrun.dev/force-owner": text }));
      const named = buildProtectedVm();
      const forged = {
        ...named,
        metadata: { ...named.metadata, annotations: { "twinrun.dev/force-owner": requestBy("root") } },
      };
      expectRefused(await send(tenant, "POST", own, { body: forged }), '{"who":"tenant",');
      await requestAsAdmin("POST", own, named);
      expectRefused(await force(tenant, requestBy("root")), byPolicy("owner-overrides"));
      expectRefused(await force(administrator, requestBy("tenant")), byPolicy("owner-overrides"));
      const odd = { user: 'SHOP\\"ann"', groups: ["system:masters"] };
      expectSuccess(await force(odd, requestBy(odd.user)));
      // Another user's request survives unrelated changes, and anybody may withdraw it.
      expectSuccess(await send(tenant, "PATCH", `${own}/web`, annotated({ note: "mine" })));
      expectSuccess(await force(tenant, null));
      expectSuccess(await force(tenant, requestBy("tenant")));
      const last = { "twinrun.dev/last-override": requestBy("root") };
      expectRefused(await send(administrator, "PATCH", `${own}/web`, annotated(last)), byPolicy("owner-overrides"));
      expectSuccess(
        await send(operator, "PATCH", `${own}/web`, annotated({ ...last, "twinrun.dev/force-owner": null })),
      );
      const none = { "twinrun.dev/last-override": null };
      expectSuccess(await send(tenant, "PATCH", `${own}/web`, annotated(none)));
      await requestAsAdmin("DELETE", `${own}/web`);
    });
  });

  test("a ProtectedVM whose GuestPair would be rebuilt is restored only by those who may create GuestPairs", async () => {
    const own = `${twinrun}/namespaces/${shop}/protectedvms`;
    const [labels, annotations] = [{ "velero.io/restore-name": "test" }, { "twinrun.dev/replicas": "{}" }];
    const create = (caller: Caller, metadata: Json): Promise<ApiResponse> =>
      send(caller, "POST", own, { body: mergeJson(buildProtectedVm(), { metadata }) });
    const patch = (caller: Caller, metadata: Json): Promise<ApiResponse> =>
      send(caller, "PATCH", `${own}/web`, { body: { metadata }, type: jsonMergePatch });
    expectRefused(await create(tenant, { labels, annotations }), byPolicy("owner-overrides"));
    // An administrator's backup and restore would add the label.
    expectRefused(await create(tenant, { annotations }), byPolicy("owner-overrides"));
    expectSuccess(await create(tenant, {}));
    expectRefused(await patch(tenant, { annotations }), byPolicy("owner-overrides"));
    expectSuccess(await patch(operator, { annotations }));
    expectSuccess(await patch(tenant, { annotations: { note: "mine" } }));
    expectRefused(await patch(tenant, { labels: { "twinrun.dev/restored": "true" } }), byPolicy("owner-overrides"));
    await requestAsAdmin("DELETE", `${own}/web`);
    expectSuccess(await create(administrator, { labels, annotations }));
    expectSuccess(await patch(tenant, { annotations: { note: "mine" } }));
    const changed = { annotations: { "twinrun.dev/replicas": "[]" } };
    expectRefused(await patch(tenant, changed), byPolicy("owner-overrides"));
    expectSuccess(await patch(operator, changed));
    expectSuccess(await patch(tenant, { annotations: { "twinrun.dev/replicas": null } }));
    await requestAsAdmin("DELETE", `${own}/web`);
  });

  test("an adopted VirtualMachine is restored only by those who may restore GuestPairs, and its deletion warns", async () => {
    const labels = { "velero.io/restore-name": "test" };
    const metadata = { name: "restored", labels, annotations: { "twinrun.dev/original": "{}" } };
    const spec = { template: { metadata: guestMarks, spec: {} } };
    const body = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata, spec };
    const kubectl = (...args: readonly string[]): string => {
      const program = present(findPrograms(["kubectl"]).get("kubectl"), "kubectl");
      return spawnSync(program, ["--kubeconfig", plane.kubeconfigPath, "-n", shop, ...args], { encoding: "utf8" })
        .stderr;
    };
    kubectl("create", "role", "vms", "--verb=create", "--resource=virtualmachines.kubevirt.io");
    kubectl("create", "rolebinding", "vms", "--role=vms", "--user=vm-owner");
    expectSuccess(await send(administrator, "POST", vms, { body }));
    kubectl("label", "virtualmachine", "restored", "twinrun.dev/allow-delete=true");
    expect(kubectl("delete", "virtualmachine", "restored")).toContain(byPolicy("machine-deletion"));
    expectRefused(await send({ user: "vm-owner" }, "POST", vms, { body }), byPolicy("guest-marks"));
  });

  test("the cleanup after removal deletes nothing while there is a ProtectedVM", async () => {
    const secrets = `/api/v1/namespaces/${systemNamespace}/secrets`;
    const cleanUp = async (): Promise<readonly unknown[]> => {
      const flags = [
        `--namespace=${systemNamespace}`,
        "--remove=Secret/authority",
        "--kubeconfig",
        plane.kubeconfigPath,
      ];
      const { status } = spawnSync(process.execPath, ["src/main/preflight.ts", "cleanup", ...flags], { cwd: root });
      return [status, (await plane.admin.send("GET", `${secrets}/authority`)).status];
    };
    await requestAsAdmin("POST", secrets, { metadata: { name: "authority" } });
    await requestAsAdmin("POST", `${twinrun}/namespaces/${shop}/protectedvms`, buildProtectedVm());
    expect(await cleanUp()).toEqual([1, 200]);
    await requestAsAdmin("DELETE", `${twinrun}/namespaces/${shop}/protectedvms/web`);
    expect(await cleanUp()).toEqual([0, 404]);
  });

  test("the check before removal refuses while there is a ProtectedVM, and names it", async () => {
    const check = (): { readonly status: number | null; readonly stdout: string } => {
      const args = ["src/main/preflight.ts", "uninstall", "--kubeconfig", plane.kubeconfigPath];
      return spawnSync(process.execPath, args, { cwd: root, encoding: "utf8" });
    };
    expect(check()).toMatchObject({ status: 0 });
    await requestAsAdmin("POST", `${twinrun}/namespaces/${shop}/protectedvms`, buildProtectedVm());
    const { status, stdout } = check();
    expect({ status, stdout }).toEqual({ status: 1, stdout: expect.stringContaining("shop/web") });
    await requestAsAdmin("DELETE", `${twinrun}/namespaces/${shop}/protectedvms/web`);
  });

  test("helm test checks operator, agents and quorum, and reports what is not ready", async () => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-preflight-"));
    const tls = async (identity: PeerIdentity): Promise<string[]> => {
      const files = await issueCertificate(directory, { identity });
      return ["--cert", files.certPath, "--key", files.keyPath, "--ca", files.caPath];
    };
    await ensureCaDirectory(directory);
    const port = await findFreePort();
    const address = `127.0.0.1:${port}`;
    const listen = ["--listen", address, "--store", `file:${join(directory, "store")}`];
    const quorumArgs = ["src/main/quorum.ts", ...listen, ...(await tls({ service: "quorum", name: "q" }))];
    const service = spawn(process.execPath, quorumArgs, { cwd: root, stdio: "ignore" });
    try {
      await waitForListener(port);
      const kubevirt = { apiVersion: "kubevirt.io/v1", kind: "KubeVirt", metadata: { name: "without-gates" } };
      await requestAsAdmin("POST", "/apis/kubevirt.io/v1/namespaces/default/kubevirts", kubevirt);
      const args = ["installation", "--namespace", systemNamespace, "--kubeconfig", plane.kubeconfigPath];
      const quorum = ["--quorum-service", "twinrun-quorum", "--quorum", address];
      const fullArgs = [...args, ...quorum, ...(await tls({ service: "operator", name: "twinrun" }))];
      const check = spawn(process.execPath, ["src/main/preflight.ts", ...fullArgs, "--patience-ms=1000"], {
        cwd: root,
      });
      let output = "";
      check.stdout.setEncoding("utf8").on("data", (part: string) => (output += part));
      expect(await new Promise((resolve) => check.once("close", resolve))).toBe(1);
      // There are no nodes to run them.
      expect(output.trim().split("\n")).toEqual([
        expect.stringMatching(/^WRONG: Deployment twinrun-operator: 0 of 2/),
        expect.stringMatching(/^WRONG: DaemonSet twinrun-agent: 0 of 0/),
        expect.stringMatching(/^WRONG: Deployment twinrun-quorum: 0 of \d/),
        expect.stringContaining(`good: quorum ${address}`),
        expect.stringMatching(/^WRONG: .*patch kubevirt without-gates .*"Sidecar"/),
      ]);
    } finally {
      service.kill("SIGKILL");
      rmSync(directory, { recursive: true, force: true });
    }
  });

  test(
    "two thousand pairs do not make the policy refuse another VM's migration",
    async () => {
      const count = 2_000;
      const names = Array.from({ length: count }, (_, index) => `many-${index}`);
      for (let start = 0; start < count; start += 50) {
        await Promise.all(
          names.slice(start, start + 50).map((name) =>
            requestAsAdmin("POST", pairs, {
              ...buildGuestPair({ guest: name }),
              metadata: { name, namespace: systemNamespace },
            }),
          ),
        );
      }
      await sleep(1_000);
      const body = {
        apiVersion: "kubevirt.io/v1",
        kind: "VirtualMachineInstanceMigration",
        metadata: { name: "m" },
        spec: { vmiName: "other" },
      };
      expectSuccess(await send(administrator, "POST", `${migrations}?dryRun=All`, { body }));
      // In pages, because the API server limits the duration of a request.
      for (let left = count; left >= 0; left -= 200) {
        await requestAsAdmin("DELETE", `${pairs}?limit=200`);
      }
    },
    startMsMax,
  );

  test("uninstalling leaves the CRDs and no usable permissions", async () => {
    const { status, stderr } = runHelm(
      ...["uninstall", "twinrun", "--namespace", systemNamespace, "--kubeconfig", plane.kubeconfigPath, "--no-hooks"],
    );
    expect({ status, stderr }).toMatchObject({ status: 0 });
    await requestAsAdmin("GET", `${crds}/protectedvms.twinrun.dev`);
    expect(await plane.admin.send("GET", `${policies}/twinrun-guest-marks`)).toMatchObject({ status: 404 });
    expectRefused(await send(operator, "GET", `${twinrun}/protectedvms`), rbac);
  });

  test("the server accepts the kustomize base, and reapplying it changes nothing", async () => {
    const apply = (): string => {
      const kubectl = present(findPrograms(["kubectl"]).get("kubectl"), "kubectl");
      const args = ["apply", "--server-side", "--force-conflicts", "--kustomize", "config/kustomize/base"];
      const { status, stdout, stderr } = spawnSync(kubectl, [...args, "--kubeconfig", plane.kubeconfigPath], {
        cwd: root,
        encoding: "utf8",
      });
      expect({ status, stderr }).toMatchObject({ status: 0 });
      return stdout;
    };
    expect(apply().trim().split("\n").length).toBe(
      parseObjects(readFileSync(kustomizeBasePath, "utf8")).length + 1, // The namespace of the system.
    );
    const read = async (): Promise<string> =>
      (
        (await requestAsAdmin("GET", `/apis/apps/v1/namespaces/${systemNamespace}/daemonsets/twinrun-agent`))[
          "metadata"
        ] as Json
      )["generation"] as string;
    const before = await read();
    apply();
    expect(await read()).toBe(before);
  });
});

type ResourceRule = {
  readonly verbs: readonly string[];
  readonly apiGroups?: readonly string[];
  readonly resources?: readonly string[];
  readonly resourceNames?: readonly string[];
};

/** Lists the caller's permissions, except the self-reviews that every user may create. */
async function listPermissions(caller: Caller, namespace: string): Promise<string[]> {
  const body = { apiVersion: "authorization.k8s.io/v1", kind: "SelfSubjectRulesReview", spec: { namespace } };
  const response = await send(caller, "POST", "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews", { body });
  expectSuccess(response);
  const { resourceRules } = (response.body as { status: { resourceRules: readonly ResourceRule[] } }).status;
  const lines = resourceRules.flatMap(({ verbs, apiGroups = [], resources = [], resourceNames = [] }) =>
    apiGroups.flatMap((group) =>
      resources
        .filter((resource) => !resource.startsWith("selfsubject"))
        .map((resource) => {
          const names = resourceNames.length === 0 ? "" : ` ${resourceNames.join(",")}`;
          return `${group === "" ? "" : `${group}/`}${resource}${names}: ${[...verbs].sort().join(" ")}`;
        }),
    ),
  );
  const own = lines.filter((line) => caller !== tenant || line.startsWith("twinrun.dev/"));
  return [...new Set(own)].sort();
}

/** The matching private key was discarded. */
const certificateRequest = [
  "LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlIL01JR21BZ0VBTUJFeER6QU5CZ05WQkFNTUJtNXZaR1V0WVRC",
  "Wk1CTUdCeXFHU000OUFnRUdDQ3FHU000OQpBd0VIQTBJQUJJbmFTc09Mei9MMnpIWElRNW9HZWRtY1FzMDJyUE1WWnZDby9vQThM",
  "ZUQ4TktGUTlOblYzcGJWCm5hQlE0NFZtMGxWRkRrMVZabVVySVc2dGRDQWFqRk9nTXpBeEJna3Foa2lHOXcwQkNRNHhKREFpTUNB",
  "R0ExVWQKRVFRWk1CZUdGWFIzYVc1eWRXNDZMeTl1YjJSbEwyNXZaR1V0WVRBS0JnZ3Foa2pPUFFRREFnTklBREJGQWlBWApaQlly",
  "Z0ZGSk1ZY2hCREZRaDYwcEhxRWVZQ3ZPSExlYWFLVHN1RkZ1Y2dJaEFPN0d1NDMzeGZWb2ZWU1VYMjUzCkhZYjNISG16TFFwR2FD",
  "bCtDNXdobDMzMQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K",
].join("");
