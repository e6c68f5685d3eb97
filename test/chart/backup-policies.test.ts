/** The admission policies for backup tools, snapshot requests and vault commands, on a real API server. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parse } from "yaml";
import { encodeSnapshotRequest, SNAPSHOT_REQUEST_ANNOTATION } from "../../src/api/snapshot-request.ts";
import { type Json, readText } from "../../src/lib/json-merge.ts";
import { buildProtectedVm } from "../fixtures/cluster/resources.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { renderChart } from "./chart.ts";
import { buildMinimalCrd } from "./kubevirt-kinds.ts";

const GROUPS = {
  VolumeSnapshot: "snapshot.storage.k8s.io",
  DataVolume: "cdi.kubevirt.io",
  VirtualMachineExport: "export.kubevirt.io",
  VirtualMachineImage: "harvesterhci.io",
  VirtualMachineBackup: "harvesterhci.io",
  VirtualMachineRestore: "harvesterhci.io",
  ScheduleVMBackup: "harvesterhci.io",
};
type Kind = keyof typeof GROUPS | "PersistentVolumeClaim";

const POLICIES = ["twinrun-guest-snapshots", "twinrun-stale-claims", "twinrun-snapshot-requests"];
const protectedVms = "/apis/twinrun.dev/v1alpha1/namespaces/default/protectedvms";
const mergePatch = "application/merge-patch+json";
const vm = (name: string): Json => ({ apiGroup: "kubevirt.io", kind: "VirtualMachine", name });
const claim = (name: string): Json => ({ kind: "PersistentVolumeClaim", name });
const size = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };

const claimCopies: readonly (readonly [Kind, (name: string) => Json])[] = [
  ["VolumeSnapshot", (name) => ({ source: { persistentVolumeClaimName: name } })],
  ["PersistentVolumeClaim", (name) => ({ ...size, dataSource: claim(name) })],
  ["PersistentVolumeClaim", (name) => ({ ...size, dataSourceRef: claim(name) })],
  ["DataVolume", (name) => ({ source: { pvc: { namespace: "default", name } } })],
  ["VirtualMachineExport", (name) => ({ source: claim(name) })],
  ["VirtualMachineImage", (pvcName) => ({ sourceType: "export-from-volume", pvcName, pvcNamespace: "default" })],
];

let plane: ControlPlane;

/** Returns the refusal, if any. */
async function send(method: string, path: string, body: unknown, user?: string): Promise<string | undefined> {
  const type = method === "PATCH" ? { type: path.includes("force") ? "application/apply-patch+yaml" : mergePatch } : {};
  const headers = user === undefined ? {} : { "Impersonate-User": user, "Impersonate-Group": "system:masters" };
  const response = await plane.admin.send(method, path, { body, headers, ...type });
  return response.status < 300 ? undefined : (readText(response.body, "message") ?? `status ${response.status}`);
}

function tryCreate(kind: Kind, spec: Json, labels: Json = {}): Promise<string | undefined> {
  const apiVersion = kind === "PersistentVolumeClaim" ? "v1" : `${GROUPS[kind]}/v1`;
  const path = `/${apiVersion === "v1" ? "api" : "apis"}/${apiVersion}/namespaces/default/${kind.toLowerCase()}s`;
  return send("POST", `${path}?dryRun=All`, { apiVersion, kind, metadata: { name: "copy", labels }, spec });
}

const tryRequest = (user: string, text: string): Promise<string | undefined> =>
  send(
    "PATCH",
    `${protectedVms}/shelf?dryRun=All`,
    { metadata: { annotations: { [SNAPSHOT_REQUEST_ANNOTATION]: text } } },
    user,
  );

const requestOf = (who: string | undefined, action: "Take" | "Delete" | "Restore" = "Restore"): string =>
  encodeSnapshotRequest({ who, id: "2026-01-31T08:30:00.000Z", action, target: "good", basis: "uid/" });

