/**
 * Recovery from a vault, with a real API server and volume controller and the chart's operator permissions. The test
 * fakes the kubelet and decides when pods finish. test/scenario covers the decisions, src/transfer/volume the filling.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { parseAllDocuments } from "yaml";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject, type ResourceKind } from "../../src/platform/kube/kube-object.ts";
import { type Json, readObject, readObjects, readText } from "../../src/lib/json-merge.ts";
import { issueCertificate } from "../../src/platform/net/pki.ts";
import { renderChart } from "../chart/chart.ts";
import { addNode } from "../fixtures/cluster/cluster-node.ts";
import { ScriptedVault } from "../fixtures/recovery/scripted-vault.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { mountToken, writeTokenKubeconfig } from "../lab/kubernetes/service-accounts.ts";

const root = resolve(import.meta.dirname, "../..");
const startMsMax = 300_000;
const waitTimeoutMs = 120_000;
const MIB = 2 ** 20;

type Stored = KubeObject & { readonly spec?: Json; readonly status?: Json };

const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const pairs = kindOf("twinrun.dev/v1alpha1", "GuestPair");
const machines = kindOf("kubevirt.io/v1", "VirtualMachine");
const vmis = kindOf("kubevirt.io/v1", "VirtualMachineInstance");
const claims = kindOf("v1", "PersistentVolumeClaim");
const volumes = kindOf("v1", "PersistentVolume");
const pods = kindOf("v1", "Pod");
const policies = kindOf("networking.k8s.io/v1", "NetworkPolicy");

const machine = {
  processors: 2,
  memoryMiB: 512,
  firmware: "BIOS",
  chipset: "q35",
  disks: [{ id: "root", bus: "virtio" }],
  nics: [{ mac: "02:00:00:00:00:01", model: "virtio" }],
} as const;
const storedGuest = {
  guest: { uid: "0a1b", name: "shop/web", machine },
  site: "far",
  disks: [{ id: "root", bytes: 64 * MIB }],
  generation: 0,
  points: [{ number: 7, at: "2026-01-31T08:30:00.000Z", kind: "Crash", bytes: 1 }],
} as const;

const programs = ["etcd", "kube-apiserver", "kube-controller-manager", "helm"] as const;

describeWith(programs, import.meta.filename)("a guest that comes back from a vault", () => {
  let plane: ControlPlane;
  let cluster: Cluster;
  let directory: string;
  let vault: ScriptedVault;
  let operator: ChildProcess | undefined;
  let output = "";
  let heartbeats: NodeJS.Timeout | undefined;

  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));
    vault = await ScriptedVault.start(join(directory, "pki"), {
      guests: [storedGuest],
      disks: [Buffer.alloc(64 * MIB)],
    });
    plane = await startControlPlane({ with: ["kube-controller-manager"] });
    cluster = Cluster.fromKubeconfig(plane.kubeconfigPath);
    const files = ["protectedvms", "guestpairs", "splitsitepairs"].map((plural) => `crds/${plural}.yaml`);
    for (const file of [...files, "test/lab/kubernetes/kubevirt-crds.yaml"]) {
      for (const crd of parseAllDocuments(readFileSync(join(root, file), "utf8"))) {
        await apply(crd.toJS() as KubeObject);
      }
    }
    for (const kind of [protectedVms, pairs, machines, vmis]) {
      await until(() => cluster.hasResource(kind));
    }
    for (const name of ["twinrun", "shop"]) {
      const annotations = { "twinrun.dev/may-recover": `far:${name}` };
      await apply({ apiVersion: "v1", kind: "Namespace", metadata: { name, annotations } });
      await until(async () => (await read(kindOf("v1", "ServiceAccount"), name, "default")) !== undefined);
    }
    await addNode(cluster, { name: "node-a", address: "10.1.0.1", memory: "8Gi", namespace: "twinrun" });
    await addNode(cluster, { name: "node-b", address: "10.1.0.2", memory: "8Gi", namespace: "twinrun" });
    // The controller manager marks a node without heartbeats as NotReady.
    heartbeats = setInterval(() => void Promise.all(["node-a", "node-b"].map(beat)).catch(() => undefined), 5_000);
    await startOperator();
  }, startMsMax);

  async function beat(name: string): Promise<void> {
    const node = await cluster.read<Stored>({ kind: kindOf("v1", "Node"), name });
    const [ready] = readObjects(node?.status, "conditions");
    const conditions = [{ ...ready, type: "Ready", status: "True", lastHeartbeatTime: new Date().toISOString() }];
    await cluster.patch({ kind: kindOf("v1", "Node"), name }, { status: { conditions } }, { subresource: "status" });
  }

  afterAll(async () => {
    clearInterval(heartbeats);
    if (operator?.exitCode === null) {
      operator.kill("SIGTERM");
      await once(operator, "exit");
    }
    (cluster as Cluster | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
    await vault.stop();
    rmSync(directory, { recursive: true });
  }, startMsMax);

  const apply = (object: KubeObject): Promise<KubeObject> => cluster.apply<KubeObject>(object, "twinrun-test");
  const read = (kind: ResourceKind, namespace: string | undefined, name: string): Promise<Stored | undefined> =>
    cluster.read<Stored>({ kind, namespace, name });

  /** With the certificate for the vault in a Secret, and no more permissions than the chart has. */
  async function startOperator(): Promise<void> {
    const endpoint = `127.0.0.1:${vault.port}`;
    const chart = renderChart({ vault: { endpoint, tlsSecret: "vault-operator" } });
    const rbacKinds = ["ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"];
    for (const object of chart.filter(
      ({ kind, metadata }) => rbacKinds.includes(kind) && /operator/.test(metadata.name),
    )) {
      await apply(object);
    }
    const identity = { service: "operator", name: "here" } as const;
    const { certPath, keyPath, caPath } = await issueCertificate(join(directory, "pki"), { identity });
    const entries = { "tls.crt": certPath, "tls.key": keyPath, "ca.crt": caPath };
    const data = Object.fromEntries(
      Object.entries(entries).map(([name, path]) => [name, readFileSync(path, "base64")]),
    );
    await apply({
      apiVersion: "v1",
      kind: "Secret",
      metadata: { namespace: "twinrun", name: "vault-operator" },
      data,
    } as KubeObject);
    const account = { namespace: "twinrun", account: "twinrun-operator" };
    const kubeconfig = writeTokenKubeconfig(plane, await mountToken(plane, account, join(directory, "token")));
    const args = [
      ...["--disable-warning=ExperimentalWarning", join(root, "src/main/operator.ts")],
      ...[
        "--namespace=twinrun",
        "--identity=operator-1",
        "--hook-image=twinrun/hook:test",
        `--kubeconfig=${kubeconfig}`,
      ],
      ...[`--vault=${endpoint}`, "--vault-secret=vault-operator", "--image=twinrun/twinrun:test"],
    ];
    const env = { ...process.env, TMPDIR: directory };
    operator = spawn(process.execPath, args, { env, stdio: ["ignore", "pipe", "pipe"] });
    for (const stream of [operator.stdout, operator.stderr]) {
      stream?.on("data", (text: Buffer) => (output += text.toString()));
    }
  }

  async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
    const startedAtMs = performance.now();
    while (!(await condition())) {
      if (performance.now() - startedAtMs > waitTimeoutMs) {
        throw new Error(`timed out; operator output:\n${output.split("\n").slice(-20).join("\n")}`);
      }
      await sleep(50);
    }
  }

  async function waitFor(kind: ResourceKind, namespace: string, name: string | RegExp): Promise<Stored> {
    let found: Stored | undefined;
    await until(async () => {
      const { items } = await cluster.list<Stored>(kind, { namespace });
      found = items.find(({ metadata }) =>
        typeof name === "string" ? metadata.name === name : name.test(metadata.name),
      );
      return found !== undefined;
    });
    return found as Stored;
  }

  const recover = (name: string, use: Json): Promise<KubeObject> =>
    apply({
      apiVersion: "twinrun.dev/v1alpha1",
      kind: "ProtectedVM",
      metadata: { namespace: "shop", name },
      spec: {
        mode: "FaultTolerant",
        recoverFrom: { guest: "shop/web", ...use },
        placement: { nodes: ["node-a", "node-b"] },
        storage: { first: { storageClassName: "fast" } },
      },
    } as KubeObject);

  /** As a provisioner and a kubelet do: the claim gets a volume, and the pod succeeds. Returns the volume's name. */
  async function fill(guest: string): Promise<string> {
    const expected = new RegExp(`^recovery-${guest}-[0-9a-f]{8}-[0-9a-f]{8}$`);
    const { metadata, spec } = await waitFor(claims, "twinrun", expected);
    const volume = `volume-of-${guest}`;
    await apply({
      apiVersion: "v1",
      kind: "PersistentVolume",
      metadata: { name: volume },
      spec: {
        storageClassName: "fast",
        capacity: { storage: readText(spec, "resources", "requests", "storage") },
        accessModes: ["ReadWriteOnce"],
        persistentVolumeReclaimPolicy: "Retain",
        claimRef: { namespace: "twinrun", name: metadata.name, uid: metadata.uid },
        hostPath: { path: "/nowhere" },
      },
    } as KubeObject);
    await until(async () => readText((await read(claims, "twinrun", metadata.name))?.status, "phase") === "Bound");
    const pod = await waitFor(pods, "twinrun", metadata.name);
    const terminated = { exitCode: 0, reason: "Completed", finishedAt: new Date().toISOString(), containerID: "a://b" };
    const state = { name: "volume", image: "", imageID: "", ready: false, restartCount: 0, state: { terminated } };
    const ref = { kind: pods, namespace: "twinrun", name: pod.metadata.name };
    await cluster.patch(ref, { status: { phase: "Succeeded", containerStatuses: [state] } }, { subresource: "status" });
    return volume;
  }

  const isLeft = async (guest: string): Promise<boolean> => {
    const lists = await Promise.all([pods, claims].map((kind) => cluster.list(kind, { namespace: "twinrun" })));
    return lists.some(({ items }) => items.some(({ metadata }) => metadata.name.startsWith(`recovery-${guest}-`)));
  };

  test(
    "a takeover ends as a VirtualMachine with the volume that was filled beside the vault's key",
    async () => {
      await recover("web", { use: "Takeover", reason: "fire" });
      const volume = await fill("web");
      const { spec } = await waitFor(machines, "shop", "web");
      expect(readObject(spec, "template", "spec")).toMatchObject({
        domain: { cpu: { cores: 2 }, memory: { guest: "512Mi" } },
        volumes: [{ name: "root", persistentVolumeClaim: { claimName: "web-root" } }],
      });
      const claim = await read(claims, "shop", "web-root");
      expect(claim).toMatchObject({ spec: { volumeName: volume }, status: { phase: "Bound" } });
      const moved = await cluster.read<Stored>({ kind: volumes, name: volume });
      expect(moved?.spec?.["claimRef"]).toMatchObject({
        namespace: "shop",
        name: "web-root",
        uid: claim?.metadata.uid,
      });
      const starts = vault.requests.flatMap(({ request }) => (request.tag === "startWanted" ? [request] : []));
      const start = { guest: "0a1b", by: "ProtectedVM shop/web", reason: "fire", isPlanned: false };
      expect(starts).toEqual([{ tag: "startWanted", ...start }]);
      // From here on it is protected like any other.
      await until(async () => {
        const { items } = await cluster.list<Stored>(pairs, { namespace: "twinrun" });
        return items.some((pair) => readObjects(pair.spec, "sides")[0]?.["node"] === "node-a");
      });
      const status = (await read(protectedVms, "shop", "web"))?.status;
      expect(status?.["recovery"]).toMatchObject({ point: 7, generation: 1, completedAt: expect.any(String) });
    },
    startMsMax,
  );

  test(
    "a test is cut off from the network, and leaves nothing",
    async () => {
      await recover("drill", { use: "Test" });
      await fill("drill");
      const { metadata, spec } = await waitFor(vmis, "shop", "drill");
      expect(spec?.["networks"]).toEqual([{ name: "isolated", pod: {} }]);
      const policy = await waitFor(policies, "shop", /^recovery-test-drill-/);
      expect(policy.spec).toMatchObject({ policyTypes: ["Ingress", "Egress"] });
      expect(metadata.labels).toMatchObject(readObject(policy.spec, "podSelector", "matchLabels"));
      await until(async () => !(await isLeft("drill")));
      await cluster.remove({ kind: protectedVms, namespace: "shop", name: "drill" });
      await until(async () => (await read(protectedVms, "shop", "drill")) === undefined);
      expect(await read(vmis, "shop", "drill")).toBeUndefined();
      expect(await read(policies, "shop", policy.metadata.name)).toBeUndefined();
      await until(async () => (await read(claims, "shop", "drill-root")) === undefined);
    },
    startMsMax,
  );
});
