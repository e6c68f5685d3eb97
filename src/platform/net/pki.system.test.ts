import { describe, expect, test } from "@jest/globals";
import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { hasKey, isIssuedBy, readCertificate } from "./certificate.ts";
import { generateCa, generateCertificate, generateCsr, PkiFailure, parseCsr, signCsr } from "./pki.ts";

const dayS = 86_400;
const identity = { service: "node", name: "node-1" } as const;

describe("a CA", () => {
  test("issues a verifiable certificate with the requested identity and validity", async () => {
    const ca = await generateCa("A", 10 * dayS);
    const beforeMs = Date.now();
    const leaf = await generateCertificate(ca, { identity, seconds: dayS, hosts: ["etcd.a.svc", "10.0.0.1"] });
    const certificate = new X509Certificate(leaf.certPem);
    const info = readCertificate(leaf.certPem);
    expect(isIssuedBy(leaf.certPem, ca.certPem)).toBe(true);
    expect(hasKey(leaf.certPem, leaf.keyPem)).toBe(true);
    expect(info).toMatchObject({ identity });
    expect(certificate.checkHost("etcd.a.svc")).toBe("etcd.a.svc");
    expect(certificate.checkIP("10.0.0.1")).toBe("10.0.0.1");
    expect(certificate.ca).toBe(false);
    expect([...certificate.keyUsage].sort()).toEqual(["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"]);
    // A certificate has whole seconds.
    expect(info?.notAfterMs).toBeGreaterThanOrEqual(beforeMs + (dayS - 1) * 1_000);
    expect(info?.notAfterMs).toBeLessThanOrEqual(Date.now() + (dayS + 1) * 1_000);
    // Hosts' clocks differ.
    expect(info?.notBeforeMs).toBeLessThan(Date.now() - 300_000);
    expect(new X509Certificate(ca.certPem).ca).toBe(true);
  });

  test("is not taken for another one of the same name", async () => {
    const [one, other] = await Promise.all([generateCa("A", dayS), generateCa("A", dayS)]);
    const leaf = await generateCertificate(one, { identity, seconds: dayS });
    expect(isIssuedBy(leaf.certPem, other.certPem)).toBe(false);
  });
});

describe("a request", () => {
  test("is parsed, and signed with the signer's options", async () => {
    const [ca, { requestPem, keyPem }] = await Promise.all([generateCa("A", dayS), generateCsr(identity)]);
    expect(await parseCsr(requestPem)).toEqual({
      isSigned: true,
      key: "EC prime256v1",
      subjectAltName: "URI:twinrun://node/node-1",
    });
    const other = { service: "node", name: "node-2" } as const;
    const certPem = await signCsr(ca, requestPem, { identity: other, seconds: dayS });
    expect(hasKey(certPem, keyPem)).toBe(true);
    expect(readCertificate(certPem)?.identity).toEqual(other);
  });

  test("is signed also for an openssl that reports the verification on standard output, as 3.5 does", async () => {
    const directory = mkdtempSync(join(tmpdir(), "twinrun-openssl-"));
    const searchPath = process.env["PATH"] ?? "";
    writeFileSync(join(directory, "openssl"), `#!/bin/sh\nPATH='${searchPath}'\nexec openssl "$@" 2>&1\n`, {
      mode: 0o755,
    });
    const { requestPem } = await generateCsr(identity);
    const program = `import { parseCsr } from ${JSON.stringify(new URL("pki.ts", import.meta.url).href)};
      console.log((await parseCsr(${JSON.stringify(requestPem)})).isSigned);`;
    const output = execFileSync(process.execPath, ["--input-type=module", "--eval", program], {
      env: { ...process.env, PATH: `${directory}:${searchPath}` },
      encoding: "utf8",
    });
    rmSync(directory, { recursive: true });
    expect(output).toBe("true\n");
  });

  test("that somebody has changed is not signed", async () => {
    const [ca, { requestPem }] = await Promise.all([generateCa("A", dayS), generateCsr(identity)]);
    const forged = forgeSignature(requestPem);
    expect(await parseCsr(forged)).toMatchObject({ isSigned: false });
    const signing = signCsr(ca, forged, { identity, seconds: dayS });
    await expect(signing).rejects.toThrow(PkiFailure);
  });

  test.each(["", "nothing", "-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"])(
    "%j is invalid",
    async (text) => {
      expect(await parseCsr(text)).toBeUndefined();
    },
  );

  test("an invalid name is refused", async () => {
    const generating = generateCsr({ service: "node", name: "a,URI:twinrun://node/b" });
    await expect(generating).rejects.toThrow(failureWith("BadPeerName"));
  });
});

function forgeSignature(pem: string): string {
  const [, body = ""] = /-----\n([^-]+)-----/.exec(pem) ?? [];
  const bytes = Buffer.from(body, "base64");
  bytes.writeUInt8(bytes.readUInt8(bytes.length - 1) ^ 1, bytes.length - 1);
  return `-----BEGIN CERTIFICATE REQUEST-----\n${bytes.toString("base64")}\n-----END CERTIFICATE REQUEST-----\n`;
}
