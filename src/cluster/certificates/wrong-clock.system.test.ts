/** The cluster's certificates while the clock of the operator is wrong, and afterwards. */
import { afterEach, expect, jest, test } from "@jest/globals";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { KubeObject, ObjectRef } from "../../platform/kube/kube-object.ts";
import { CertificateDirectory } from "../../platform/net/certificate-directory.ts";
import { generateCa, generateCertificate, signCsr } from "../../platform/net/pki.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { type CaCluster, CaController } from "./ca-controller.ts";
import { ensureNodeCertificate, type NodeCertificateCluster } from "./node-certificate.ts";
import type { SigningRequest } from "./node-requests.ts";

const DAY_MS = 86_400_000;
const startMs = Date.now();
const setClock = (day: number): void => void jest.spyOn(Date, "now").mockReturnValue(startMs + day * DAY_MS);

afterEach(() => void jest.restoreAllMocks());

class Installation {
  readonly objects = new Map<string, KubeObject>();
  readonly controller: CaController;
  #serverDay = 0;

  constructor() {
    const store = async (object: KubeObject): Promise<KubeObject> => {
      this.objects.set(object.metadata.name, object);
      return object;
    };
    const read = async ({ name }: ObjectRef): Promise<unknown> => this.objects.get(name);
    this.controller = new CaController({ read, create: store, replace: store, apply: store } as CaCluster, {
      namespace: "twinrun",
      secret: "ca",
      configMap: "bundle",
      timing: { caMs: 3_650 * DAY_MS, leafMs: 90 * DAY_MS, announceMs: DAY_MS },
      nowMs: () => Date.now(),
      readServerAheadMs: async () => startMs + this.#serverDay * DAY_MS - Date.now(),
      log: silentLog,
    });
  }

  /** Returns all objects afterwards. */
  async reconcile(operatorDay: number, serverDay = operatorDay): Promise<string> {
    setClock(operatorDay);
    this.#serverDay = serverDay;
    await this.controller.reconcile([{ secret: "quorum", identity: { service: "quorum", name: "twinrun" } }]);
    return JSON.stringify([...this.objects]);
  }
}

test("the operator replaces only what is also due by the API server's clock", async () => {
  const installation = new Installation();
  const before = await installation.reconcile(0);
  for (const day of [-730, -1, 70, 3_000]) {
    expect(await installation.reconcile(day, 0)).toBe(before);
  }
  expect(await installation.reconcile(70, 71)).not.toBe(before);
});

test("a CA that was announced while both clocks were behind does not sign as soon as they are corrected", async () => {
  const installation = new Installation();
  await installation.reconcile(0);
  const first = await installation.controller.read();
  await installation.reconcile(-200);
  await installation.reconcile(0);
  expect((await installation.controller.read())?.current.info.id).toBe(first?.current.info.id);
});

test("a CA that was replaced while both clocks were behind stays trusted when they are corrected", async () => {
  const installation = new Installation();
  await installation.reconcile(0);
  const first = await installation.controller.read();
  for (const day of [-200, -198, 2]) {
    await installation.reconcile(day);
  }
  expect((await installation.controller.read())?.previous).toEqual([first?.current.info]);
});

test.each([-730, 730])("a node retains its certificate if the operator's clock shows day %i", async (day) => {
  const spec = { identity: { service: "node", name: "a" }, seconds: 90 * 86_400 } as const;
  const ca = await generateCa("A", 3_650 * 86_400);
  const pair = await generateCertificate(ca, spec);
  const directory = mkdtempSync(join(tmpdir(), "node-certificate-"));
  new CertificateDirectory(directory).replace({ ...pair, caPem: ca.certPem });
  let issued = "";
  const cluster = {
    read: async () => ({ data: { "ca.crt": ca.certPem }, status: { certificate: btoa(issued) } }),
    create: async ({ spec: { request } }: SigningRequest) => (issued = await signCsr(ca, atob(request), spec)),
  } as unknown as NodeCertificateCluster;
  setClock(day);
  const nowMs = (): number => startMs + 60 * DAY_MS;
  const node = await ensureNodeCertificate(cluster, {
    node: "a",
    directory,
    namespace: "twinrun",
    log: silentLog,
    nowMs,
  });
  try {
    await expect(node.check()).rejects.toThrow(/clock/);
    expect(readFileSync(node.files.certPath, "utf8")).toBe(pair.certPem);
    setClock(60);
    await node.check();
    expect(readFileSync(node.files.certPath, "utf8")).toBe(issued);
  } finally {
    await node.stop();
    rmSync(directory, { recursive: true });
  }
});
