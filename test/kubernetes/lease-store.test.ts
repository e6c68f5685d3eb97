/** The quorum's records in Leases of a real API server: the contract of every store, races, lost responses, permissions. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { openServiceAccount } from "../../src/platform/kube/access.ts";
import { LeaseClient } from "../../src/platform/kube/lease-client.ts";
import { present } from "../../src/lib/assert.ts";
import { LeaseStore, type LeaseStoreOptions } from "../../src/replication/quorum/lease-store.ts";
import { StoreFailure } from "../../src/replication/quorum/record-store.ts";
import { describeRecordStore } from "../fixtures/quorum/record-store-contract.ts";
import { aRecord } from "../fixtures/quorum/records.ts";
import { openLossyProxy } from "../fixtures/quorum/lossy-proxy.ts";
import { type ControlPlane, startControlPlane } from "../lab/kubernetes/control-plane.ts";
import { describeWith } from "../lab/kubernetes/describe-with.ts";
import { create, createAccount, mountToken } from "../lab/kubernetes/service-accounts.ts";

const namespace = "twinrun";
const startMsMax = 180_000;
/** Long timeouts, for a busy host. */
const longTimeouts = { attemptTimeoutMs: 10_000, timeoutMs: 20_000 } as const;
const writer = new URL("../fixtures/quorum/lease-store-writer.ts", import.meta.url).pathname;

let plane: ControlPlane;
let directory = "";
let account = "";

type Timing = Pick<LeaseStoreOptions, "attemptTimeoutMs" | "timeoutMs">;
type StoreOptions = { readonly url?: string; readonly mounted?: string; readonly timing?: Timing };

/** As a quorum's pod opens it. */
function openStore({ url = plane.url, mounted = account, timing = longTimeouts }: StoreOptions = {}): LeaseStore {
  const { hostname, port } = new URL(url);
  const source = openServiceAccount(mounted, { KUBERNETES_SERVICE_HOST: hostname, KUBERNETES_SERVICE_PORT: port });
  return new LeaseStore({ leases: new LeaseClient(source, namespace), ...timing });
}

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => "no failure",
    (error: unknown) => (error instanceof StoreFailure ? error.detail.code : String(error)),
  );

