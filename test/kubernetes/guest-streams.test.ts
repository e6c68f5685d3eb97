/**
 * VNC and serial consoles through a real API server, for users with three sets of permissions and across a takeover.
 * KubeVirt's streams are faked on loopback, and the test writes the agents' reports. The two operator replicas have
 * only the chart's permissions.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, beforeEach, expect, test } from "@jest/globals";
import type { WebSocket } from "ws";
import { parseAllDocuments } from "yaml";
import { STREAM_API_VERSION, STREAM_PROTOCOL, type StreamKind } from "../../src/api/guest-streams.ts";
import { guestNameOf } from "../../src/api/guest-names.ts";
import { openServiceAccount } from "../../src/platform/kube/access.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../src/platform/kube/kube-object.ts";
import { TlsCredentials } from "../../src/platform/net/tls.ts";
import { type Certificates, startCertificates } from "../../src/cluster/certificates/certificates.ts";
import { openOwnCertificate } from "../../src/cluster/certificates/own-certificate.ts";
import { ObjectCaches } from "../../src/cluster/informers/object-caches.ts";
import { GuestSides } from "../../src/operator/streams/guest-sides.ts";
import { StreamService } from "../../src/operator/streams/stream-service.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { buildReport } from "../fixtures/replication/engine-report.ts";
import { findFreePort } from "../fixtures/free-port.ts";
import { buildReportedSide } from "../fixtures/api/guest-pair-rows.ts";
import { KubeVirtStreams } from "../fixtures/cluster/kubevirt-streams.ts";
import { buildGuestPair, buildProtectedVm } from "../fixtures/cluster/resources.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { mountToken } from "../lab/kubernetes/service-accounts.ts";
import { Recoveries } from "../../src/recovery/operator/recoveries.ts";
import { ScriptedVault } from "../fixtures/recovery/scripted-vault.ts";
import { issueCertificate } from "../../src/platform/net/pki.ts";
import { buildRecoveryOrder } from "../fixtures/replication/guest-assignment.ts";
import { listVaultVms } from "../../src/ui/doctor/vault-vms.ts";

const root = join(import.meta.dirname, "../..");
const waitTimeoutMs = 240_000;
const startMsMax = 300_000;
const systemNamespace = "twinrun";
const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const apiService = {
  kind: kindOf("apiregistration.k8s.io/v1", "APIService"),
  name: "v1alpha1.subresources.twinrun.dev",
};

/** A stream as a user sees it. */
type ObservedStream = {
  readonly socket: WebSocket;
  /** All received data, with text messages in brackets. */
  readonly text: () => string;
  readonly ended: Promise<{ readonly code: number; readonly message: string }>;
};

function watch(socket: WebSocket): ObservedStream {
  let text = "";
  socket.on("message", (data, isBinary) => {
    const content = (data as Buffer).toString();
    text += isBinary ? content : `[${content}]`;
  });
  const ended = new Promise<{ readonly code: number; readonly message: string }>((resolve) => {
    socket.on("close", (code, reason) => {
      resolve({ code, message: reason.toString() });
    });
  });
  socket.resume();
  return { socket, text: () => text, ended };
}

async function until(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const startedAtMs = performance.now();
  while (!(await condition())) {
    if (performance.now() - startedAtMs > waitTimeoutMs) {
      throw new Error(`timed out waiting until ${what}`);
    }
    await sleep(50);
  }
}

