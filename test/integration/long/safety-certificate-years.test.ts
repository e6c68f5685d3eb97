/**
 * The real renewal runs for decades on a simulated date, through every renewal of the CA: on three standalone hosts, and in a cluster
 * with its witness. OpenSSL checks the certificates. Then each installation is switched off for a while.
 */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type CaCluster, CaController } from "../../../src/cluster/certificates/ca-controller.ts";
import { decodeHeldSecret } from "../../../src/cluster/certificates/secret-holder.ts";
import { present } from "../../../src/lib/assert.ts";
import type { TlsFiles } from "../../../src/lib/endpoint.ts";
import type { KubeObject, ObjectRef } from "../../../src/platform/kube/kube-object.ts";
import { ensureCaDirectory, generateCertificate, issueCertificate } from "../../../src/platform/net/pki.ts";
import { openFileRenewal } from "../../../src/platform/net/renewal/file-stores.ts";
import { CertificateRenewal } from "../../../src/platform/net/renewal/renewal.ts";
import { SecureListener } from "../../../src/platform/net/secure-listener.ts";
import { TlsCredentials } from "../../../src/platform/net/tls.ts";
import { silentLog as log } from "../../../src/platform/telemetry/log.ts";

type Site = { readonly listHosts: () => readonly TlsFiles[]; readonly renew: () => Promise<void> };
type Pems = Readonly<Record<"certPem" | "keyPem" | "caPem", string>>;

const DAY_MS = 86_400_000;
const LEAF_SECONDS = 90 * 86_400;
const HOST = "127.0.0.1";
const closing: (() => unknown)[] = [];
let root: string;
let day: number;

beforeEach(() => {
  const startMs = Date.now();
  [root, day] = [mkdtempSync(join(tmpdir(), "twinrun-years-")), 0];
  jest.spyOn(Date, "now").mockImplementation(() => startMs + day * DAY_MS);
});
afterEach(async () => {
  jest.restoreAllMocks();
  for (const close of closing.splice(0)) {
    await close();
  }
  rmSync(root, { recursive: true });
});

function writeFiles({ certPem, keyPem, caPem }: Pems): TlsFiles {
  const directory = mkdtempSync(join(root, "host-"));
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text);
    return join(directory, name);
  };
  return { certPath: write("tls.crt", certPem), keyPath: write("tls.key", keyPem), caPath: write("ca.crt", caPem) };
}

function copyFiles({ certPath, keyPath, caPath }: TlsFiles): TlsFiles {
  const read = (path: string): string => readFileSync(path, "utf8");
  return writeFiles({ certPem: read(certPath), keyPem: read(keyPath), caPem: read(caPath) });
}

async function serve(files: TlsFiles) {
  const credentials = await TlsCredentials.open(files);
  const listener = await SecureListener.open({
    hosts: [HOST],
    port: 0,
    credentials,
    onRenewal: openFileRenewal(files, { log }).serve,
    expected: { service: "node" },
    onSocket: () => undefined,
    onProblem: () => undefined,
  });
  closing.push(
    () => credentials.close(),
    () => listener.close(),
  );
  return { credentials, listServers: () => [{ host: HOST, port: listener.port }] };
}

/** Each certificate is checked with the next host's bundle. */
function isValid(site: Site): boolean {
  const hosts = site.listHosts();
  return hosts.every(({ certPath }, index) => {
    const { caPath } = present(hosts[(index + 1) % hosts.length], "a host");
    const seconds = String(Math.floor(Date.now() / 1_000));
    return spawnSync("openssl", ["verify", "-attime", seconds, "-CAfile", caPath, certPath]).status === 0;
  });
}

/** The CA's key is on A, the quorum relays, and B has joined 60 days later. */
async function openStandalone(): Promise<Site> {
  const ca = mkdtempSync(join(root, "ca-"));
  await ensureCaDirectory(ca);
  const a = await issueCertificate(ca, { identity: { service: "node", name: "a" } });
  const quorum = copyFiles(await issueCertificate(ca, { identity: { service: "quorum", name: "q" } }));
  day += 60;
  const b = copyFiles(await issueCertificate(ca, { identity: { service: "node", name: "b" } }));
  const { credentials, listServers } = await serve(quorum);
  const renewals = [b, a].map((files) => openFileRenewal(files, { listServers, log }));
  const renew = async (): Promise<void> => {
    for (const renewal of renewals) {
      await renewal.run();
      await credentials.reload();
    }
  };
  return { listHosts: () => [a, quorum, b], renew };
}

async function openCluster(): Promise<Site> {
  const objects = new Map<string, KubeObject>();
  const store = async (object: KubeObject): Promise<unknown> =>
    objects.set(object.metadata.name, object).get(object.metadata.name);
  const read = async ({ name }: ObjectRef): Promise<unknown> => objects.get(name);
  const controller = new CaController({ read, create: store, replace: store, apply: store } as CaCluster, {
    namespace: "twinrun",
    secret: "ca",
    configMap: "bundle",
    timing: { caMs: 3_650 * DAY_MS, leafMs: LEAF_SECONDS * 1_000, announceMs: DAY_MS },
    nowMs: () => Date.now(),
    log,
  });
  const leaves = [{ secret: "own", identity: { service: "operator", name: "twinrun" } }] as const;
  await controller.reconcile(leaves);
  const { current, bundle } = present(await controller.readSigningCa(0), "the CA");
  const leaf = await generateCertificate(current, {
    identity: { service: "witness", name: "w" },
    seconds: LEAF_SECONDS,
  });
  const witness = writeFiles({ ...leaf, caPem: bundle });
  const { credentials, listServers } = await serve(witness);
  const readOwn = () => present(decodeHeldSecret(present(objects.get("own"), "the Secret")), "its certificate");
  const renewal = new CertificateRenewal({
    holder: { read: async () => readOwn() },
    issuer: { readCa: () => controller.readSigningCa(LEAF_SECONDS), readInvitation: async () => undefined },
    accepts: () => true,
    listServers,
    log,
  });
  const renew = async (): Promise<void> => {
    await controller.reconcile(leaves);
    await renewal.run();
    await credentials.reload();
  };
  return { listHosts: () => [writeFiles(readOwn()), witness], renew };
}

const SITES = {
  "standalone hosts": { open: openStandalone, stepDays: 100 },
  "a cluster and its witness": { open: openCluster, stepDays: 30 },
};

test.each([
  ["standalone hosts", 21, 0, true],
  ["standalone hosts", 1, 400, true],
  ["standalone hosts", 8.7, 290, true],
  ["standalone hosts", 1, 600, false],
  ["a cluster and its witness", 14, 0, true],
  ["a cluster and its witness", 1, 200, true],
  ["a cluster and its witness", 1, 300, false],
] as const)(
  "%s stay valid for %d years, and recover from %d days without power: %s",
  async (name, years, offDays, recovers) => {
    const { open, stepDays } = SITES[name];
    const site = await open();
    for (; day < years * 365; day += stepDays) {
      expect([day, isValid(site)]).toEqual([day, true]);
      await site.renew();
      await site.renew();
    }
    day += offDays;
    for (let round = 0; round < 5; round += 1) {
      await site.renew();
    }
    expect(isValid(site)).toBe(recovers);
  },
  600_000,
);
