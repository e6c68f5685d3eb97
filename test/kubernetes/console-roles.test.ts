/**
 * RBAC parity of the console and kubectl: users with three roles try each of the pages' requests both ways, on a real
 * API server. The console is a separate process, and users sign in at a real identity provider.
 */
import { spawn } from "node:child_process";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { parseAllDocuments } from "yaml";
import { SIGNED_IN_PATH } from "../../src/ui/api/console-protocol.ts";
import { STREAM_API_VERSION } from "../../src/api/guest-streams.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { present } from "../../src/lib/assert.ts";
import { ConsoleProcess } from "../fixtures/ui/console-process.ts";
import { awaitEnd, ConsoleClient } from "../fixtures/ui/console-client.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { LoopbackProvider, providerClient } from "../fixtures/ui/loopback-provider.ts";
import { buildProtectedVm } from "../fixtures/cluster/resources.ts";
import { collectOutput } from "../lab/command-output.ts";
import { LabCa } from "../lab/kubernetes/certificates.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { requirePrograms } from "../lab/kubernetes/programs.ts";

const root = join(import.meta.dirname, "../..");
const waitTimeoutMs = 300_000;
const cluster = "lab";
const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const rbac = "rbac.authorization.k8s.io";

/**
 * `viewer` and `editor` have Kubernetes' roles view and edit in the namespace shop, and `editor` may also view Twinrun's own
 * namespace; `administrator` has cluster-admin.
 */
const USERS = ["viewer", "editor", "administrator"] as const;
type User = (typeof USERS)[number];

type Action = {
  readonly what: string;
  readonly kubectl: string;
  /** Resolves to true if the console performed the action. */
  readonly console: (client: ConsoleClient) => Promise<boolean>;
  readonly may: readonly User[];
};

const seeing = (kind: string, plural: string, namespace: string | undefined, may: readonly User[]): Action => ({
  what: `see ${plural} in ${namespace ?? "the cluster"}`,
  kubectl: `get ${plural} ${namespace === undefined ? "--all-namespaces" : `--namespace ${namespace}`}`,
  console: async (client) => {
    const seen = await client.list(cluster, kind, namespace);
    expect(seen).toEqual(typeof seen === "string" ? "Forbidden" : expect.any(Array));
    return seen !== "Forbidden";
  },
  may,
});

const calling =
  (call: object): Action["console"] =>
  async (client) => {
    const { status, body } = await client.post("call", { cluster, ...call });
    expect({ status, body }).toMatchObject({ status: status === 403 ? 403 : 200 });
    return status === 200;
  };

/** For actions that cannot succeed because nothing runs: an authorized user gets `failure` instead of a refusal. */
const trying =
  (call: object, failure: RegExp): Action["console"] =>
  async (client) => {
    const { body } = await client.post("call", { cluster, ...call });
    const output = JSON.stringify(body);
    const isRefused = /forbidden/i.test(output);
    expect(output).toMatch(isRefused ? /cannot (list|get|create|update|patch) resource/ : failure);
    return !isRefused;
  };

const importing =
  (namespace: string): Action["console"] =>
  async (client) => {
    const disks = [{ virtualBytes: 2 ** 20, identity: "0".repeat(16), isBlank: true }];
    const options = { texts: { name: "disk", image: "twinrun" }, isOverwriting: false, isVolumeOnly: true, disks };
    const end = await client.transfer({ tag: "import", step: "check", cluster, namespace, ...options });
    expect(end).toMatchObject(
      end.tag === "done" ? {} : { code: "Refused", says: expect.stringMatching(/pods.*twinrun-transfer/) },
    );
    return end.tag === "done";
  };

const patch = { metadata: { annotations: { "twinrun.dev/switchover-to": "node-b" } } };
const cordon = { spec: { unschedulable: true } };
const { spec } = buildProtectedVm();

