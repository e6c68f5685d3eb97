/** Clones through a ProtectedVM: the real operator with the chart's roles, on an API server with CDI's admission rules. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { parseAllDocuments } from "yaml";
import { vmiAnnotations } from "../../../src/api/vmi-contract.ts";
import { type Json, mergeJson, readObject, readObjects } from "../../../src/lib/json-merge.ts";
import { Cluster } from "../../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject } from "../../../src/platform/kube/kube-object.ts";
import { addNode } from "../../fixtures/cluster/cluster-node.ts";
import { type ControlPlane, startControlPlane } from "../../lab/kubernetes/control-plane.ts";
import { cdiPolicies } from "../../lab/kubernetes/kubevirt/cdi-admission.ts";
import { customResourceDefinitions } from "../../lab/kubernetes/kubevirt/custom-resources.ts";

const root = resolve(import.meta.dirname, "../../..");
const TIMEOUT_MS = 200_000;
const CDI = "cdi.kubevirt.io/v1beta1";
const RBAC = "rbac.authorization.k8s.io";
const protectedVms = kindOf("twinrun.dev/v1alpha1", "ProtectedVM");
const dataVolumes = kindOf(CDI, "DataVolume");

const foreign = { namespace: "bank", name: "db" };
const shared = { namespace: "images", name: "debian" };

let plane: ControlPlane;
let admin: Cluster;
let operator: ChildProcess | undefined;
let operatorLog = "";
const directory = mkdtempSync(join(tmpdir(), "twinrun-test-"));

const readManifests = (file: string): readonly Json[] =>
  parseAllDocuments(readFileSync(join(root, file), "utf8")).map((document) => readObject(document.toJS()));

async function create(...objects: readonly object[]): Promise<void> {
  for (const object of objects) {
    await admin.create(object as KubeObject);
  }
}

async function waitFor<T>(find: () => Promise<T | undefined>): Promise<T> {
  const deadlineMs = performance.now() + TIMEOUT_MS / 4;
  while (performance.now() < deadlineMs) {
    const found = await find();
    if (found !== undefined) {
      return found;
    }
    await sleep(100);
  }
  throw new Error(`timed out; the operator's log ends with:\n${operatorLog.slice(-3_000)}`);
}

async function writeKubeconfig(namespace: string, name: string, group = "system:serviceaccounts"): Promise<string> {
  const subject = `/O=${group}/CN=system:serviceaccount:${namespace}:${name}`;
  return plane.writeKubeconfig(name, await plane.ca.issue({ name, subject }));
}

/** Allows the default service account of `shop` to create one of CDI's resources in `namespace`. */
const grant = (namespace: string, resource: string): Promise<void> =>
  create(
    {
      apiVersion: `${RBAC}/v1`,
      kind: "Role",
      metadata: { namespace, name: "cdi" },
      rules: [{ apiGroups: ["cdi.kubevirt.io"], resources: [resource], verbs: ["create"] }],
    },
    {
      apiVersion: `${RBAC}/v1`,
      kind: "RoleBinding",
      metadata: { namespace, name: "cdi" },
      roleRef: { apiGroup: RBAC, kind: "Role", name: "cdi" },
      subjects: [{ kind: "ServiceAccount", namespace: "shop", name: "default" }],
    },
  );

/** The API server's error for a DataVolume in `shop`, if any. */
async function findRejection(kubeconfig: string, spec: Json): Promise<string | undefined> {
  const client = Cluster.fromKubeconfig(kubeconfig);
  const object = { apiVersion: CDI, kind: "DataVolume", metadata: { namespace: "shop", name: "trial" }, spec };
  const error = await client.create(object, { dryRun: true }).then(() => undefined, String);
  client.close();
  return error;
}

beforeAll(async () => {
  plane = await startControlPlane();
  admin = Cluster.fromKubeconfig(plane.kubeconfigPath);
  const plurals = ["protectedvms", "guestpairs", "splitsitepairs", "drpolicies"];
  await create(...customResourceDefinitions, ...plurals.flatMap((each) => readManifests(`crds/${each}.yaml`)));
  for (const name of ["twinrun", "shop", "bank", "images"]) {
    await create(
      { apiVersion: "v1", kind: "Namespace", metadata: { name } },
      { apiVersion: "v1", kind: "ServiceAccount", metadata: { namespace: name, name: "default" } },
    );
  }
  const chart = readManifests("config/kustomize/base/twinrun.yaml");
  await create(...cdiPolicies, ...chart.filter(({ apiVersion }) => apiVersion === `${RBAC}/v1`));
  await grant("images", "datavolumes/source");
  await grant("shop", "datavolumes");
  await addNode(admin, { name: "node-a", address: "10.1.0.1", memory: "64Gi", namespace: "twinrun" });
  await addNode(admin, { name: "node-b", address: "10.1.0.2", memory: "64Gi", namespace: "twinrun" });
  await waitFor(async () => (await findRejection(plane.kubeconfigPath, {}))?.match(/pvc or storage/) ?? undefined);
  for (const [name, pvc] of Object.entries({ foreign, shared })) {
    const metadata = { namespace: "shop", name };
    await create({ apiVersion: CDI, kind: "DataSource", metadata, spec: { source: { pvc } } });
  }
  await create({
    apiVersion: "v1",
    kind: "PersistentVolume",
    metadata: { name: "of-bank" },
    spec: {
      capacity: { storage: "1Gi" },
      accessModes: ["ReadWriteOnce"],
      csi: { driver: "example.com", volumeHandle: "1" },
      claimRef: foreign,
    },
  });
  const args = [
    ...[join(root, "src/main/operator.ts"), "--namespace=twinrun", "--identity=operator"],
    ...["--hook-image=twinrun/hook:test", `--kubeconfig=${await writeKubeconfig("twinrun", "twinrun-operator")}`],
    ...["--health=127.0.0.1:7177", "--metrics=127.0.0.1:7178", "--streams=127.0.0.1:7176"],
  ];
  operator = spawn(process.execPath, args, { env: { ...process.env, TMPDIR: directory } });
  for (const stream of [operator.stdout, operator.stderr]) {
    stream?.on("data", (text: Buffer) => (operatorLog += text.toString()));
  }
}, TIMEOUT_MS);

