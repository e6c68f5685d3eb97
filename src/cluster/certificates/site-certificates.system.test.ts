/** Credentials of another site, from the empty Secret that a user creates to a certificate that a vault accepts. */
import { expect, test } from "@jest/globals";
import { SITE_LABEL, siteSecretName } from "../../api/site-credentials.ts";
import type { KubeObject, ObjectRef } from "../../platform/kube/kube-object.ts";
import { readCertificate } from "../../platform/net/certificate.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { type CaCluster, CaController } from "./ca-controller.ts";
import { readSecretText, type SecretObject } from "./ca-secret.ts";
import { listSiteLeaves } from "./site-certificates.ts";

const dayMs = 86_400_000;
const objects = new Map<string, KubeObject>();
const store = (object: KubeObject): Promise<KubeObject> => {
  const before = objects.get(object.metadata.name);
  const labels = { ...before?.metadata.labels, ...object.metadata.labels };
  objects.set(object.metadata.name, { ...before, ...object, metadata: { ...object.metadata, labels } });
  return Promise.resolve(object);
};
const cluster = {
  read: ({ name }: ObjectRef) => Promise.resolve(objects.get(name)),
  create: store,
  replace: store,
  apply: store,
  list: () =>
    Promise.resolve({ items: [...objects.values()].filter(({ metadata }) => SITE_LABEL in (metadata.labels ?? {})) }),
} as unknown as CaCluster & Parameters<typeof listSiteLeaves>[0];

const addSecret = (name: string, site: string): Promise<KubeObject> =>
  store({ apiVersion: "v1", kind: "Secret", metadata: { name, labels: { [SITE_LABEL]: site } } });

test("the operator populates the Secret with a one-year site certificate and ignores invalid site names", async () => {
  await addSecret(siteSecretName("hamburg"), "hamburg");
  await addSecret("odd", "Not_A_Name");
  const controller = new CaController(cluster, {
    namespace: "twinrun",
    secret: "twinrun-ca",
    timing: { caMs: 3_650 * dayMs, leafMs: 90 * dayMs, announceMs: dayMs },
    nowMs: Date.now,
    log: silentLog,
  });
  await controller.reconcile(await listSiteLeaves(cluster, "twinrun"));
  const secret = objects.get("twinrun-site-hamburg") as SecretObject;
  const certificate = readCertificate(readSecretText(secret, "tls.crt"));
  const ca = await controller.read();
  expect(secret.metadata.labels).toMatchObject({ [SITE_LABEL]: "hamburg" });
  expect(readSecretText(secret, "ca.crt")).toBe(`${ca?.current.info.pem.trim() ?? ""}\n`);
  expect(Math.round(((certificate?.notAfterMs ?? 0) - Date.now()) / dayMs)).toBe(365);
  expect(secret.metadata.annotations).toMatchObject({ "twinrun.dev/issued-for": "twinrun://site/hamburg" });
  expect(objects.get("odd")).not.toHaveProperty("data");
});