const inNamespace = (namespace: string, may: readonly User[]): readonly Action[] => [
  {
    what: `protect in ${namespace}`,
    kubectl: `create --dry-run=server --namespace ${namespace} --filename new.json`,
    console: calling({ verb: "create", kind: "ProtectedVM", namespace, name: "new", spec, isDry: true }),
    may,
  },
  {
    what: `switch over in ${namespace}`,
    kubectl: `patch protectedvm web --namespace ${namespace} --type merge --patch ${JSON.stringify(patch)}`,
    console: calling({ verb: "patch", kind: "ProtectedVM", namespace, name: "web", patch }),
    may,
  },
  {
    what: `end a protection in ${namespace}`,
    kubectl: `delete protectedvm gone --ignore-not-found --namespace ${namespace}`,
    console: calling({ verb: "remove", kind: "ProtectedVM", namespace, name: "gone", uid: "gone" }),
    may,
  },
  {
    what: `create a machine in ${namespace}`,
    kubectl: `create --dry-run=server --namespace ${namespace} --filename machine.json`,
    console: calling({ verb: "create", kind: "VirtualMachine", namespace, name: "new", spec: {}, isDry: true }),
    may,
  },
  {
    what: `change a VirtualMachine in ${namespace}`,
    kubectl: `patch virtualmachine web --namespace ${namespace} --type merge --patch ${JSON.stringify(patch)}`,
    console: calling({ verb: "patch", kind: "VirtualMachine", namespace, name: "web", patch }),
    may,
  },
  {
    what: `list the vault's VMs for ${namespace}`,
    kubectl: `get --raw /apis/${STREAM_API_VERSION}/namespaces/${namespace}/vaultvms`,
    console: trying({ verb: "vault", namespace }, /lists no vault/),
    may: namespace === "shop" ? USERS : may,
  },
  {
    what: `import into ${namespace}`,
    kubectl: `run transfer --image twinrun --dry-run=server --namespace ${namespace}`,
    console: importing(namespace),
    may,
  },
  // No operator serves the streams here, so an authorized user gets that error.
  ...["screen", "serial"].map((stream) => ({
    what: `open the ${stream} in ${namespace}`,
    kubectl: `get --raw /apis/${STREAM_API_VERSION}/namespaces/${namespace}/protectedvms/web/${stream}`,
    console: async (client: ConsoleClient) => {
      const { code } = await awaitEnd(client.openStream({ stream, cluster, namespace, name: "web" }));
      expect([4_403, 4_404]).toContain(code);
      return code === 4_404;
    },
    may,
  })),
];

const actions: readonly Action[] = [
  seeing("ProtectedVM", "protectedvms", "shop", USERS),
  seeing("ProtectedVM", "protectedvms", "bank", ["administrator"]),
  seeing("ProtectedVM", "protectedvms", undefined, ["administrator"]),
  seeing("UsageHistory", "usagehistories", "shop", USERS),
  seeing("UsageHistory", "usagehistories", "bank", ["administrator"]),
  seeing("GuestPair", "guestpairs", "twinrun", ["administrator"]),
  seeing("Node", "nodes", undefined, ["administrator"]),
  seeing("VirtualMachine", "virtualmachines", "bank", ["administrator"]),
  seeing("Event", "events.events.k8s.io", "bank", ["administrator"]),
  seeing("DRPolicy", "drpolicies", undefined, ["administrator"]),
  seeing("SplitSitePair", "splitsitepairs", undefined, ["administrator"]),
  ...[{ verb: "incidents" }, { verb: "acknowledge", incident: "node/node-a", seconds: 60 }, { verb: "notify" }].map(
    (call): Action => ({
      what: `ask the watchdog: ${call.verb}`,
      kubectl: "exec watchdog --namespace twinrun -- true",
      console: trying({ ...call, systemNamespace: "twinrun" }, /does not have a host/),
      may: ["administrator"],
    }),
  ),
  ...inNamespace("shop", ["editor", "administrator"]),
  ...inNamespace("bank", ["administrator"]),
  {
    what: "get the credentials of another site",
    kubectl: "get secret twinrun-site-hamburg --namespace twinrun",
    console: calling({ verb: "credentials", systemNamespace: "twinrun", site: "hamburg" }),
    may: ["administrator"],
  },
  {
    what: "save a support bundle of another tenant",
    kubectl: "get protectedvms --namespace bank",
    console: calling({ verb: "bundle", systemNamespace: "twinrun", namespace: "bank" }),
    may: ["administrator"],
  },
  {
    what: "begin a maintenance",
    kubectl: `patch node node-a --type merge --patch ${JSON.stringify(cordon)}`,
    console: calling({ verb: "patch", kind: "Node", name: "node-a", patch: cordon }),
    may: ["administrator"],
  },
];

/** The rules that KubeVirt adds to the role edit, as far as the pages use them. */
const kubevirtEdit = {
  apiVersion: `${rbac}/v1`,
  kind: "ClusterRole",
  metadata: { name: "kubevirt-edit", labels: { [`${rbac}/aggregate-to-edit`]: "true" } },
  rules: [{ apiGroups: ["kubevirt.io"], resources: ["virtualmachines"], verbs: ["get", "create", "patch"] }],
};

const machine = { apiVersion: "kubevirt.io/v1", kind: "VirtualMachine", metadata: { name: "new" }, spec: {} };