/** The API server serves a new kind, and applies a new policy, a moment later. */
async function waitForRefusal(attempt: () => Promise<string | undefined>, expected: string | undefined): Promise<void> {
  const isExpected = (found?: string): boolean =>
    expected === undefined ? found === undefined : found?.includes(expected) === true;
  let refusal = await attempt();
  for (let tries = 0; tries < 600 && !isExpected(refusal); tries += 1) {
    await sleep(100);
    refusal = await attempt();
  }
  expect(refusal).toEqual(expected === undefined ? undefined : expect.stringContaining(expected));
}

async function applyPolicies(values: Json): Promise<void> {
  for (const object of renderChart(values).filter(({ metadata }) => POLICIES.includes(metadata.name))) {
    const path = `/apis/${object.apiVersion}/${object.kind.toLowerCase().replace(/y$/, "ie")}s/${object.metadata.name}`;
    expect(await send("PATCH", `${path}?fieldManager=test&force=true`, object)).toBeUndefined();
  }
}

describeWith(["etcd", "kube-apiserver", "helm"], import.meta.filename)("the policies for backups and snapshots", () => {
  beforeAll(async () => {
    plane = await startControlPlane();
    const others = Object.entries(GROUPS).map(([kind, group]) => {
      const crd = buildMinimalCrd({ kind, plural: `${kind.toLowerCase()}s`, group, version: "v1" });
      return { ...crd, metadata: { ...crd.metadata, annotations: { "api-approved.kubernetes.io": "unapproved" } } };
    });
    const own: unknown = parse(readFileSync(join(import.meta.dirname, "../../crds/protectedvms.yaml"), "utf8"));
    for (const crd of [...others, own]) {
      expect(await send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", crd)).toBeUndefined();
    }
    const ref = { virtualMachineTemplate: undefined, virtualMachineRef: { name: "books" } };
    for (const [name, spec] of [
      ["shelf", ref],
      ["without-status", {}],
    ] as const) {
      const object = { ...buildProtectedVm(spec), metadata: { name } };
      await waitForRefusal(() => send("POST", protectedVms, object), undefined);
    }
    expect(await send("PATCH", `${protectedVms}/shelf/status`, { status: { staleClaims: ["stale"] } })).toBeUndefined();
    await applyPolicies({ admissionPolicies: { lookupFailurePolicy: "Fail" } });
    await waitForRefusal(() => tryCreate("VirtualMachineExport", { source: vm("books") }), "staleClaims");
    await waitForRefusal(() => tryCreate("VirtualMachineBackup", { source: vm("books") }), "only one replica");
    await waitForRefusal(() => tryRequest("ann", requestOf("bob")), "your user name");
  }, 240_000);

  afterAll(async () => {
    await (plane as ControlPlane | undefined)?.stop();
  }, 240_000);

  test.each(claimCopies)("a %s of a stale claim is denied, unless it is labelled (%#)", async (kind, specOf) => {
    expect(await tryCreate(kind, specOf("stale"))).toContain("stale may lack the latest data of ProtectedVM shelf");
    expect(await tryCreate(kind, specOf("current"))).toBeUndefined();
    expect(await tryCreate(kind, specOf("stale"), { "twinrun.dev/allow-stale": "true" })).toBeUndefined();
  });

  test("other sources are unaffected, also under the name of a stale claim", async () => {
    const snapshot = { apiGroup: GROUPS.VolumeSnapshot, kind: "VolumeSnapshot", name: "stale" };
    for (const [kind, spec] of [
      ["PersistentVolumeClaim", size],
      ["PersistentVolumeClaim", { ...size, dataSource: snapshot }],
      ["VolumeSnapshot", { source: { volumeSnapshotContentName: "stale" } }],
      ["DataVolume", { source: { pvc: { namespace: "other", name: "stale" } } }],
      ["DataVolume", { sourceRef: { kind: "DataSource", name: "stale" } }],
      ["VirtualMachineExport", { source: vm("others") }],
      ["VirtualMachineImage", { sourceType: "upload" }],
    ] as const) {
      expect([kind, await tryCreate(kind, spec)]).toEqual([kind, undefined]);
    }
  });

  test.each<[Kind, (name: string) => Json]>([
    ["VirtualMachineBackup", (name) => ({ source: vm(name), type: "snapshot" })],
    ["ScheduleVMBackup", (name) => ({ cron: "0 2 * * *", vmbackup: { source: vm(name) } })],
    ["VirtualMachineRestore", (name) => ({ target: vm(name), virtualMachineBackupName: "nightly" })],
  ])("Harvester's %s of a protected VM is denied", async (kind, specOf) => {
    expect(await tryCreate(kind, specOf("books"))).toContain("VirtualMachine books is protected by Twinrun");
    expect(await tryCreate(kind, specOf("others"))).toBeUndefined();
  });

  test("every request must name its real requester", async () => {
    for (const user of ["ann", 'SHOP\\"ann"']) {
      expect(await tryRequest(user, requestOf(user))).toBeUndefined();
    }
    const anonymous = (["Take", "Delete", "Restore"] as const).map((action) => requestOf(undefined, action));
    for (const text of [requestOf("anna"), ...anonymous]) {
      expect(await tryRequest("ann", text)).toContain('must begin with your user name, {"who":"ann",');
    }
  });

  test("the vault's roles allow its commands, but no shell, no other pod, and for a viewer no change", async () => {
    expect(await send("POST", "/api/v1/namespaces", { metadata: { name: "twinrun" } })).toBeUndefined();
    const rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/twinrun";
    const objects = renderChart({ vault: { enabled: true } });
    for (const object of objects.filter(({ metadata }) =>
      /^twinrun-vault-(viewer|admin|commands)$/.test(metadata.name),
    )) {
      const { apiVersion, kind, metadata } = object;
      const path = kind === "Role" ? `${rbac}/roles` : `/apis/${apiVersion}/${kind.toLowerCase().replace(/y$/, "ie")}s`;
      expect(await send("POST", path, object)).toBeUndefined();
      const subjects = [{ kind: "User", name: metadata.name.replace("twinrun-vault-", "") }];
      const binding = { metadata, roleRef: { kind, name: metadata.name }, subjects };
      expect(kind === "Role" ? await send("POST", `${rbac}/rolebindings`, binding) : undefined).toBeUndefined();
    }
    const exec = async (
      user: string | undefined,
      command: readonly string[],
      pod = "twinrun-vault-0",
    ): Promise<string | undefined> => {
      const query = command.map((word) => `command=${encodeURIComponent(word)}`).join("&");
      const headers = user === undefined ? {} : { "Impersonate-User": user };
      const { body } = await plane.admin.send(
        "GET",
        `/api/v1/namespaces/twinrun/pods/${pod}/exec?stdout=true&${query}`,
        { headers },
      );
      return readText(body, "message");
    };
    const relay = (access: string, by: string): readonly string[] => [
      "node",
      "src/main/vault-relay.ts",
      "/run/twinrun",
      access,
      by,
      "{}",
    ];
    // The API server looks for the pod only after it has admitted the request.
    const admitted = 'pods "twinrun-vault-0" not found';
    await waitForRefusal(() => exec("admin", ["sh"]), "allow only `kubectl twinrun vault`");
    expect(await exec("viewer", relay("read", "doctor"))).toBe(admitted);
    expect(await exec("admin", relay("write", "admin"))).toBe(admitted);
    expect(await exec(undefined, ["sh"])).toBe(admitted);
    expect(await exec("viewer", ["sh"])).toContain("allow only");
    expect(await exec("viewer", relay("write", "viewer"))).toContain("twinrun-vault-admin");
    expect(await exec("admin", relay("write", "ann"))).toContain("your own name");
    expect(await exec("admin", relay("write", "admin"), "twinrun-operator")).toContain("cannot get resource");
    expect(await exec("ann", relay("read", "ann"))).toContain("cannot get resource");
  }, 240_000);
});
