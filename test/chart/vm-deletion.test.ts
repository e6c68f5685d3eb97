/** What a rename, a prune and an uninstallation delete, with Helm, a real API server and its garbage collector. */
import { afterAll, beforeAll, beforeEach, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { stringify } from "yaml";
import { ALLOW_DELETE_LABEL } from "../../src/api/unprotect-options.ts";
import { encodeInvitationSecret } from "../../src/cluster/certificates/invitation-secret.ts";
import { listVmDisks } from "../../src/cluster/core/guest/vm-disks.ts";
import { NOTES_ANNOTATION } from "../../src/cluster/core/objects/guest-notes.ts";
import { FINALIZER } from "../../src/operator/core/deletion/protected-vm-deletion.ts";
import { type Json, mergeJson, readPath } from "../../src/lib/json-merge.ts";
import { Cluster } from "../../src/platform/kube/cluster.ts";
import { kindOf, type KubeObject, type ObjectRef, pathOfObject } from "../../src/platform/kube/kube-object.ts";
import { waitUntil } from "../e2e/wait-until.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { renderChart, runHelm } from "./chart.ts";
import { buildMinimalCrd, kubevirtCrds } from "./kubevirt-kinds.ts";

const TIMEOUT_MS = 240_000;

type Manifest = KubeObject & Json;

let plane: ControlPlane;
let cluster: Cluster;
let directory: string;
let namespace: string;
let policies: readonly KubeObject[];

const edit = (object: Manifest, patch: Json): Manifest => mergeJson(object, patch) as Manifest;

const volumes = [
  { name: "system", persistentVolumeClaim: { claimName: "system" } },
  { name: "logs", dataVolume: { name: "logs" } },
];
const vmSpec = { template: { spec: { domain: { devices: {} }, volumes } } };
const claim: Manifest = {
  apiVersion: "v1",
  kind: "PersistentVolumeClaim",
  metadata: { name: "system" },
  spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } },
};
const dataVolume: Manifest = { apiVersion: "cdi.kubevirt.io/v1beta1", kind: "DataVolume", metadata: { name: "logs" } };

// No operator runs, so these have its annotation and its finalizer already.
const virtualMachine: Manifest = {
  apiVersion: "kubevirt.io/v1",
  kind: "VirtualMachine",
  metadata: { name: "web", annotations: { "twinrun.dev/original": "{}" } },
  spec: vmSpec,
};
const buildProtection = (source: Json): Manifest => ({
  apiVersion: "twinrun.dev/v1alpha1",
  kind: "ProtectedVM",
  metadata: { name: "web", finalizers: [FINALIZER] },
  spec: { mode: "FaultTolerant", placement: { nodes: ["node-a", "node-b"] }, ...source },
});
const templated = buildProtection({ virtualMachineTemplate: { spec: vmSpec } });
const adopting = buildProtection({ virtualMachineRef: { name: "web" } });
const recovered = (use: string): Manifest =>
  buildProtection({ recoverFrom: { guest: "shop/web", reason: "fire", use } });
const annotate = (object: Manifest, name: string): Manifest =>
  edit(object, { metadata: { annotations: { [`twinrun.dev/${name}`]: "true" } } });
const consent = { metadata: { labels: { [ALLOW_DELETE_LABEL]: "true" } } };

const ownNamespace = (): KubeObject => ({ apiVersion: "v1", kind: "Namespace", metadata: { name: namespace } });

function refOf({ apiVersion, kind, metadata: { name } }: KubeObject): ObjectRef {
  return { kind: kindOf(apiVersion, kind), name, ...(kind === "Namespace" ? {} : { namespace }) };
}

const create = (object: Manifest): Promise<KubeObject> => cluster.create(edit(object, { metadata: { namespace } }));

async function isDenied(object: KubeObject): Promise<boolean> {
  const path = `${pathOfObject(refOf(object))}?dryRun=All&propagationPolicy=Foreground`;
  const { status, body } = await plane.admin.send("DELETE", path);
  expect([status, JSON.stringify(body).includes("anyway, label it")]).toEqual(
    status === 403 ? [403, true] : [200, false],
  );
  return status === 403;
}

/** The API server sees a new policy or parameter a moment later. */
const waitForDenial = (object: KubeObject): Promise<unknown> =>
  waitUntil(`the deletion of the ${object.kind} is denied`, () => isDenied(object));

const waitUntilGone = (object: KubeObject): Promise<unknown> =>
  waitUntil(`the ${object.kind} is gone`, async () => (await cluster.read(refOf(object))) === undefined);

async function readLife(object: KubeObject): Promise<Json> {
  const { uid, deletionTimestamp } = (await cluster.read(refOf(object)))?.metadata ?? {};
  return { uid, deletionTimestamp };
}

