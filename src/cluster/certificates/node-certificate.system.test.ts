/** Without an API server; with a real one: test/kubernetes/node-certificates.test.ts. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith } from "../../../test/fixtures/messages.ts";
import { CertificateDirectory } from "../../platform/net/certificate-directory.ts";
import { generateCa, generateCertificate } from "../../platform/net/pki.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { ensureNodeCertificate, type NodeCertificate, type NodeCertificateCluster } from "./node-certificate.ts";

let directory = "";
let certificate: NodeCertificate | undefined;

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "node-certificate-"));
});

afterEach(async () => {
  await certificate?.stop();
  certificate = undefined;
  rmSync(directory, { recursive: true });
});

const unreachable: NodeCertificateCluster = {
  read: () => Promise.reject(new Error("the API server is away")),
  create: () => Promise.reject(new Error("the API server is away")),
};

async function putCertificate(name: string): Promise<void> {
  const ca = await generateCa("A", 86_400);
  const pair = await generateCertificate(ca, { identity: { service: "node", name }, seconds: 86_400 });
  new CertificateDirectory(directory).replace({ ...pair, caPem: ca.certPem });
}

const options = () => ({ node: "node-1", directory, namespace: "twinrun", log: silentLog }) as const;

test("with a certificate on the disk a node needs neither API server nor operator", async () => {
  await putCertificate("node-1");
  certificate = await ensureNodeCertificate(unreachable, options());
  const credentials = await TlsCredentials.open(certificate.files);
  expect(credentials.identity).toEqual({ service: "node", name: "node-1" });
  credentials.close();
  await expect(certificate.check()).rejects.toThrow(failureWith("Error", "the API server is away"));
  (await TlsCredentials.open(certificate.files)).close();
});

test("an expired certificate is used until it is replaced", async () => {
  await putCertificate("node-1");
  certificate = await ensureNodeCertificate(unreachable, { ...options(), nowMs: () => Date.now() + 1e12 });
  expect(certificate.files.certPath).toContain(directory);
});

test.each([
  { when: "there is none", put: () => Promise.resolve() },
  { when: "it is another node's", put: () => putCertificate("node-2") },
])("$when: waits until aborted", async ({ put }) => {
  await put();
  const stopping = new AbortController();
  const waiting = ensureNodeCertificate(unreachable, {
    ...options(),
    signal: stopping.signal,
    timing: { retryMsMin: 10 },
  });
  const outcome = waiting.then(
    () => "resolved",
    (error: unknown) => (error as Error).name,
  );
  const first = await Promise.race([outcome, new Promise((resolve) => setTimeout(resolve, 200, "waiting"))]);
  expect(first).toBe("waiting");
  stopping.abort();
  expect(await outcome).toBe("AbortError");
});
