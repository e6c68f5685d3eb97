/** The operator's half of a recovery, with a vault over real TLS and an API server that only stores objects. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, jest, test } from "@jest/globals";
import { failureWith, textWith } from "../../../test/fixtures/messages.ts";
import { ScriptedVault } from "../../../test/fixtures/recovery/scripted-vault.ts";
import { buildProtectedVm } from "../../../test/fixtures/cluster/resources.ts";
import { parseProtectedVm, type ProtectedVm } from "../../api/protected-vm.ts";
import { FAILBACK_SECRET } from "../../api/failback.ts";
import type { RecoveryStep } from "../../cluster/core/guest/recovery-types.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { KubeFailure } from "../../platform/kube/kube-failure.ts";
import type { KubeObject, ObjectRef } from "../../platform/kube/kube-object.ts";
import { type Json, mergeJson, readObject } from "../../lib/json-merge.ts";
import { issueCertificate } from "../../platform/net/pki.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { Recoveries } from "./recoveries.ts";

const machine = { processors: 1, memoryMiB: 1, firmware: "BIOS", chipset: "pc", disks: [], nics: [] } as const;
const stored = { guest: { uid: "1", name: "shop/web", machine }, site: "far", disks: [], generation: 0, points: [] };

let directory: string;
let vault: ScriptedVault;
let credentials: TlsCredentials;
const objects = new Map<string, KubeObject & Json>();
const keyOf = ({ kind, namespace = "", name }: ObjectRef): string => `${kind.kind} ${namespace}/${name}`;

const put = (kind: string, namespace: string, name: string, more: Json = {}): void => {
  const object = { apiVersion: "v1", kind, metadata: { namespace, name }, ...more };
  objects.set(`${kind} ${namespace}/${name}`, object);
};

const cluster = {
  read: (ref: ObjectRef) => Promise.resolve(objects.get(keyOf(ref))),
  list: ({ kind }: { readonly kind: string }) =>
    Promise.resolve({ items: [...objects.values()].filter((object) => object.kind === kind) }),
  create: ({ kind, metadata, ...more }: KubeObject & Json) => {
    put(kind, metadata.namespace ?? "", metadata.name, more);
    return Promise.resolve({});
  },
  patch: (ref: ObjectRef, patch: Json) => {
    objects.set(keyOf(ref), mergeJson(objects.get(keyOf(ref)) ?? {}, patch) as KubeObject & Json);
    return Promise.resolve({});
  },
  remove: (ref: ObjectRef) => Promise.resolve(void objects.delete(keyOf(ref))),
  readText: () =>
    Promise.resolve('{"filledBytes":1}\nNode says {"filledBytes":7}\n{"filledBytes":5}\n{"trouble":"slow"}\n'),
} as unknown as Cluster;

beforeAll(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-recoveries-"));
  vault = await ScriptedVault.start(join(directory, "pki"), { guests: [stored], disks: [] });
  const identity = { service: "operator", name: "twinrun" } as const;
  credentials = await TlsCredentials.open(await issueCertificate(join(directory, "pki"), { identity }));
});

afterAll(async () => {
  credentials.close();
  await vault.stop();
  rmSync(directory, { recursive: true });
});

const build = (annotations: Readonly<Record<string, string>> = {}): ProtectedVm => {
  const recoverFrom = { guest: "shop/web", use: "Takeover", reason: "fire" };
  const object = buildProtectedVm({ virtualMachineRef: undefined, recoverFrom });
  const metadata = { name: "web", namespace: "shop", uid: "0a1b2c3d", annotations };
  return parseProtectedVm({ ...object, metadata }, "the test's ProtectedVM");
};

const open = (port = vault.port, nowMs = 5): Recoveries =>
  new Recoveries({
    cluster,
    namespace: "twinrun",
    vault: {
      service: "twinrun-vault",
      port,
      endpoint: undefined,
      tlsSecret: "tls",
      image: "twinrun",
      pullSecrets: [],
    },
    openCredentials: () => Promise.resolve(credentials),
    nowMs: () => nowMs,
  });

async function responseTo(step: RecoveryStep, protectedVm = build(), recoveries = open()): Promise<unknown> {
  await recoveries.perform(step, protectedVm);
  return recoveries.observe(protectedVm)?.response;
}

test("the vault is queried at its Service's address, and the Namespace lists the allowed sources", async () => {
  put("Service", "twinrun", "twinrun-vault", { spec: { clusterIP: "127.0.0.1" } });
  const annotations = { "twinrun.dev/may-recover": "bank, far:shop,", "twinrun.dev/recovery-secrets": "probe" };
  objects.set("Namespace /shop", { apiVersion: "v1", kind: "Namespace", metadata: { name: "shop", annotations } });
  expect(await responseTo({ tag: "askVault", guest: "shop/web" })).toEqual({
    tag: "listed",
    atMs: 5,
    guests: [stored],
    sources: ["bank", "far:shop"],
    probeSecrets: ["probe"],
    started: undefined,
  });
  // Pods find it without a DNS.
  expect(open().observe(build())?.site?.host).toBe("$(TWINRUN_VAULT_SERVICE_HOST)");
});

test("without consent nothing reaches the vault, not even for a namespace of the same name", async () => {
  const unannotated = { ...build(), metadata: { ...build().metadata, namespace: "mail" } };
  const query = { tag: "askVault", guest: "mail/web" } as const;
  const stop = {
    tag: "supersedeSource",
    guest: "shop/web",
    site: "near",
    uid: "1",
    reason: "",
    isPlanned: true,
  } as const;
  const count = vault.requests.length;
  expect(await responseTo(query, unannotated)).toMatchObject({ guests: [], sources: [] });
  expect(await responseTo(stop)).toMatchObject({ guests: [], started: undefined });
  expect(vault.requests).toHaveLength(count);
});

test("settings are added to the ProtectedVM, and only a refusal is not retried", async () => {
  const [recoveries, protectedVm] = [open(), build()];
  const step = { tag: "restoreSettings", settings: { runStrategy: "Always" } } as const;
  const patch = jest.spyOn(cluster, "patch");
  patch.mockRejectedValueOnce(new KubeFailure({ code: "Conflict", says: "" }, "it has changed"));
  await expect(recoveries.perform(step, protectedVm)).rejects.toThrow(failureWith("Conflict"));
  expect(recoveries.observe(protectedVm)?.settings).toBeUndefined();
  patch.mockRejectedValueOnce(new KubeFailure({ code: "Forbidden", says: "" }, "a policy denies it"));
  await recoveries.perform(step, protectedVm);
  expect(recoveries.observe(protectedVm)?.settings).toEqual({ refusal: "a policy denies it" });
  patch.mockRestore();
  await recoveries.perform(step, protectedVm);
  expect(objects.get("ProtectedVM shop/web")).toMatchObject({ spec: step.settings });
});

test("the VM is requested as it was at its point", async () => {
  const scope = { uid: "1", point: 7 };
  expect(await responseTo({ tag: "askVault", guest: "shop/web", ...scope })).toMatchObject(scope);
  expect(vault.requests.at(-1)?.request).toEqual({ tag: "guestsWanted", name: "shop/web", ...scope });
});

test("a takeover is sent with the requester's name, and cached", async () => {
  const recoveries = open();
  const protectedVm = build({ "twinrun.dev/recovery-asked-by": "ann" });
  const step = {
    tag: "supersedeSource",
    guest: "shop/web",
    site: "far",
    uid: "1",
    reason: "fire",
    isPlanned: false,
  } as const;
  const started = { uid: "1", generation: 1 };
  expect(await responseTo(step, protectedVm, recoveries)).toMatchObject({ tag: "listed", started });
  expect(vault.requests.map(({ request }) => request)).toContainEqual({
    tag: "startWanted",
    guest: "1",
    by: "ann",
    reason: "fire",
    isPlanned: false,
  });
  expect(await responseTo({ tag: "askVault", guest: "shop/web" }, protectedVm, recoveries)).toMatchObject({ started });
});

test("a point is pinned, and an unreachable vault is not retried immediately", async () => {
  const step = { tag: "pinPoint", uid: "1", point: 7 } as const;
  for (const recoveries of [open(), open(1)]) {
    await recoveries.perform(step, build());
    expect(recoveries.observe(build())?.pinned).toEqual({ point: 7, atMs: 5 });
  }
  expect(vault.requests.at(-1)?.request).toEqual({ tag: "pinWanted", guest: "1", point: 7 });
});

test("a test result is sent to the vault, and a failed delivery is recorded", async () => {
  const at = "2026-01-31T08:30:00Z";
  const seen = { point: 7, pointAt: at, at, result: "Passed", message: "it answered", durationSeconds: 9 } as const;
  for (const [recoveries, isStored] of [[open(), true] as const, [open(1), false] as const]) {
    await recoveries.perform({ tag: "tellTest", uid: "1", test: seen }, build());
    expect(recoveries.observe(build())?.reportedTest).toEqual({ at, atMs: 5, isStored });
  }
  expect(vault.requests.at(-1)?.request).toEqual({ tag: "tested", guest: "1", by: "ProtectedVM shop/web", ...seen });
});

test("a blocker is reported with its consequence", async () => {
  const step = {
    tag: "supersedeSource",
    guest: "shop/web",
    site: "far",
    uid: "1",
    reason: "fire",
    isPlanned: false,
  } as const;
  expect(await responseTo(step, build(), open(1))).toMatchObject({
    tag: "failed",
    message: textWith(),
  });
  objects.delete("Service twinrun/twinrun-vault");
  const response = await responseTo({ tag: "askVault", guest: "shop/web" });
  expect(response).toMatchObject({ message: textWith("vault.enabled") });
});

test("a volume is given to another claim once, however often that is asked for", async () => {
  const [from, to] = [
    { namespace: "twinrun", name: "recovery-web" },
    { namespace: "shop", name: "web-root" },
  ];
  put("PersistentVolume", "", "pv", { spec: { claimRef: { ...from, uid: "7", resourceVersion: "8" } } });
  const read = (): Json => readObject(objects.get("PersistentVolume /pv"), "spec", "claimRef");
  const step = { tag: "moveVolume", volume: "pv", from, to } as const;
  await open().perform(step, build());
  expect(read()).toEqual(to);
  // The controller has bound it by now; without its uid the claim would count as lost.
  put("PersistentVolume", "", "pv", { spec: { claimRef: { ...to, uid: "9" } } });
  await open().perform(step, build());
  expect(read()).toEqual({ ...to, uid: "9" });
});

test("the network of a test counts as closed only if no other policy opens it", async () => {
  const recoveries = open();
  const [name, protectedVm] = [{ namespace: "shop", name: "recovery-test-web" }, build()];
  const isolate = async (): Promise<unknown> => {
    await recoveries.perform({ tag: "isolate", name, label: "web-0a1b2c3d" }, protectedVm);
    return recoveries.observe(protectedVm)?.isolation;
  };
  expect(await isolate()).toEqual({ tag: "closed" });
  put("NetworkPolicy", "shop", "allow-dns", { spec: { podSelector: {}, egress: [{ ports: [{ port: 53 }] }] } });
  expect(await isolate()).toEqual({ tag: "open", policy: "allow-dns" });
  await recoveries.perform({ tag: "removeIsolation", name }, protectedVm);
  expect([...objects.keys()].filter((key) => key.startsWith("NetworkPolicy"))).toEqual([
    "NetworkPolicy shop/allow-dns",
  ]);
});

test("progress is read from the last complete line of the pod's log", async () => {
  const recoveries = open();
  await recoveries.perform({ tag: "readFilledBytes", pod: "recovery-web" }, build());
  expect(recoveries.observe(build())?.restoredBytes).toEqual(new Map([["recovery-web", 5]]));
});

test("no failback starts with an expired certificate", async () => {
  put("Service", "twinrun", "twinrun-vault", { spec: { clusterIP: "127.0.0.1" } });
  const pki = join(directory, "pki");
  const files = await issueCertificate(pki, { identity: { service: "site", name: "returns" }, days: 1 });
  const encode = (path: string): string => readFileSync(path).toString("base64");
  const data = { "tls.crt": encode(files.certPath), "tls.key": encode(files.keyPath), "ca.crt": encode(files.caPath) };
  put("Secret", "twinrun", FAILBACK_SECRET, { data });
  const [recoveries, { length }] = [open(vault.port, Date.now() + 2 * 86_400_000), vault.requests];
  await recoveries.perform({ tag: "followReturn", id: "return-1", uid: "1", generation: 1, disks: [] }, build());
  expect(recoveries.observe(build())?.failbackResult).toMatchObject({
    tag: "failed",
    message: textWith("twinrun-return-tls"),
  });
  expect(vault.requests).toHaveLength(length);
});