describeWith(["etcd", "kube-apiserver"], import.meta.filename)("VNC and serial consoles at the API server", () => {
  let directory: string;
  let plane: ControlPlane;
  let admin: Cluster;
  let operator: Cluster;
  let caches: ObjectCaches;
  let certificates: Certificates;
  let kubevirt: KubeVirtStreams;
  const stopping = new AbortController();
  const replicas: { readonly port: number; readonly stop: AbortController; readonly ended: Promise<void> }[] = [];
  /** May open VNC and serial consoles in `shop`, and has no other permissions. */
  let alice: Cluster;
  /** Has Kubernetes' role `view`. */
  let bob: Cluster;
  let term = 0;
  let recoveries: Recoveries | undefined;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
    plane = await startControlPlane({ findsServicesByName: true, with: ["kube-controller-manager"] });
    admin = Cluster.fromKubeconfig(plane.kubeconfigPath);
    for (const name of [systemNamespace, "shop", "kubevirt"]) {
      await admin.create({ apiVersion: "v1", kind: "Namespace", metadata: { name } });
    }
    await installKinds();
    kubevirt = await startFakeKubeVirt();
    await startOperators();
    [alice, bob] = await Promise.all([openUser("alice"), openUser("bob")]);
    await grant("alice", { kind: "Role", name: "looks" });
    await grant("bob", { kind: "ClusterRole", name: "view" });
    await admin.create({ ...buildProtectedVm(), metadata: { name: "web", namespace: "shop" } });
  }, startMsMax);

  afterAll(async () => {
    stopping.abort();
    replicas.forEach(({ stop }) => {
      stop.abort();
    });
    await Promise.all(replicas.map(({ ended }) => ended));
    // Some of these are missing if the setup failed.
    await (certificates as Certificates | undefined)?.stop();
    await (caches as ObjectCaches | undefined)?.stop();
    for (const cluster of [admin, operator, alice, bob] as readonly (Cluster | undefined)[]) {
      cluster?.close();
    }
    await (kubevirt as KubeVirtStreams | undefined)?.stop();
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(directory, { recursive: true });
  }, startMsMax);

  async function installKinds(): Promise<void> {
    const own = ["protectedvms", "guestpairs", "splitsitepairs", "drpolicies"].map((plural) => `crds/${plural}.yaml`);
    const files = [...own, "test/lab/kubernetes/kubevirt-crds.yaml"];
    for (const object of files.flatMap(readObjects)) {
      await admin.apply(object, "test");
    }
    await until("ProtectedVMs can be listed", () =>
      admin.list(protectedVms).then(
        () => true,
        () => false,
      ),
    );
  }

  const readObjects = (file: string): KubeObject[] =>
    parseAllDocuments(readFileSync(join(root, file), "utf8")).flatMap((document) => {
      const object = document.toJS() as KubeObject | null;
      return object === null ? [] : [object];
    });

  /** This Service resolves to loopback. The port is in the APIService. */
  async function createService(namespace: string, name: string): Promise<void> {
    const spec = { type: "ExternalName", externalName: "localhost" };
    await admin.apply({ apiVersion: "v1", kind: "Service", metadata: { name, namespace }, spec } as KubeObject, "test");
  }

  async function startFakeKubeVirt(): Promise<KubeVirtStreams> {
    await createService("kubevirt", "virt-api");
    const hosts = ["virt-api.kubevirt.svc"];
    const certificate = await plane.ca.issue({ name: "virt-api", subject: "/CN=virt-api", hosts });
    const streams = await KubeVirtStreams.start(certificate);
    const [group, version] = ["subresources.kubevirt.io", "v1"];
    const caBundle = readFileSync(certificate.authorityPath).toString("base64");
    const service = { namespace: "kubevirt", name: "virt-api", port: streams.port };
    const spec = { group, version, service, caBundle, groupPriorityMinimum: 1_000, versionPriority: 15 };
    const metadata = { name: `${version}.${group}` };
    await admin.apply(
      { apiVersion: "apiregistration.k8s.io/v1", kind: "APIService", metadata, spec } as KubeObject,
      "test",
    );
    return streams;
  }

  /** Everything that the chart creates for the operator's account and for users, and two processes without the reconciler. */
  async function startOperators(): Promise<void> {
    const kinds = ["ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "APIService"];
    const objects = readObjects("config/kustomize/base/twinrun.yaml").filter(({ kind }) => kinds.includes(kind));
    for (const object of objects) {
      await admin.apply(object, "test");
    }
    const options = { namespace: systemNamespace, account: "twinrun-operator" };
    const mounted = await mountToken(plane, options, join(directory, "token"));
    const { hostname, port } = new URL(plane.url);
    operator = new Cluster(
      openServiceAccount(mounted, { KUBERNETES_SERVICE_HOST: hostname, KUBERNETES_SERVICE_PORT: port }),
    );
    certificates = startCertificates(operator, { namespace: systemNamespace, servesStreams: true, log: silentLog });
    const none = (): void => undefined;
    caches = new ObjectCaches({
      cluster: operator,
      namespace: systemNamespace,
      onChange: none,
      onSitesChange: none,
      onPolicyChange: none,
      log: silentLog,
    });
    await caches.start();
    await createService(systemNamespace, "twinrun-operator");
    for (const name of ["one", "two"]) {
      replicas.push(await startReplica(join(directory, name)));
    }
    await reach(0);
  }

  async function startReplica(path: string): Promise<(typeof replicas)[number]> {
    const port = await findFreePort();
    const stop = new AbortController();
    const own = { namespace: systemNamespace, directory: path, log: silentLog, signal: stopping.signal };
    const service = new StreamService({
      recoveries: { hasVault: true, listVaultVms: async (scope) => (await recoveries?.listVaultVms(scope)) ?? [] },
      cluster: operator,
      namespace: systemNamespace,
      sides: new GuestSides(caches, systemNamespace),
      openCredentials: async () => TlsCredentials.open(await openOwnCertificate(operator, own)),
      log: silentLog,
    });
    return { port, stop, ended: service.run({ host: "127.0.0.1", port }, stop.signal) };
  }

  /** From now on the API server passes requests on to this replica. */
  async function reach(index: number): Promise<void> {
    const port = replicas[index]?.port ?? 0;
    await admin.patch(apiService, { spec: { service: { port } } });
    await until("the API is there", () =>
      admin.readPath(`/apis/${STREAM_API_VERSION}`).then(
        () => true,
        () => false,
      ),
    );
  }

  async function openUser(name: string): Promise<Cluster> {
    return Cluster.fromKubeconfig(await writeUser(name));
  }

  const writeUser = async (name: string): Promise<string> =>
    plane.writeKubeconfig(name, await plane.ca.issue({ name, subject: `/CN=${name}` }));

  async function grant(user: string, role: { readonly kind: string; readonly name: string }): Promise<void> {
    const group = "rbac.authorization.k8s.io";
    const resources = ["protectedvms/screen", "protectedvms/serial"];
    const rules = [{ apiGroups: ["subresources.twinrun.dev"], resources, verbs: ["get"] }];
    const rbac = { apiVersion: `${group}/v1` };
    if (role.kind === "Role") {
      await admin.apply(
        { ...rbac, kind: "Role", metadata: { name: role.name, namespace: "shop" }, rules } as KubeObject,
        "test",
      );
    }
    const subjects = [{ kind: "User", apiGroup: group, name: user }];
    const binding = { ...rbac, kind: "RoleBinding", metadata: { name: user, namespace: "shop" }, subjects };
    await admin.apply({ ...binding, roleRef: { apiGroup: group, ...role } } as KubeObject, "test");
  }

  /** The agent of this node reports that it runs the guest, in a new term. */
  async function runOn(node: string): Promise<void> {
    const { metadata } = (await admin.read<KubeObject>({ kind: protectedVms, namespace: "shop", name: "web" })) ?? {};
    const name = guestNameOf("web", metadata?.uid ?? "");
    const pair = { ...buildGuestPair({ guest: name }), metadata: { name, namespace: systemNamespace } } as KubeObject;
    await admin.apply(pair, "test");
    term += 1;
    const status = { sides: [buildReportedSide(node, buildReport({ term, primaryNode: node }))] };
    const { apiVersion, kind } = pair;
    await admin.applyStatus({ apiVersion, kind, metadata: pair.metadata, status } as KubeObject, "test");
    await until(`the operator knows that ${node} runs the guest`, () => {
      const found = new GuestSides(caches, systemNamespace).find("shop", "web");
      return found.tag === "running" && found.side.node === node;
    });
  }

  const open = async (
    user: Cluster,
    kind: StreamKind,
    query: Readonly<Record<string, string>> = {},
  ): Promise<ObservedStream> =>
    watch(
      await user.openStream(
        { kind: { ...protectedVms, apiVersion: STREAM_API_VERSION }, namespace: "shop", name: "web" },
        kind,
        { query, protocol: STREAM_PROTOCOL },
        { timeoutMs: waitTimeoutMs },
      ),
    );

  beforeEach(async () => {
    await runOn("node-a");
  }, startMsMax);

  /** Disconnects, and waits until the next user can connect. */
  async function leave({ socket, ended }: ObservedStream): Promise<void> {
    socket.close();
    await ended;
    await until("all sessions are closed", async () => {
      const leases = await admin.list(kindOf("coordination.k8s.io/v1", "Lease"), { namespace: systemNamespace });
      return leases.items.length === 0 && kubevirt.open.length === 0;
    });
  }

  test(
    "the permission on the subresource is necessary and sufficient",
    async () => {
      const seen = await open(alice, "screen");
      await until("the side's screen is there", () => seen.text().includes("shop/web-node-a vnc"));
      seen.socket.send("typed", { binary: true });
      await until("what is typed arrives", () => seen.text().endsWith("typed"));
      await leave(seen);
      await expect(alice.list(protectedVms, { namespace: "shop" })).rejects.toMatchObject({
        detail: { code: "Forbidden" },
      });
      await expect(open(bob, "screen")).rejects.toMatchObject({ detail: { code: "Forbidden" } });
      await expect(open(bob, "serial")).rejects.toMatchObject({ detail: { code: "Forbidden" } });
      await leave(await open(admin, "serial"));
    },
    startMsMax,
  );

  test(
    "a serial console continues on the other side, and a VNC client is asked to reconnect",
    async () => {
      const [line, screen] = await Promise.all([open(alice, "serial"), open(alice, "screen")]);
      await until("the serial console is there", () => line.text().includes("shop/web-node-a console"));
      kubevirt.refused.add("shop/web-node-b");
      await runOn("node-b");
      expect(await screen.ended).toEqual({ code: 4001, message: expect.stringContaining("node-b") });
      line.socket.send("while it moves\n", { binary: true });
      const { whileConsoleOpens } = kubevirt;
      kubevirt.whileConsoleOpens = async () => {
        kubevirt.whileConsoleOpens = whileConsoleOpens;
        await runOn("node-b");
        await until("the operator has seen another report", () =>
          caches.pairs.list().some(({ status }) => status?.sides?.[0]?.term === term),
        );
      };
      kubevirt.refused.clear();
      await until("the serial console is that of the other side", () =>
        line.text().includes("shop/web-node-b console"),
      );
      await until("what was typed meanwhile arrives", () => line.text().includes("while it moves"));
      expect(line.text()).toMatch(/\[.*node-b.*\]/);
      const again = await open(alice, "screen");
      await until("the screen is that of the other side", () => again.text().includes("shop/web-node-b vnc"));
      again.socket.terminate();
      await leave(line);
    },
    startMsMax,
  );

  test(
    "a session is displaced only on request, on either replica, and its user learns by whom",
    async () => {
      const first = await open(alice, "serial");
      await until("the serial console is there", () => first.text() !== "");
      await reach(1);
      await expect(open(admin, "serial")).rejects.toMatchObject({
        detail: { code: "Conflict", says: expect.stringContaining("alice") },
      });
      const second = await open(admin, "serial", { preserveSession: "false" });
      expect(await first.ended).toEqual({ code: 4002, message: expect.stringContaining("admin") });
      await until("the serial console is the other's", () => second.text().includes("shop/web-node-a console"));
      await leave(second);
      await reach(0);
    },
    startMsMax,
  );

  function startCommand(
    kubeconfig: string,
    ...args: readonly string[]
  ): { readonly child: ChildProcess; readonly output: () => string } {
    const child = spawn(
      process.execPath,
      ["--disable-warning=ExperimentalWarning", "src/main/kubectl-twinrun.ts", ...args],
      {
        cwd: root,
        env: { ...process.env, KUBECONFIG: kubeconfig },
        stdio: "pipe",
      },
    );
    let output = "";
    const onOutput = (part: Buffer): void => {
      output += part.toString();
    };
    child.stdout.on("data", onOutput);
    child.stderr.on("data", onOutput);
    return { child, output: () => output };
  }

  test(
    "kubectl twinrun serial and vnc resume automatically after a takeover",
    async () => {
      const kubeconfig = await writeUser("alice");
      const serial = startCommand(kubeconfig, "serial", "web", "-n", "shop");
      const proxy = startCommand(kubeconfig, "vnc", "web", "-n", "shop", "--proxy-only");
      const ended = [serial, proxy].map(({ child }) => new Promise((resolve) => child.once("exit", resolve)));
      await until("the serial console is shown", () => serial.output().includes("shop/web-node-a console"));
      expect(serial.output()).toContain("Press Ctrl+] to leave");
      await until("the port is printed", () => /127[.]0[.]0[.]1::[0-9]+/.test(proxy.output()));
      const port = Number(/::([0-9]+)/.exec(proxy.output())?.[1]);
      const connectViewer = (): { readonly text: () => string; readonly closed: Promise<unknown> } => {
        const viewer = connect(port, "127.0.0.1");
        let text = "";
        viewer.on("data", (part: Buffer) => (text += part.toString())).on("error", () => undefined);
        return { text: () => text, closed: new Promise((resolve) => viewer.once("close", resolve)) };
      };
      const before = connectViewer();
      await until("the viewer sees the screen", () => before.text().includes("shop/web-node-a vnc"));
      await runOn("node-b");
      await before.closed;
      const after = connectViewer();
      await until("the viewer sees the screen again", () => after.text().includes("shop/web-node-b vnc"));
      await until("the serial console resumes", () => serial.output().includes("shop/web-node-b console"));
      serial.child.stdin?.write(Buffer.from([0x1d]));
      proxy.child.kill("SIGINT");
      expect(await Promise.all(ended)).toEqual([0, 0]);
    },
    startMsMax,
  );

  test(
    "the same API lists the vault's VMs that a namespace may recover, and one command requests their recovery",
    async () => {
      const guests = ["shop/db", "shop/app", "bank/db"].map((name, index) => ({
        guest: { ...buildRecoveryOrder().guest, uid: `uid-${index}`, name },
        site: "far",
        disks: [],
        generation: 0,
        points: [{ number: 1, at: new Date().toISOString(), kind: "Crash" as const, bytes: 0 }],
      }));
      const pki = join(directory, "vault-pki");
      const vault = await ScriptedVault.start(pki, { guests, disks: [] });
      const credentials = await TlsCredentials.open(
        await issueCertificate(pki, { identity: { service: "operator", name: "twinrun" } }),
      );
      const endpoint = { host: "127.0.0.1", port: vault.port };
      const flags = {
        service: "",
        port: 0,
        endpoint,
        tlsSecret: "",
        image: "",
        pullSecrets: [],
        allowsSameNamespace: false,
      };
      recoveries = new Recoveries({
        cluster: admin,
        namespace: systemNamespace,
        vault: flags,
        openCredentials: async () => credentials,
      });
      const list = async (scope?: string): Promise<readonly string[]> =>
        (await listVaultVms({ cluster: bob, call: {} }, scope)).map(({ guest }) => guest);
      const recover = (...scope: readonly string[]): Promise<unknown> => {
        const { child, output } = startCommand(
          plane.kubeconfigPath,
          ...["recovery", "start", "--all", "--reason=flood", "--yes", "--no-wait"],
          ...scope,
        );
        return new Promise((resolve) => child.once("close", (status) => resolve([status, output()])));
      };
      try {
        await until("the role view is aggregated", () =>
          list("shop").then(
            () => true,
            () => false,
          ),
        );
        expect(await list("shop")).toEqual([]);
        await admin.patch(
          { kind: kindOf("v1", "Namespace"), name: "shop" },
          { metadata: { annotations: { "twinrun.dev/may-recover": "far:shop" } } },
        );
        expect(await list("shop")).toEqual(["shop/db", "shop/app"]);
        await expect(list()).rejects.toMatchObject({ detail: { code: "Forbidden" } });
        expect(await recover("-A")).toEqual([1, expect.stringContaining("not recovered: bank/db")]);
        expect((await admin.list(protectedVms)).items.map(({ metadata }) => metadata.name)).toEqual([
          "app",
          "db",
          "web",
        ]);
        expect(await recover("-n", "shop")).toEqual([0, expect.not.stringContaining("created")]);
      } finally {
        credentials.close();
        await vault.stop();
      }
    },
    startMsMax,
  );

  test(
    "a replica that stops sends its users to another one",
    async () => {
      const seen = await open(alice, "screen", { session: "0a1b2c3d" });
      await until("the screen is there", () => seen.text() !== "");
      replicas[0]?.stop.abort();
      expect(await seen.ended).toMatchObject({ code: 1001 });
      await reach(1);
      const again = await open(alice, "screen", { session: "0a1b2c3d" });
      await until("the screen is there again", () => again.text().includes("shop/web-node-a vnc"));
      await leave(again);
    },
    startMsMax,
  );
});
