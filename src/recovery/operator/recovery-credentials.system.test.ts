import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Names, textWith } from "../../../test/fixtures/messages.ts";
import { buildDrPolicy } from "../../../test/fixtures/cluster/resources.ts";
import { type DrPolicy, parseDrPolicy } from "../../api/dr-policy.ts";
import type { PeerIdentity } from "../../platform/net/peer-identity.ts";
import { ensureCaDirectory, issueCertificate } from "../../platform/net/pki.ts";
import { encodeData, type SecretObject } from "../../cluster/certificates/ca-secret.ts";
import { validateSiteCredentials } from "./site-secret.ts";
import { RecoveryCredentials, type RecoveryCredentialsOptions } from "./recovery-credentials.ts";

type Texts = Readonly<Record<string, string>>;

const directory = mkdtempSync(join(tmpdir(), "twinrun-credentials-"));
let site: Texts;
let node: Texts;
let foreignCa: string;

async function issue(place: string, identity: PeerIdentity): Promise<Texts> {
  const { certPath, keyPath, caPath } = await issueCertificate(place, { identity });
  const [cert, key, ca] = [certPath, keyPath, caPath].map((path) => readFileSync(path, "utf8")) as [
    string,
    string,
    string,
  ];
  return { "tls.crt": cert, "tls.key": key, "ca.crt": ca };
}

beforeAll(async () => {
  const [own, foreign] = ["own", "foreign"].map((name) => join(directory, name)) as [string, string];
  await Promise.all([own, foreign].map((place) => ensureCaDirectory(place)));
  site = await issue(own, { service: "site", name: "north" });
  node = await issue(own, { service: "node", name: "node-a" });
  foreignCa = readFileSync(join(foreign, "ca.crt"), "utf8");
});

afterAll(() => {
  rmSync(directory, { recursive: true });
});

const buildSecret = (name: string, texts: Texts): SecretObject => ({
  apiVersion: "v1",
  kind: "Secret",
  metadata: { name, namespace: "twinrun" },
  data: encodeData(texts),
});

const validate = (texts: Texts | undefined, afterDays = 0): string => {
  const nowMs = Date.now() + afterDays * 86_400_000;
  const found = validateSiteCredentials(texts && buildSecret("far-away", texts), "twinrun/far-away", nowMs);
  return found.tag === "usable" ? found.tag : `${found.reason}: ${found.message}`;
};

test("an unusable Secret is explained without revealing its content", () => {
  expect(validate(site)).toBe("usable");
  expect(validate(undefined)).toEqual(textWith("SecretNotFound", "twinrun/far-away", "tls.crt"));
  const wrong: readonly (readonly [Texts, Names])[] = [
    [{}, ["tls.crt", "tls.key", "ca.crt"]],
    [{ ...site, "ca.crt": "" }, "ca.crt"],
    [{ ...site, "tls.crt": "hunter2" }, ["tls.crt", "PEM"]],
    [{ ...site, "tls.key": node["tls.key"] ?? "" }, ["tls.key", "tls.crt"]],
    [node, "tls.crt"],
    [{ ...site, "ca.crt": foreignCa }, ["tls.crt", "ca.crt"]],
  ];
  for (const [texts, message] of wrong) {
    expect(validate(texts)).toEqual(textWith("SecretUnusable", "twinrun/far-away", message));
    expect(validate(texts)).not.toMatch(/BEGIN|hunter2/);
  }
  expect(validate(site, 4_000)).toEqual(textWith("CertificateExpired", "twinrun/far-away"));
});

/** An API server with Secrets; `applied` is what was written, by entry. */
function createFakeServer(secrets: Map<string, SecretObject>) {
  const applied: string[][] = [];
  const cluster = {
    read: ({ name }: { readonly name: string }) => Promise.resolve(secrets.get(name)),
    apply: (secret: SecretObject) => {
      secrets.set(secret.metadata.name, secret);
      applied.push(Object.keys(secret.data ?? {}).sort());
      return Promise.resolve(secret);
    },
  } as unknown as RecoveryCredentialsOptions["cluster"];
  return { cluster, applied };
}

const buildPolicy = (name: string): DrPolicy => {
  const target = { endpoint: "vault.example.org:7443", credentialsSecretRef: { name } };
  return parseDrPolicy({ ...buildDrPolicy({ target }), metadata: { name } }, name);
};
const entriesOf = (policy: string): readonly string[] =>
  ["ca.crt", "tls.crt", "tls.key"].map((each) => `${policy}_${each}`);

test("the agents' Secret has what is usable of every policy, and nothing of one that is gone", async () => {
  let nowMs = Date.now();
  const secrets = new Map([["east", buildSecret("east", site)]]);
  const { cluster, applied } = createFakeServer(secrets);
  const options = { cluster, namespace: "twinrun", isLeader: () => true, nowMs: () => nowMs };
  const credentials = new RecoveryCredentials(options);
  const both = ["east", "west"].map(buildPolicy);
  expect([...(await credentials.reconcile(both))].map(([name, { tag }]) => `${name} ${tag}`)).toEqual([
    "east usable",
    "west unusable",
  ]);
  expect(applied).toEqual([entriesOf("east")]);
  secrets.set("west", buildSecret("west", site));
  await credentials.reconcile(both); // Not read again this soon.
  nowMs += 5_000;
  await credentials.reconcile(both);
  nowMs += 30_000;
  await credentials.reconcile(both); // Nothing has changed.
  expect(applied).toEqual([entriesOf("east"), [...entriesOf("east"), ...entriesOf("west")]]);
  // A new operator finds one policy fewer.
  await new RecoveryCredentials(options).reconcile([]);
  expect(applied.at(-1)).toEqual([]);
});

test("at a site with a vault the agents also get the failback certificate, which belongs to no policy", async () => {
  const { cluster, applied } = createFakeServer(
    new Map([["twinrun-return-tls", buildSecret("twinrun-return-tls", site)]]),
  );
  const options = { cluster, namespace: "twinrun", nowMs: Date.now, isLeader: () => true, hasVault: true };
  expect((await new RecoveryCredentials(options).reconcile([])).size).toBe(0);
  expect(applied).toEqual([entriesOf("twinrun-return")]);
});

test("nothing is written where there never was a policy, or by an operator that may not lead any more", async () => {
  const { cluster, applied } = createFakeServer(new Map([["east", buildSecret("east", site)]]));
  const options = { cluster, namespace: "twinrun", nowMs: Date.now };
  await new RecoveryCredentials({ ...options, isLeader: () => true }).reconcile([]);
  await new RecoveryCredentials({ ...options, isLeader: () => false }).reconcile([buildPolicy("east")]);
  expect(applied).toEqual([]);
});
