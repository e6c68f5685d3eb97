/** The CA of the chart's etcd is renewed under a real etcd, which reads it only at startup. */
import { afterEach, beforeEach, expect, jest, test } from "@jest/globals";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type CaCluster, CaController, type LeafSecret } from "../../src/cluster/certificates/ca-controller.ts";
import { encodeData, readSecretText, type SecretObject } from "../../src/cluster/certificates/ca-secret.ts";
import { present } from "../../src/lib/assert.ts";
import { readText } from "../../src/lib/json-merge.ts";
import { listEtcdMembers } from "../../src/operator/etcd-rollout-controller.ts";
import type { Cluster } from "../../src/platform/kube/cluster.ts";
import type { ObjectRef } from "../../src/platform/kube/kube-object.ts";
import { generateCa } from "../../src/platform/net/pki.ts";
import { silentLog } from "../../src/platform/telemetry/log.ts";
import { EtcdStore } from "../../src/replication/quorum/etcd-store.ts";
import { renderChart } from "../chart/chart.ts";
import { findFreePort, waitForListener } from "../fixtures/free-port.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { requireProgram } from "../lab/kubernetes/programs.ts";

const DAY_MS = 86_400_000;
const LIFETIME_DAYS = 3_650;
const [CA, SERVER, CLIENT] = ["twinrun-etcd-ca", "twinrun-etcd-tls", "twinrun-etcd-client-tls"];
const secrets = new Map<string, SecretObject>();
const store = async (object: SecretObject): Promise<unknown> =>
  secrets.set(object.metadata.name, object).get(object.metadata.name);
const read = async ({ name }: ObjectRef): Promise<unknown> => secrets.get(name);
let directory: string;
let etcd: ChildProcess | undefined;

const pathOf = (secret: string, key: string): string => join(directory, `${secret}-${key}`);

/** Runs the operator's controller, and updates the files as a kubelet does. */
async function reconcile(part: "all" | "leaves" = "all"): Promise<void> {
  const timing = { caMs: LIFETIME_DAYS * DAY_MS, leafMs: 90 * DAY_MS, announceMs: DAY_MS };
  const options = {
    namespace: "twinrun",
    secret: CA,
    retainsKey: true,
    timing,
    nowMs: () => Date.now(),
    log: silentLog,
  };
  const controller = new CaController({ read, create: store, replace: store, apply: store } as CaCluster, options);
  const leaves: readonly LeafSecret[] = [
    { secret: SERVER, identity: { service: "quorum", name: "etcd" }, hosts: ["127.0.0.1"] },
    { secret: CLIENT, identity: { service: "quorum", name: "etcd-client" } },
  ];
  await (part === "all"
    ? controller.reconcile(leaves)
    : Promise.all(leaves.map((leaf) => controller.reconcileLeaf(leaf))));
  for (const secret of [SERVER, CLIENT]) {
    for (const key of ["tls.crt", "tls.key", "ca.crt"]) {
      writeFileSync(pathOf(secret, key), readSecretText(present(secrets.get(secret), secret), key));
    }
  }
}

/** Does what cert-manager does for the chart's Certificate. */
async function issueCa(): Promise<void> {
  const certificate = renderChart({ certManager: { enabled: true } }, "--show-only=templates/cert-manager.yaml").find(
    ({ metadata }) => metadata.name === CA,
  );
  const retained =
    readText(certificate, "spec", "privateKey", "rotationPolicy") === "Never" ? secrets.get(CA) : undefined;
  const { certPem, keyPem } = await generateCa(
    CA,
    LIFETIME_DAYS * 86_400,
    retained && readSecretText(retained, "tls.key"),
  );
  const metadata = { name: CA, annotations: { "cert-manager.io/certificate-name": CA } };
  await store({
    apiVersion: "v1",
    kind: "Secret",
    metadata,
    data: encodeData({ "tls.crt": certPem, "tls.key": keyPem }),
  });
  await reconcile();
}

async function startEtcd(): Promise<string> {
  const [port, peerPort] = [await findFreePort(), await findFreePort()];
  const url = `https://127.0.0.1:${port}`;
  const flags = [
    ...[`--data-dir=${join(directory, "data")}`, `--listen-peer-urls=http://127.0.0.1:${peerPort}`],
    ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, "--client-cert-auth"],
    ...[`--cert-file=${pathOf(SERVER, "tls.crt")}`, `--key-file=${pathOf(SERVER, "tls.key")}`],
    `--trusted-ca-file=${pathOf(SERVER, "ca.crt")}`,
  ];
  const child = spawn("setpriv", ["--pdeathsig", "KILL", requireProgram("etcd"), ...flags], {
    stdio: ["ignore", "ignore", "pipe"],
  });
  etcd = child;
  // It listens before it has read its CA.
  await new Promise<void>((resolve) => {
    child.stderr.on("data", (text) => {
      if (String(text).includes("serving client")) {
        resolve();
      }
    });
  });
  await waitForListener(port);
  return url;
}

/** Whether the rollout replaces a member that started at that time, two hours from now. */
async function isReplaced(startedAt: string): Promise<unknown> {
  const metadata = { name: "twinrun-etcd-0", labels: { "controller-revision-hash": "1" } };
  const status = { updateRevision: "1", containerStatuses: [{ state: { running: { startedAt } } }] };
  const list = async (): Promise<unknown> => ({ items: [{ metadata, status }] });
  const clock = jest.spyOn(Date, "now").mockReturnValue(Date.now() + 7_200_000);
  const cluster = { read, list } as unknown as Cluster;
  const [member] = await listEtcdMembers({ cluster, namespace: "twinrun", signal: new AbortController().signal });
  clock.mockRestore();
  return member?.pod?.isOutdated;
}

describeWith(["etcd", "helm"], import.meta.filename)("the CA of etcd", () => {
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "twinrun-etcd-ca-"));
    secrets.clear();
  });
  afterEach(async () => {
    await (etcd?.kill("SIGKILL") === true ? once(etcd, "exit") : undefined);
    rmSync(directory, { recursive: true });
  });

  test.each([
    ["cert-manager", issueCa],
    ["the operator", () => reconcile()],
  ])(
    "is renewed by %s while the quorum keeps its store, and the members are then replaced",
    async (_, renew) => {
      const pastMs = Date.now() - 0.7 * LIFETIME_DAYS * DAY_MS;
      const clock = jest.spyOn(Date, "now").mockReturnValue(pastMs);
      await renew();
      clock.mockRestore();
      await reconcile("leaves");
      const url = await startEtcd();
      await renew();

      const tls = {
        caPath: pathOf(CLIENT, "ca.crt"),
        certPath: pathOf(CLIENT, "tls.crt"),
        keyPath: pathOf(CLIENT, "tls.key"),
      };
      const quorumStore = new EtcdStore({ urls: [url], tls });
      await expect(quorumStore.read("db").finally(() => quorumStore.close())).resolves.toBeUndefined();
      const starts = [Date.now() - DAY_MS, Date.now() + 1_000].map((ms) => new Date(ms).toISOString());
      expect([await isReplaced(starts[0] ?? ""), await isReplaced(starts[1] ?? "")]).toEqual([true, false]);
    },
    120_000,
  );
});
