import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { X509Certificate } from "node:crypto";
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { present } from "../../lib/assert.ts";
import { silentLog } from "../telemetry/log.ts";
import { certificateInFiles, certificateOfServer } from "./certificate-sources.ts";
import { CertificateWatch } from "./certificate-watch.ts";
import type { PeerIdentity } from "./peer-identity.ts";
import { renewCertificates, type RenewedCertificate } from "./pki-renewal.ts";
import { ensureCaDirectory, filesOf, issueCertificate } from "./pki.ts";
import { readCertificate } from "./certificate.ts";
import { revokeCertificates } from "./pki-revocation.ts";
import { isRevoked, readRevocations } from "./revocation.ts";
import { SecureListener } from "./secure-listener.ts";
import { TlsCredentials } from "./tls.ts";

const node = { service: "node", name: "a" } as const;
const quorum = { service: "quorum", name: "q" } as const;
let directory: string;
let pki: string;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-renewal-"));
  pki = join(directory, "pki");
});

afterEach(() => {
  rmSync(directory, { recursive: true });
});

async function renew(...identities: PeerIdentity[]): Promise<RenewedCertificate[]> {
  const renewed: RenewedCertificate[] = [];
  for await (const each of renewCertificates(pki, { identities, hosts: [], days: 365 })) {
    renewed.push(each);
  }
  return renewed;
}

test("a host sees what expires, and its old files still work with a quorum whose certificate and CA were renewed", async () => {
  await ensureCaDirectory(pki, 20);
  await issueCertificate(pki, { identity: node, days: 31 });
  const credentials = await TlsCredentials.open(await issueCertificate(pki, { identity: quorum, days: -0.001 }));
  const host = join(directory, "host");
  cpSync(pki, host, { recursive: true });
  const accepted = Promise.withResolvers<PeerIdentity>();
  const listener = await SecureListener.open({
    hosts: ["127.0.0.1"],
    port: 0,
    credentials,
    expected: node,
    onSocket: (_, peer) => accepted.resolve(peer),
    onProblem: () => {},
  });
  const files = filesOf(host, node);
  const sources = [
    certificateInFiles(files),
    certificateOfServer("quorum", { host: "127.0.0.1", port: listener.port }, files),
  ];
  const watch = new CertificateWatch({ listSources: () => sources, log: silentLog });
  const check = async (): Promise<unknown[]> => {
    await watch.check();
    return [watch.condition?.reason, ...watch.expiring.map(({ name }) => name.split("/")[0])];
  };
  try {
    expect(await check()).toEqual(["Expired", "quorum", "ca"]);
    expect((await renew()).map(({ service }) => service)).toEqual(["ca", "node", "quorum"]);
    await credentials.reload();
    expect(await check()).toEqual(["ExpiresSoon", "ca"]);
    expect(await accepted.promise).toEqual(node);
    cpSync(join(pki, "ca.crt"), files.caPath);
    expect(await check()).toEqual([undefined]);
  } finally {
    await listener.close();
    credentials.close();
  }
  await watch.check();
  expect(watch.all.map(({ name }) => name)).toContain("quorum/q");
}, 60_000);

test("renewal keeps key, host names and a young CA, replaces a missing key, and never makes another CA", async () => {
  await expect(renew()).rejects.toThrow(failureWith("NoAuthority", "--dir"));
  await ensureCaDirectory(pki);
  const files = await issueCertificate(pki, { identity: node, days: 1, hosts: ["a.example", "::1", "127.0.0.1"] });
  const readRetained = (): unknown[] => [
    readFileSync(files.keyPath, "utf8"),
    readFileSync(files.caPath, "utf8"),
    new X509Certificate(readFileSync(files.certPath)).subjectAltName,
  ];
  const before = readRetained();
  expect(await renew(node)).toMatchObject([{ ...node, hasNewKey: false }]);
  expect(readRetained()).toEqual(before);
  await expect(renew(quorum)).rejects.toThrow(failureWith("NoCertificate", "quorum/q"));

  rmSync(files.keyPath);
  expect(await renew()).toMatchObject([{ ...node, hasNewKey: true }]);
  const credentials = await TlsCredentials.open(files);
  credentials.close();
  expect(Math.round((credentials.expiresAtMs - Date.now()) / 86_400_000)).toBe(365);

  rmSync(join(pki, "ca.key"));
  await expect(ensureCaDirectory(pki)).rejects.toThrow(failureWith("NoAuthority", "ca.key"));
}, 60_000);

test("a revoked certificate is not renewed, stays revoked when the CA is, and can be replaced at once", async () => {
  await ensureCaDirectory(pki, 20);
  await issueCertificate(pki, { identity: quorum });
  const { certPath, caPath } = await issueCertificate(pki, { identity: node });
  const isNodeRevoked = (): boolean =>
    isRevoked(
      readRevocations(readFileSync(caPath, "utf8")),
      present(readCertificate(readFileSync(certPath, "utf8")), "a certificate"),
    );
  const mistyped = revokeCertificates(pki, [node, { service: "site", name: "a" }]);
  await expect(mistyped).rejects.toMatchObject({ detail: { code: "NoCertificate" } });
  expect(isNodeRevoked()).toBe(false);
  await revokeCertificates(pki, [node]);
  expect((await renew()).map(({ service }) => service)).toEqual(["ca", "quorum"]);
  expect(isNodeRevoked()).toBe(true);
  await issueCertificate(pki, { identity: node });
  expect(isNodeRevoked()).toBe(false);
});
