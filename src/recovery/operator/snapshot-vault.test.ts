import { expect, test } from "@jest/globals";
import { readSecretText } from "../../cluster/certificates/ca-secret.ts";
import { present } from "../../lib/assert.ts";
import { type Json, mergeJson } from "../../lib/json-merge.ts";
import type { KubeObject, ObjectRef } from "../../platform/kube/kube-object.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { SnapshotVault, type SnapshotVaultOptions } from "./snapshot-vault.ts";

const KEY = "Secret twinrun-vault-key";
const CLAIM = "PersistentVolumeClaim points-twinrun-vault-0";

/** An API server with the objects of a new installation. Each `reconcile` is that of a new operator, and returns its key problem. */
function install(clusterIP = "10.96.0.9") {
  const objects = new Map<string, Json>([
    [CLAIM, { metadata: {} }],
    ["Service twinrun-vault", { spec: { clusterIP } }],
    ["Secret twinrun-snapshots-tls", {}],
    ["ClusterRole twinrun-operator-snapshots", { metadata: { uid: "role-1" } }],
  ]);
  const nameOf = ({ kind, name }: ObjectRef): string => `${kind.kind} ${name}`;
  const put = (object: KubeObject & Json): unknown => objects.set(`${object.kind} ${object.metadata.name}`, object);
  const cluster = {
    read: (ref: ObjectRef) => Promise.resolve(objects.get(nameOf(ref))),
    patch: (ref: ObjectRef, patch: Json) => objects.set(nameOf(ref), mergeJson(objects.get(nameOf(ref)) ?? {}, patch)),
    create: put,
    apply: put,
  } as unknown as SnapshotVaultOptions["cluster"];
  const restoreKey = { reconcile: () => Promise.resolve("ed25519-public") };
  const reconcile = async (keySecret = "twinrun-vault-key"): Promise<string | undefined> => {
    const vault = new SnapshotVault({ cluster, namespace: "twinrun", keySecret, restoreKey, log: silentLog });
    await vault.reconcile();
    return vault.keyProblem;
  };
  return { objects, reconcile };
}

test.each([
  ["10.96.0.9", "10.96.0.9:7443"],
  ["fd00::9", "[fd00::9]:7443"],
])(
  "the policy has the address of the vault's Service, and the vault gets the restore key: %s",
  async (ip, endpoint) => {
    const { objects, reconcile } = install(ip);
    await reconcile();
    expect(objects.get("DRPolicy twinrun-snapshots")).toMatchObject({
      metadata: { ownerReferences: [{ uid: "role-1" }] },
      spec: { target: { endpoint } },
    });
    expect(objects.get("ConfigMap twinrun-restore-key")).toMatchObject({
      metadata: { ownerReferences: [{ uid: "role-1" }] },
      data: { key: "ed25519-public" },
    });
  },
);

test("a key is generated once for a volume, and reported instead of replaced when it is missing", async () => {
  const { objects, reconcile } = install();
  expect(await reconcile()).toBeUndefined();
  const secret = present(objects.get(KEY), "the key");
  expect(readSecretText(secret as KubeObject, "key")).toHaveLength(64);
  await reconcile();
  expect(objects.get(KEY)).toBe(secret);

  objects.delete(KEY);
  expect(await reconcile()).toContain("kubectl create secret generic twinrun-vault-key");
  expect(objects.has(KEY)).toBe(false);

  objects.set(CLAIM, { metadata: {} });
  expect([await reconcile(), objects.has(KEY)]).toEqual([undefined, true]);
});

test("no key is generated in place of the administrator's own", async () => {
  const { objects, reconcile } = install();
  expect(await reconcile("own")).toContain("Secret twinrun/own, is missing");
  objects.set("Secret own", {});
  expect(await reconcile("own")).toBeUndefined();
  expect(await reconcile()).toContain("vault.encryptionSecret=own");
  expect(objects.has(KEY)).toBe(false);
});