const watchdogLabels = { "app.kubernetes.io/name": "twinrun", "app.kubernetes.io/component": "watchdog" };
const watchdogPod = {
  apiVersion: "v1",
  kind: "Pod",
  metadata: { name: "watchdog", namespace: "twinrun", labels: watchdogLabels },
  spec: { containers: [{ name: "watchdog", image: "twinrun" }] },
};

const readObjects = (file: string): KubeObject[] =>
  parseAllDocuments(readFileSync(join(root, file), "utf8")).flatMap((each) => (each.toJS() as KubeObject | null) ?? []);

/** Retries while the API server is not ready. The last error fails the test. */
async function retry(attempt: () => Promise<unknown>): Promise<void> {
  const deadlineMs = Date.now() + waitTimeoutMs / 5;
  for (;;) {
    try {
      await attempt();
      return;
    } catch (error) {
      if (Date.now() > deadlineMs) {
        throw error;
      }
      await sleep(200);
    }
  }
}

const programs = ["etcd", "kube-apiserver", "kube-controller-manager", "kubectl"] as const;

describeWith(programs, import.meta.filename)("the console and kubectl allow the same", () => {
  const directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
  const cleanups: (() => Promise<unknown>)[] = [() => rm(directory, { recursive: true })];
  let plane: ControlPlane;
  let admin: Cluster;
  let provider: LoopbackProvider;
  let server: ConsoleProcess;
  let ca: Buffer;

  beforeAll(async () => {
    const authority = await LabCa.create(directory, "ca");
    const certificate = await authority.issue({ name: "loopback", subject: "/CN=loopback", hosts: ["127.0.0.1"] });
    ca = readFileSync(authority.certPath);
    const port = await findFreePort();
    provider = await LoopbackProvider.open(certificate, `https://127.0.0.1:${port}${SIGNED_IN_PATH}`);
    cleanups.push(() => provider.close());
    const oidc = { issuer: provider.issuer, clientId: providerClient.id, caPath: authority.certPath };
    plane = await startControlPlane({ with: ["kube-controller-manager"], oidc });
    admin = Cluster.fromKubeconfig(plane.kubeconfigPath);
    cleanups.push(() => {
      admin.close();
      return plane.stop();
    });
    const clientSecretPath = join(directory, "secret");
    writeFileSync(clientSecretPath, `${providerClient.secret}\n`);
    const clusters = [{ name: cluster, server: plane.url, caPath: plane.ca.certPath, trustsOidc: true }];
    const config = { clusters, oidc: { ...oidc, clientSecretPath }, logLevel: "debug" };
    server = await ConsoleProcess.start({ port, certificate, config });
    cleanups.push(() => server.stop());
    await fillCluster();
  }, waitTimeoutMs);

  afterAll(async () => {
    for (const end of cleanups.toReversed()) {
      await end();
    }
  }, waitTimeoutMs);

  async function fillCluster(): Promise<void> {
    const roles = readObjects("config/kustomize/base/twinrun.yaml").filter(({ kind }) => kind === "ClusterRole");
    const plain = (kind: string, name: string): KubeObject => ({ apiVersion: "v1", kind, metadata: { name } });
    const objects = [
      ...["protectedvms", "guestpairs", "drpolicies", "splitsitepairs", "usagehistories"].flatMap((plural) =>
        readObjects(`crds/${plural}.yaml`),
      ),
      ...readObjects("test/lab/kubernetes/kubevirt-crds.yaml"),
      kubevirtEdit,
      ...roles,
      ...["shop", "bank", "twinrun"].map((name) => plain("Namespace", name)),
      plain("Node", "node-a"),
      bind("viewer", "view", "shop"),
      bind("editor", "edit", "shop"),
      bind("editor", "view", "twinrun"),
      bind("administrator", "cluster-admin"),
    ];
    for (const object of objects) {
      await admin.apply(object, "test");
    }
    await retry(() => admin.list(protectedVms));
    for (const namespace of ["shop", "bank"]) {
      await admin.create({ ...buildProtectedVm(), metadata: { name: "web", namespace } });
      await retry(() => admin.apply({ ...machine, metadata: { name: "web", namespace } }, "test"));
    }
    writeFileSync(join(directory, "new.json"), JSON.stringify({ ...buildProtectedVm(), metadata: { name: "new" } }));
    writeFileSync(join(directory, "machine.json"), JSON.stringify(machine));
    // A pod is refused until the controller manager has created its namespace's service account.
    await retry(() => admin.apply(watchdogPod, "test"));
    await admin.applyStatus({ ...watchdogPod, status: { phase: "Running" } }, "test");
    // The controller manager adds the chart's roles to view and edit.
    await retry(() => expectAllowed("viewer", { verb: "list", group: "twinrun.dev" }));
    await retry(() =>
      expectAllowed("editor", { verb: "get", group: "subresources.twinrun.dev", subresource: "screen" }),
    );
    await retry(() => expectAllowed("editor", { verb: "list", group: "twinrun.dev" }));
  }

  function bind(user: User, role: string, namespace?: string): KubeObject {
    return {
      apiVersion: `${rbac}/v1`,
      kind: namespace === undefined ? "ClusterRoleBinding" : "RoleBinding",
      metadata: { name: user, namespace },
      subjects: [{ kind: "User", apiGroup: rbac, name: user }],
      roleRef: { apiGroup: rbac, kind: "ClusterRole", name: role },
    } as KubeObject;
  }

  async function expectAllowed(user: User, right: object): Promise<void> {
    const resourceAttributes = { namespace: "shop", resource: "protectedvms", ...right };
    const review = {
      apiVersion: "authorization.k8s.io/v1",
      kind: "SubjectAccessReview",
      metadata: { name: "", generateName: "" },
    };
    const response = await admin.create({ ...review, spec: { user, resourceAttributes }, status: { allowed: false } });
    expect(response.status).toMatchObject({ allowed: true });
  }

  /** Checks whether kubectl gets past the API server's authorization with this token. */
  async function runKubectl(token: string, line: string): Promise<boolean> {
    const program = present(requirePrograms(["kubectl"]).get("kubectl"), "kubectl");
    const access = ["--server", plane.url, "--certificate-authority", plane.ca.certPath, "--token", token];
    const args = [...access, "--kubeconfig", "/dev/null", "--cache-dir", "cache", ...line.split(" ")];
    const child = spawn(program, args, { cwd: directory, stdio: ["ignore", "pipe", "pipe"] });
    const output = await collectOutput(child, ["kubectl", line], "here").then(() => "", String);
    expect(output).toMatch(/^$|[(](Forbidden|NotFound|BadRequest)[)]/);
    return !output.includes("(Forbidden)");
  }

  test.each(USERS)(
    "to the %s",
    async (user) => {
      const client = new ConsoleClient(server.address, ca);
      // The API server fetches the provider's keys some time after its start.
      await retry(async () => {
        expect((await client.signInAtProvider(cluster, user)).body).toHaveProperty("returnTo");
      });
      const token = provider.granted.at(-1)?.id_token ?? "";
      const seen = [];
      for (const { what, kubectl, console: tryConsole } of actions) {
        seen.push({ what, kubectl: await runKubectl(token, kubectl), console: await tryConsole(client) });
      }
      expect(seen).toEqual(
        actions.map(({ what, may }) => ({ what, kubectl: may.includes(user), console: may.includes(user) })),
      );
      // The pages ask this to tell whether a button can be used.
      const resourceAttributes = { group: "twinrun.dev", resource: "protectedvms", verb: "patch", namespace: "shop" };
      const review = { verb: "create", cluster, kind: "SelfSubjectAccessReview", spec: { resourceAttributes } };
      expect((await client.post("call", review)).body).toMatchObject({ status: { allowed: user !== "viewer" } });
      expect(server.output).not.toContain(token);
    },
    waitTimeoutMs,
  );

  test(
    "to a service account's token, until its permission is revoked",
    async () => {
      const account = { kind: kindOf("v1", "ServiceAccount"), namespace: "shop", name: "default" };
      type Issued = { readonly status: { readonly token: string } };
      const issued = await admin.createSubresource<Issued>(account, "token", { spec: {} });
      const subjects = [{ kind: "ServiceAccount", namespace: "shop", name: "default" }];
      const binding = { ...bind("viewer", "view", "shop"), metadata: { name: "account", namespace: "shop" } };
      await admin.apply({ ...binding, subjects } as KubeObject, "test");
      const client = new ConsoleClient(server.address, ca);
      expect((await client.post("sign-in", { cluster, token: issued?.status.token })).status).toBe(200);
      await retry(async () => {
        expect(await client.list(cluster, "ProtectedVM", "shop")).toEqual(["web"]);
      });
      await admin.apply({ ...binding, subjects: [] } as KubeObject, "test");
      await retry(async () => {
        expect(await client.list(cluster, "ProtectedVM", "shop")).toBe("Forbidden");
      });
      expect(await server.stop()).toBe(0);
    },
    waitTimeoutMs,
  );
});