describeWith(["etcd", "kube-apiserver"], import.meta.filename)("Leases of a real API server", () => {
  beforeAll(async () => {
    directory = mkdtempSync(join(tmpdir(), "lease-store-"));
    plane = await startControlPlane();
    await create(plane, "/api/v1/namespaces", { metadata: { name: namespace } });
    const rules = [
      { apiGroups: ["coordination.k8s.io"], resources: ["leases"], verbs: ["get", "list", "create", "patch"] },
    ];
    await createAccount(plane, { namespace, name: "twinrun-quorum", rules });
    await createAccount(plane, { namespace, name: "nobody", rules: [] });
    account = await mountToken(plane, { namespace, account: "twinrun-quorum" }, join(directory, "quorum"));
  }, startMsMax);

  afterAll(async () => {
    await (plane as ControlPlane | undefined)?.stop();
    rmSync(directory, { recursive: true, force: true });
  }, startMsMax);

  describeRecordStore("as every store", () => Promise.resolve(openStore()), false);

  test("the Lease shows the owner as its holder", async () => {
    const store = openStore();
    await store.compareAndSet("seen-1a2b3c4d", undefined, aRecord({ guest: "seen-1a2b3c4d", owner: "node-1" }));
    const path = `/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases/guest-seen-1a2b3c4d`;
    expect((await plane.admin.send("GET", path)).body).toMatchObject({
      metadata: { labels: { "twinrun.dev/guest": "seen-1a2b3c4d" } },
      spec: { holderIdentity: "node-1" },
    });
    await store.close();
  });

  test("two processes change one record at once: no change is lost and none is done twice", async () => {
    const store = openStore();
    await store.compareAndSet("raced", undefined, aRecord({ guest: "raced" }));
    const writers = ["p", "q"].map((name) => startWriter({ name, guest: "raced", changes: 60 }));
    await Promise.all(writers.map(({ ready }) => ready));
    const counts = await Promise.all(writers.map(({ start }) => start()));
    const stored = present(await store.read("raced"), "record");
    expect(counts.map(({ stored: count }) => count)).toEqual([60, 60]);
    expect(stored.record.version).toBe(1 + 60 + 60);
    expect(counts.reduce((sum, { conflicts }) => sum + conflicts, 0)).toBeGreaterThan(0);
    await store.close();
  });

  test("an update does not recreate a deleted Lease", async () => {
    const store = openStore();
    const created = await store.compareAndSet("gone", undefined, aRecord({ guest: "gone" }));
    await plane.admin.send("DELETE", `/apis/coordination.k8s.io/v1/namespaces/${namespace}/leases/guest-gone`);
    const revision = created.tag === "stored" ? created.revision : "";
    const changing = store.compareAndSet("gone", revision, aRecord({ guest: "gone", version: 2 }));
    expect(await changing).toEqual({ tag: "conflict", current: undefined });
    expect(await store.read("gone")).toBeUndefined();
    await store.close();
  });

  test("the outcome is unknown if every response is lost, and a later read shows that it was stored", async () => {
    const proxy = await openLossyProxy(plane.url);
    const store = openStore({ url: proxy.url, timing: { attemptTimeoutMs: 1_000, timeoutMs: 2_000 } });
    await store.read("warm");
    proxy.dropsResponses = true;
    expect(await store.compareAndSet("lost", undefined, aRecord({ guest: "lost" }))).toMatchObject({ tag: "unknown" });
    expect(await codeOf(store.read("lost"))).toBe("StoreUnavailable");
    proxy.dropsResponses = false;
    expect((await store.read("lost"))?.record).toEqual(aRecord({ guest: "lost" }));
    proxy.close();
    await store.close();
  });

  test("a silently dead connection is dropped, together with the idle ones", async () => {
    const proxy = await openLossyProxy(plane.url);
    // Trying each in turn would use up the timeout.
    const store = openStore({ url: proxy.url, timing: { attemptTimeoutMs: 3_000, timeoutMs: 12_000 } });
    await Promise.all(["a", "b", "c", "d"].map((guest) => store.read(guest)));
    proxy.freeze();
    expect(await store.compareAndSet("frozen", undefined, aRecord({ guest: "frozen" }))).toMatchObject({
      tag: "stored",
    });
    proxy.close();
    await store.close();
  });

  test("without a server the write is known to have failed", async () => {
    const store = openStore({ url: "https://127.0.0.1:1", timing: { attemptTimeoutMs: 100, timeoutMs: 200 } });
    expect(await codeOf(store.compareAndSet("g", undefined, aRecord()))).toBe("StoreUnavailable");
    await store.close();
  });

  test("the error names an account's missing permission", async () => {
    const poor = await mountToken(plane, { namespace, account: "nobody" }, join(directory, "nobody"));
    const store = openStore({ mounted: poor });
    await expect(store.read("g")).rejects.toThrow(/403.*cannot get resource "leases"/);
    await store.close();
  });

  test("a rotated token is loaded when the server rejects the old one", async () => {
    const rotated = await mountToken(plane, { namespace, account: "twinrun-quorum" }, join(directory, "rotated"));
    const right = join(account, "token");
    writeFileSync(join(rotated, "token"), "not.a.token");
    const store = openStore({ mounted: rotated });
    setTimeout(() => {
      writeFileSync(join(rotated, "token"), readFileSync(right));
    }, 200);
    expect(await store.read("nothing")).toBeUndefined();
    await store.close();
  });
});

type WriterOptions = { readonly name: string; readonly guest: string; readonly changes: number };
type WriterCounts = { readonly stored: number; readonly conflicts: number };

type Writer = { readonly ready: Promise<unknown>; readonly start: () => Promise<WriterCounts> };

/** The writer waits for a signal, so that several start together. */
function startWriter({ name, guest, changes }: WriterOptions): Writer {
  const args = [writer, plane.url, account, guest, name, String(changes)];
  const child = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface({ input: child.stdout });
  const ended = once(child, "close") as Promise<[number | null]>;
  const start = async (): Promise<WriterCounts> => {
    const counts = once(lines, "line") as Promise<[string]>;
    child.stdin.end();
    const [output] = await counts;
    expect(await ended).toEqual([0, null]);
    return JSON.parse(output) as WriterCounts;
  };
  return { ready: once(lines, "line"), start };
}
