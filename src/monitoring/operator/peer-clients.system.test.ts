/** The certificate that the operator maintains for a namespace, with a real prober that is given it. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import type { ReadyProber } from "../core/probing/round-plan.ts";
import { keyOf, type KubeObject, type ObjectRef } from "../../platform/kube/kube-object.ts";
import { present } from "../../lib/assert.ts";
import { CertificateDirectory } from "../../platform/net/certificate-directory.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { openProberServer } from "../prober/prober-server.ts";
import { Prober } from "../prober/prober.ts";
import { silentLog as log } from "../../platform/telemetry/log.ts";
import { type CaCluster, CaController, type LeafSecret } from "../../cluster/certificates/ca-controller.ts";
import { readSecretText, type SecretObject } from "../../cluster/certificates/ca-secret.ts";
import { PeerClients } from "./peer-clients.ts";

const DAY_MS = 86_400_000;
const directory = mkdtempSync(join(tmpdir(), "twinrun-peers-"));
const stored = new Map<string, SecretObject>();
const store = ({ kind, ...object }: KubeObject): Promise<KubeObject> => {
  const persisted = { ...object, kind, metadata: { ...object.metadata, uid: "uid-1", resourceVersion: "1" } };
  stored.set(`${kind} ${keyOf(object.metadata)}`, persisted);
  return Promise.resolve(persisted);
};
const read = (ref: ObjectRef) => Promise.resolve(stored.get(`${ref.kind.kind} ${keyOf(ref)}`));
let aheadMs = 0;
const controller = new CaController({ read, create: store, replace: store, apply: store } as CaCluster, {
  namespace: "twinrun",
  secret: "twinrun-ca",
  configMap: "twinrun-ca",
  timing: { caMs: 3_650 * DAY_MS, leafMs: 90 * DAY_MS, announceMs: DAY_MS },
  nowMs: () => Date.now() + aheadMs,
  log,
});
const ownedBy = (uid: string): LeafSecret => ({
  secret: "twinrun-prober-tls",
  namespace: "shop",
  identity: { service: "prober", name: "shop" },
  owners: [{ apiVersion: "twinrun.dev/v1alpha1", kind: "ProtectedVM", name: "web", uid }],
});
const findSecret = (key = "shop/twinrun-prober-tls"): SecretObject => present(stored.get(`Secret ${key}`), key);

function openCredentials(secret: SecretObject): Promise<TlsCredentials> {
  const files = new CertificateDirectory(mkdtempSync(join(directory, "tls-")));
  const [certPem = "", keyPem = "", caPem = ""] = ["tls.crt", "tls.key", "ca.crt"].map((key) =>
    readSecretText(secret, key),
  );
  files.replace({ certPem, keyPem, caPem });
  return TlsCredentials.open(files.files);
}

beforeAll(async () => {
  await controller.reconcile([{ secret: "operator", identity: { service: "operator", name: "twinrun" } }]);
  await controller.reconcileLeaf(ownedBy("first"));
});

afterAll(() => {
  rmSync(directory, { recursive: true });
});

test("a prober gets the assignments of its own namespace, and no others", async () => {
  const [prober, credentials] = [new Prober(), await openCredentials(findSecret())];
  const own = await openCredentials(findSecret("twinrun/operator"));
  const server = await openProberServer({ listen: { host: "127.0.0.1", port: 0 }, credentials, prober, log });
  const peers = new PeerClients({
    openCredentials: () => Promise.resolve(own),
    agentPort: server.port,
    proberPort: server.port,
    timeoutMs: 50_000,
  });
  const query = (namespace: string): Promise<unknown> =>
    peers.queryProber({ namespace, host: "127.0.0.1" } as ReadyProber, { targets: [], paths: [] });
  try {
    expect(await query("shop")).toMatchObject({ targets: [], paths: [] });
    await expect(query("bank")).rejects.toThrow(failureWith("WrongCertificate", "twinrun://prober/bank"));
    await expect(peers.queryAgent({ node: "shop", host: "127.0.0.1" }, [])).rejects.toThrow(
      failureWith("WrongCertificate", "twinrun://node/shop"),
    );
  } finally {
    [peers, prober, credentials, own].forEach((each) => {
      each.close();
    });
    await server.close();
  }
});

test("the certificate stays for other owners, and is renewed in time", async () => {
  const { data } = findSecret();
  expect(await controller.reconcileLeaf(ownedBy("second"))).toBe("uid-1");
  expect(findSecret()).toMatchObject({ data, metadata: { ownerReferences: [{ uid: "second" }] } });
  aheadMs = 61 * DAY_MS;
  await controller.reconcileLeaf(ownedBy("second"));
  expect(findSecret().data?.["tls.crt"]).not.toBe(data?.["tls.crt"]);
});
