import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, readdirSync, rmSync, statSync, unlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CertificateDirectory } from "./certificate-directory.ts";
import { generateCa, generateCertificate } from "./pki.ts";
import { TlsCredentials } from "./tls.ts";

let path = "";

beforeEach(() => {
  path = join(mkdtempSync(join(tmpdir(), "certificate-directory-")), "pki");
});

afterEach(() => {
  rmSync(join(path, ".."), { recursive: true });
});

const material = (mark: string) => ({ certPem: `cert ${mark}`, keyPem: `key ${mark}`, caPem: `ca ${mark}` });

test("is initially empty", () => {
  expect(new CertificateDirectory(path).read()).toBeUndefined();
});

test("persists the latest certificate, and retains one previous generation", () => {
  const directory = new CertificateDirectory(path);
  for (const mark of ["1", "2", "3", "4"]) {
    directory.replace(material(mark));
    expect(directory.read()).toEqual(material(mark));
  }
  expect(new CertificateDirectory(path).read()).toEqual(material("4"));
  expect(readdirSync(path).sort()).toEqual(["at-0000000003", "at-0000000004", "current"]);
});

test("nobody else can read the key", () => {
  const directory = new CertificateDirectory(path);
  directory.replace(material("1"));
  expect(statSync(path).mode & 0o777).toBe(0o700);
  expect(statSync(directory.files.keyPath).mode & 0o777).toBe(0o600);
});

test("a directory that lost a part counts as empty, and takes the next one", () => {
  const directory = new CertificateDirectory(path);
  directory.replace(material("1"));
  unlinkSync(directory.files.certPath);
  expect(directory.read()).toBeUndefined();
  directory.replace(material("2"));
  expect(directory.read()).toEqual(material("2"));
});

test("credentials reload the certificate, key and CA together", async () => {
  const directory = new CertificateDirectory(path);
  const put = async (name: string): Promise<void> => {
    const ca = await generateCa(name, 86_400);
    const pair = await generateCertificate(ca, { identity: { service: "node", name }, seconds: 86_400 });
    directory.replace({ ...pair, caPem: ca.certPem });
  };
  await put("one");
  const credentials = await TlsCredentials.open(directory.files, 3_600_000);
  const failures: unknown[] = [];
  credentials.onReloaded((failure) => failures.push(failure));
  await put("two");
  await credentials.reload();
  expect(failures).toEqual([undefined]);
  expect([credentials.identity.name, credentials.isIssuedByTrustedCa]).toEqual(["two", true]);
  credentials.close();
});