afterAll(async () => {
  if (operator?.kill("SIGKILL") === true) {
    await once(operator, "exit");
  }
  (admin as Cluster | undefined)?.close();
  await (plane as ControlPlane | undefined)?.stop();
  rmSync(directory, { recursive: true });
}, TIMEOUT_MS);

/** Creates a ProtectedVM whose disk has this spec, and waits for its DataVolume or its condition Stalled. */
async function protect(name: string, spec: Json): Promise<{ readonly stalled?: Json; readonly created?: Json }> {
  const [sample = {}] = readManifests("config/samples/protected-vm.yaml");
  const machine = {
    dataVolumeTemplates: [{ metadata: { name: "web-system" }, spec: { storage: {}, ...spec } }],
    template: { spec: { networks: null, domain: { devices: { interfaces: null, autoattachPodInterface: false } } } },
  };
  await create(mergeJson(sample, { metadata: { name }, spec: { virtualMachineTemplate: { spec: machine } } }));
  return waitFor(async () => {
    const vm = await admin.read({ kind: protectedVms, namespace: "shop", name });
    const stalled = readObjects(vm, "status", "conditions").find(
      ({ type, status }) => type === "Stalled" && status === "True",
    );
    const { items } = await admin.list(dataVolumes);
    const volume = items.find(({ metadata }) => metadata.annotations?.[vmiAnnotations.protectedVm] === `shop/${name}`);
    return volume === undefined ? stalled && { stalled } : { created: readObject(volume, "spec") };
  });
}

test(
  "the lab's CDI refuses an edit of a DataVolume's spec, but not of its labels",
  async () => {
    const metadata = { namespace: "images", name: "edited" };
    await create({ apiVersion: CDI, kind: "DataVolume", metadata, spec: { source: { blank: {} }, storage: {} } });
    const patch = (body: Json): Promise<unknown> =>
      plane.admin.send("PATCH", `/apis/${CDI}/namespaces/images/datavolumes/edited`, {
        body,
        type: "application/merge-patch+json",
      });
    expect(await patch({ metadata: { labels: { tier: "vm" } } })).toMatchObject({ status: 200 });
    expect(await patch({ spec: { preallocation: true } })).toMatchObject({
      status: 422,
      body: { message: expect.stringContaining("Cannot update DataVolume Spec") },
    });
  },
  TIMEOUT_MS,
);

test(
  "the lab's CDI authorizes the creator of a clone, and for KubeVirt the namespace's service account",
  async () => {
    const tenant = await writeKubeconfig("shop", "default");
    const kubevirt = await writeKubeconfig("kubevirt", "kubevirt-controller", "system:masters");
    for (const kind of ["pvc", "snapshot"]) {
      const cloneOf = (source: Json): Json => ({ source: { [kind]: source }, storage: {} });
      expect(await findRejection(plane.kubeconfigPath, cloneOf(foreign))).toBeUndefined();
      for (const caller of [tenant, kubevirt]) {
        expect(await findRejection(caller, cloneOf(foreign))).toContain("insufficient permissions");
        expect(await findRejection(caller, cloneOf(shared))).toBeUndefined();
      }
    }
    const pvc = { accessModes: ["ReadWriteOnce"] };
    expect(await findRejection(tenant, { source: { blank: {} }, pvc })).toBeUndefined();
  },
  TIMEOUT_MS,
);

test.each([
  { field: "source.pvc", spec: { source: { pvc: foreign } } },
  { field: "source.snapshot", spec: { source: { snapshot: foreign } } },
  { field: "sourceRef", spec: { sourceRef: { kind: "DataSource", name: "foreign" } } },
  {
    field: "storage.dataSourceRef",
    spec: { storage: { dataSourceRef: { kind: "PersistentVolumeClaim", ...foreign } } },
  },
  { field: "storage.volumeName", spec: { source: { blank: {} }, storage: { volumeName: "of-bank" } } },
])(
  "another tenant's volume in $field stalls the VM, and no DataVolume is created",
  async ({ field, spec }) => {
    expect(await protect(field.toLowerCase().replace(".", "-"), spec)).toMatchObject({
      stalled: { reason: "Refused", message: expect.stringContaining(`dataVolumeTemplates: spec.${field}`) },
    });
  },
  TIMEOUT_MS,
);

test.each([
  { name: "claim", spec: { source: { pvc: shared } }, source: { pvc: shared } },
  { name: "snapshot", spec: { source: { snapshot: shared } }, source: { snapshot: shared } },
  { name: "reference", spec: { sourceRef: { kind: "DataSource", name: "shared" } }, source: { pvc: shared } },
])(
  "a $name of a namespace that grants datavolumes/source is cloned",
  async ({ name, spec, source }) => {
    expect(await protect(name, spec)).toMatchObject({ created: { source } });
  },
  TIMEOUT_MS,
);
