/** The publication of the pair store, with real pair store processes and a fake API. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { setTimeout as sleep } from "node:timers/promises";
import { type PairServers, preparePairServers } from "../../test/fixtures/quorum/pair-servers.ts";
import type { KubeObject, ResourceKind } from "../platform/kube/kube-object.ts";
import { issueCertificate } from "../platform/net/pki.ts";
import { TlsCredentials } from "../platform/net/tls.ts";
import { silentLog } from "../platform/telemetry/log.ts";
import { PairStoreController, type PairStoreControllerOptions } from "./pair-store-controller.ts";

const aPod = (name: string, uid: string, nodeName: string): object => ({
  kind: "Pod",
  metadata: { name, ownerReferences: [{ uid }] },
  spec: { nodeName },
});
const aNode = (name: string, address: string): object => ({
  metadata: { name },
  status: { addresses: [{ type: "InternalIP", address }] },
});
const objects = new Set([
  { kind: "DaemonSet", metadata: { name: "twinrun-quorum", uid: "set" }, status: { desiredNumberScheduled: 2 } },
  aPod("pair-a", "set", "a"),
  aPod("pair-b", "set", "b"),
  aPod("etcd-quorum-pod", "replica-set", "c"),
] as KubeObject[]);
const list = (kind: string): KubeObject[] => [...objects].filter((each) => each.kind === kind);
const remove = (name: string): void => objects.forEach((each) => each.metadata.name === name && objects.delete(each));
const writes: string[] = [];
let passesCount = 0;
const cluster = {
  list: ({ kind }: ResourceKind) => Promise.resolve({ items: list(kind) }),
  read: () => {
    passesCount += 1;
    return Promise.resolve(list("ConfigMap")[0]);
  },
  apply: (object: KubeObject) => {
    list(object.kind).forEach((each) => objects.delete(each));
    objects.add(object);
    writes.push(object.kind);
    return Promise.resolve(object);
  },
};

let pair: PairServers;
let credentials: TlsCredentials;
let controller: PairStoreController;
let running: Promise<void>;
const stop = new AbortController();

async function waitUntil(condition: () => boolean): Promise<void> {
  while (!condition()) {
    await sleep(20, undefined, { signal: stop.signal });
  }
}

beforeAll(async () => {
  pair = await preparePairServers();
  await pair.start(["--witness", "none"]);
  const identity = { service: "operator", name: "twinrun" } as const;
  credentials = await TlsCredentials.open(await issueCertificate(pair.root, { identity }));
  controller = new PairStoreController({
    cluster,
    // The fixture's servers have different ports, so the controller reaches only the first.
    caches: { nodes: { list: () => [aNode("a", "127.0.0.1"), aNode("b", "127.0.0.2")] } },
    port: pair.a.endpoint.port,
    openCredentials: () => Promise.resolve(credentials),
    namespace: "twinrun",
    onChanged: () => undefined,
    log: silentLog,
  } as unknown as PairStoreControllerOptions);
  running = controller.run(stop.signal);
}, 60_000);

afterAll(async () => {
  stop.abort();
  await running;
  credentials.close();
  await pair.close();
});

test("while a pod of the previous store remains, the pair store is not published", async () => {
  // The first pass connects to the store, and the second could use it.
  await waitUntil(() => passesCount > 2);
  expect(writes.filter((write) => write !== "ConfigMap")).toEqual([]);
  expect(controller.redundancy).toMatchObject({
    status: "Unknown",
    message: expect.stringContaining("etcd-quorum-pod"),
  });
}, 60_000);

test("the agents learn the addresses once that pod is gone", async () => {
  remove("etcd-quorum-pod");
  await waitUntil(() => controller.redundancy.status === "True");
  expect(writes.filter((write) => write !== "ConfigMap")).toEqual(["EndpointSlice"]);
  expect(list("EndpointSlice")).toMatchObject([
    { endpoints: [{ addresses: ["127.0.0.1"] }, { addresses: ["127.0.0.2"] }] },
  ]);
}, 60_000);

test("the last report does not outlive its server", async () => {
  await pair.a.process.stop();
  await waitUntil(() => controller.redundancy.status !== "True");
  expect(controller.redundancy).toMatchObject({ status: "Unknown", reason: "NotReported" });
}, 60_000);