const helm = (...args: string[]): ReturnType<typeof runHelm> =>
  runHelm(...args, "--kubeconfig", plane.kubeconfigPath, "--namespace", namespace);

function deploy(objects: readonly Manifest[]): ReturnType<typeof runHelm> {
  writeFileSync(join(directory, "templates/vm.yaml"), objects.map((each) => stringify(each)).join("---\n"));
  return helm("upgrade", "--install", "vm", directory);
}

describeWith(["etcd", "kube-apiserver", "kube-controller-manager", "helm"], import.meta.filename)("deletion", () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-vm-chart-"));
    mkdirSync(join(directory, "templates"));
    writeFileSync(join(directory, "Chart.yaml"), stringify({ apiVersion: "v2", name: "vm", version: "1.0.0" }));
    const chart = renderChart({ snapshots: { enabled: true } });
    policies = chart.filter(({ metadata }) => /(vm|data|vault)-deletion$/.test(metadata.name));
    plane = await startControlPlane({ with: ["kube-controller-manager"] });
    cluster = Cluster.fromKubeconfig(plane.kubeconfigPath);
    const cdi = buildMinimalCrd({
      kind: "DataVolume",
      plural: "datavolumes",
      group: "cdi.kubevirt.io",
      version: "v1beta1",
    });
    const own = chart.filter(({ metadata }) => metadata.name === "protectedvms.twinrun.dev");
    for (const object of [...kubevirtCrds, cdi, ...own, ...policies]) {
      await cluster.apply(object as KubeObject, "test");
    }
    await waitUntil("ProtectedVMs are served", async () => {
      return (await plane.admin.send("GET", "/apis/twinrun.dev/v1alpha1/protectedvms")).status === 200;
    });
  }, TIMEOUT_MS);

  beforeEach(async () => {
    namespace = `shop-${randomUUID()}`;
    await cluster.create(ownNamespace());
  });

  afterAll(async () => {
    (cluster as Cluster | undefined)?.close();
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(directory, { recursive: true });
  }, TIMEOUT_MS);

  test.each([
    ["a VM from a template", [templated, claim, dataVolume]],
    ["an adopted VM", [adopting, virtualMachine, claim, dataVolume]],
  ])(
    "%s outlasts a rename and an uninstallation, and both can be reverted",
    async (_, objects) => {
      expect(deploy(objects)).toMatchObject({ status: 0 });
      await Promise.all([...objects, ownNamespace()].map(waitForDenial));
      const before = await Promise.all(objects.map(readLife));
      deploy(objects.map((each) => edit(each, { metadata: { name: `${each.metadata.name}-renamed` } })));
      expect(deploy(objects)).toMatchObject({ status: 0 });
      expect(helm("uninstall", "vm", "--cascade=foreground")).toMatchObject({ status: 1 });
      expect(helm("rollback", "vm", "3")).toMatchObject({ status: 0 });
      expect(deploy(objects)).toMatchObject({ status: 0 });
      expect(await Promise.all(objects.map(readLife))).toEqual(before);
    },
    TIMEOUT_MS,
  );

  test.each([
    ["a labelled ProtectedVM", false, edit(templated, consent)],
    ["a ProtectedVM whose disks are discarded", false, annotate(templated, "discard-disks")],
    ["a ProtectedVM whose VM is converted", false, annotate(templated, "keep-vm")],
    ["an adopting ProtectedVM, for which keep-vm has no effect", true, annotate(adopting, "keep-vm")],
    ["a ProtectedVM that the operator has not taken up", false, edit(templated, { metadata: { finalizers: null } })],
    ["a recovery test", false, recovered("Test")],
    ["a recovered VM's ProtectedVM", false, recovered("Takeover")],
    ["an ordinary VirtualMachine", false, edit(virtualMachine, { metadata: { annotations: null } })],
    ["a labelled VirtualMachine", false, edit(virtualMachine, consent)],
  ])(
    "of %s is denied: %s",
    async (_, expected, object) => {
      await create(object);
      expect(await isDenied(object)).toBe(expected);
    },
    TIMEOUT_MS,
  );

  test.each([
    ["is labelled", consent.metadata],
    ["the VM does not use", { name: "other" }],
    ["Twinrun has created", { labels: { "twinrun.dev/guest": "web" } }],
    ["has an owner", { ownerReferences: [{ apiVersion: "example.org/v1", kind: "Owner", name: "web", uid: "1" }] }],
  ])(
    "of a claim that %s is admitted",
    async (_, metadata) => {
      await Promise.all([templated, dataVolume].map(create));
      await waitForDenial(dataVolume);
      expect(await isDenied(await create(edit(claim, { metadata })))).toBe(false);
    },
    TIMEOUT_MS,
  );

  test.each([
    ["a template", [templated]],
    ["a VirtualMachine", [adopting, virtualMachine]],
  ])(
    "of a claim is denied exactly if it is in the list of the disks of a VM from %s",
    async (_, [protection = templated, machine]) => {
      const disks = [
        { name: "data", claimName: "attached" },
        { name: "tools", claimName: "cd", cdrom: true },
        { name: "old", claimName: "detached", state: "Absent" },
        { name: "leaving", claimName: "leaving", state: "Absent" },
      ];
      const protectedVm = edit(protection, { spec: { hardware: { disks } } });
      const names = ["system", "attached", "cd", "detached", "leaving", "omitted", "other"];
      const claims = await Promise.all(names.map((name) => create(edit(claim, { metadata: { name } }))));
      await Promise.all([protectedVm, ...(machine === undefined ? [] : [machine])].map(create));
      const applied = ["leaving", "omitted"].map((name) => ({ name, claimName: name }));
      const hardware = { phase: "RestartRequired", cpus: 1, disks: [{ name: "system" }, ...applied] };
      const patch = { body: { status: { hardware } }, type: "application/merge-patch+json" };
      expect((await plane.admin.send("PATCH", `${pathOfObject(refOf(protectedVm))}/status`, patch)).status).toBe(200);

      const resize = { applied: { disks: applied } };
      const annotations = { [NOTES_ANNOTATION]: JSON.stringify({ first: "node-a", resize }) };
      const listed = listVmDisks({
        protectedVm,
        pair: { metadata: { name: "web", annotations } },
        findVirtualMachine: () => machine,
      }).map((disk) => disk.claim);
      expect(listed.toSorted()).toEqual(["attached", "cd", "leaving", "logs", "omitted", "system"]);
      await Promise.all(claims.filter(({ metadata }) => listed.includes(metadata.name)).map(waitForDenial));
      expect(await Promise.all(claims.map(isDenied))).toEqual(names.map((name) => listed.includes(name)));
    },
    TIMEOUT_MS,
  );

  test.each([
    ["converted", annotate(templated, "keep-vm")],
    ["recovered", recovered("Takeover")],
  ])(
    "of the namespace of a %s VM needs the label, and then includes its objects",
    async (_, protection) => {
      await Promise.all([protection, virtualMachine, claim].map(create));
      await waitForDenial(ownNamespace());
      await cluster.patch(refOf(ownNamespace()), consent);
      await cluster.remove(refOf(ownNamespace()));
      await Promise.all([virtualMachine, claim].map(waitUntilGone));
      await waitUntil(
        "the ProtectedVM is terminating",
        async () => (await readLife(protection))["deletionTimestamp"] !== undefined,
      );
    },
    TIMEOUT_MS,
  );

  test(
    "of the vault's namespace needs the label, even without a VM",
    async () => {
      expect(await isDenied(ownNamespace())).toBe(false);
      namespace = "twinrun";
      await waitForDenial(await cluster.create(ownNamespace()));
      await cluster.patch(refOf(ownNamespace()), consent);
      expect(await isDenied(ownNamespace())).toBe(false);
    },
    TIMEOUT_MS,
  );

  test(
    "by unprotect needs only its confirmation",
    async () => {
      await waitForDenial(await create(templated));
      const plugin = join(import.meta.dirname, "../../src/main/kubectl-twinrun.ts");
      const flags = ["--yes", "--no-wait", "--namespace", namespace, "--kubeconfig", plane.kubeconfigPath];
      execFileSync(process.execPath, [plugin, "unprotect", "web", ...flags], { stdio: "pipe" });
      expect(await readLife(templated)).toMatchObject({ deletionTimestamp: expect.any(String) });
    },
    TIMEOUT_MS,
  );

  test(
    "of the CA's ConfigMap, as by an uninstallation, includes the invitations",
    async () => {
      const map = await create({ apiVersion: "v1", kind: "ConfigMap", metadata: { name: "twinrun-ca" } });
      const invitation = {
        identity: { service: "witness", name: "office" },
        createdAtMs: 0,
        secret: "",
        caPem: "",
      } as const;
      const secret = await cluster.create(encodeInvitationSecret(map, invitation));
      await cluster.remove(refOf(map));
      await expect(waitUntilGone(secret)).resolves.toBe(true);
    },
    TIMEOUT_MS,
  );

  test(
    "policies pass the API server's type check",
    async () => {
      for (const { metadata } of policies) {
        const path = `/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/${metadata.name}`;
        const readCheck = async (): Promise<unknown> =>
          readPath((await plane.admin.send("GET", path)).body, "status", "typeChecking");
        await waitUntil("the policy is checked", async () => (await readCheck()) !== undefined);
        expect(await readCheck()).toEqual({});
      }
    },
    TIMEOUT_MS,
  );
});
