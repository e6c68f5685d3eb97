/** Record store contract tests on a directory, the fake disk, and etcd with one and three members. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { failureWith, varying } from "../../../test/fixtures/messages.ts";
import { findLeader, killMember, startEtcd, type EtcdCluster } from "../../../test/fixtures/quorum/etcd-members.ts";
import { FakeDisk } from "../../../test/fixtures/quorum/fake-disk.ts";
import { describeRecordStore } from "../../../test/fixtures/quorum/record-store-contract.ts";
import { aRecord } from "../../../test/fixtures/quorum/records.ts";
import { openLossyProxy } from "../../../test/fixtures/quorum/lossy-proxy.ts";
import { present } from "../../lib/assert.ts";
import { QUORUM_WIRE_VERSION } from "./client/quorum-wire.ts";
import { EtcdStore } from "./etcd-store.ts";
import { FileStore } from "./file-store.ts";
import { QuorumService } from "./quorum-service.ts";
import { StoreFailure, type RecordStore } from "./record-store.ts";

let one: EtcdCluster;
let three: EtcdCluster;
let directory = "";

beforeAll(async () => {
  [one, three] = await Promise.all([startEtcd(1), startEtcd(3)]);
  directory = await mkdtemp(join(tmpdir(), "record-store-"));
});

afterAll(async () => {
  await Promise.all([one.close(), three.close(), rm(directory, { recursive: true, force: true })]);
});

const STORES: readonly { readonly name: string; readonly open: () => Promise<RecordStore> }[] = [
  { name: "a directory", open: () => FileStore.open(directory) },
  { name: "the fake disk", open: () => FileStore.load(new FakeDisk()) },
  { name: "etcd, one member", open: () => Promise.resolve(new EtcdStore({ urls: one.urls })) },
  { name: "etcd, three members", open: () => Promise.resolve(new EtcdStore({ urls: three.urls })) },
];

STORES.forEach(({ name, open }) => {
  describeRecordStore(name, open);
});

const codeOf = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => "no failure",
    (error: unknown) => (error instanceof StoreFailure ? error.detail.code : String(error)),
  );

describe("an etcd that misbehaves", () => {
  test("a silent member is not waited for", async () => {
    const proxy = await openLossyProxy(present(one.urls[0], "url"));
    const urls = [proxy.url, present(one.urls[0], "url")];
    const store = new EtcdStore({ urls, attemptTimeoutMs: 60_000, timeoutMs: 120_000 });
    const record = aRecord({ guest: "hedged" });
    await store.read("hedged");
    proxy.freeze();
    expect(await store.compareAndSet("hedged", undefined, record)).toMatchObject({ tag: "stored" });
    expect(await store.read("hedged")).toMatchObject({ record });
    proxy.close();
    await store.close();
  });

  test("a response lost on every path is unknown, and a later read shows that it was stored", async () => {
    const proxy = await openLossyProxy(present(one.urls[0], "url"));
    const store = new EtcdStore({ urls: [proxy.url], timeoutMs: 2_000 });
    await store.read("warm");
    proxy.dropsResponses = true;
    expect(await store.compareAndSet("lost", undefined, aRecord({ guest: "lost" }))).toMatchObject({ tag: "unknown" });
    expect(await codeOf(store.read("lost"))).toBe("StoreUnavailable");
    proxy.dropsResponses = false;
    expect((await store.read("lost"))?.record).toEqual(aRecord({ guest: "lost" }));
    proxy.close();
    await store.close();
  });

  test("a write whose response is lost is retried on another path and applied once", async () => {
    const proxy = await openLossyProxy(present(one.urls[0], "url"));
    const store = new EtcdStore({ urls: [proxy.url, ...one.urls] });
    await store.read("warm");
    proxy.dropsResponses = true;
    const outcome = await store.compareAndSet("twice", undefined, aRecord({ guest: "twice" }));
    expect(outcome).toEqual({ tag: "stored", revision: (await store.read("twice"))?.revision });
    proxy.close();
    await store.close();
  });

  test("no etcd at all: certainly not stored, with the remedy", async () => {
    const store = new EtcdStore({ urls: ["http://127.0.0.1:1"], timeoutMs: 100 });
    expect(await codeOf(store.compareAndSet("g", undefined, aRecord()))).toBe("StoreUnavailable");
    await expect(store.read("g")).rejects.toThrow(failureWith("StoreUnavailable", "ECONNREFUSED", varying(/^.*;/)));
    await store.close();
  });

  test("a value that is not a record is reported, not used", async () => {
    const [url = ""] = one.urls;
    const key = Buffer.from("/twinrun/quorum/strange").toString("base64");
    const body = JSON.stringify({ key, value: Buffer.from('{"owner":"a"}').toString("base64") });
    await fetch(`${url}/v3/kv/put`, { method: "POST", body });
    const store = new EtcdStore({ urls: one.urls });
    expect(await codeOf(store.read("strange"))).toBe("RecordDamaged");
    await store.close();
  });
});

const call = async (url: string, path: string, body: object): Promise<number> =>
  (await fetch(`${url}${path}`, { method: "POST", body: JSON.stringify(body) })).status;
const encode = (text: string): string => Buffer.from(text).toString("base64");

describe("an etcd that has authentication enabled", () => {
  let etcd: EtcdCluster;
  let url = "";
  const record = aRecord({ guest: "web" });

  beforeAll(async () => {
    etcd = await startEtcd(1, ["--auth-token-ttl", "1"]);
    url = present(etcd.urls[0], "url");
    const perm = { permType: "READWRITE", key: encode("/twinrun/"), range_end: encode("/twinrun0") };
    for (const [path, body] of [
      ["user/add", { name: "root", password: "secret" }],
      ["user/grant", { user: "root", role: "root" }],
      ["role/add", { name: "twinrun" }],
      ["role/grant", { name: "twinrun", perm }],
      ["user/add", { name: "quorum", password: "of the quorum" }],
      ["user/grant", { user: "quorum", role: "twinrun" }],
      ["enable", {}],
    ] as const) {
      expect([path, await call(url, `/v3/auth/${path}`, body)]).toEqual([path, 200]);
    }
    await writeFile(join(directory, "name"), "quorum\n");
    await writeFile(join(directory, "password"), "of the quorum\n");
    await writeFile(join(directory, "wrong"), "guessed");
  });

  afterAll(() => etcd.close());

  const open = (password: string): EtcdStore =>
    new EtcdStore({
      urls: etcd.urls,
      user: { namePath: join(directory, "name"), passwordPath: join(directory, password) },
      timeoutMs: 5_000,
      attemptTimeoutMs: 4_000,
    });

  test("[etcd-auth] authenticates the quorum's user, even after the token has expired", async () => {
    const store = open("password");
    expect(await store.compareAndSet("web", undefined, record)).toMatchObject({ tag: "stored" });
    await new Promise((resolve) => setTimeout(resolve, 2_500));
    expect(await store.read("web")).toMatchObject({ record });
    expect(await store.findBlocker()).toBeUndefined();
    await store.close();
  });

  test.each([
    ["without a user", () => new EtcdStore({ urls: etcd.urls, timeoutMs: 2_000 }), /quorum[.]etcd[.]userSecret/],
    ["with a wrong password", () => open("wrong"), []],
  ])("suggests a fix %s", async (_how, start, message) => {
    const store = start();
    await expect(store.read("web")).rejects.toThrow(failureWith("StoreUnavailable", message, varying(/^.*;/)));
    expect(await codeOf(store.compareAndSet("web", undefined, record))).toBe("StoreUnavailable");
    await store.close();
  });
});

test("[etcd-no-space] an etcd without space: certainly not stored, with the remedy, and known before a change is needed", async () => {
  const etcd = await startEtcd(1, ["--quota-backend-bytes", String(2 ** 21)]);
  const url = present(etcd.urls[0], "url");
  const store = new EtcdStore({ urls: etcd.urls });
  const stored = await store.compareAndSet("web", undefined, aRecord({ guest: "web" }));
  const revision = stored.tag === "stored" ? stored.revision : "";
  for (let status = 200, count = 0; status === 200; count++) {
    status = await call(url, "/v3/kv/put", { key: encode(`fill-${count}`), value: encode("x".repeat(500_000)) });
  }
  const next = aRecord({ guest: "web", version: 2 });
  expect(await codeOf(store.compareAndSet("web", revision, next))).toBe("StoreUnavailable");
  await expect(store.compareAndSet("web", revision, next)).rejects.toThrow(
    failureWith("StoreUnavailable", "etcdctl alarm disarm", varying(/^.*;/)),
  );
  expect(await store.read("web")).toEqual({ record: aRecord({ guest: "web" }), revision });
  const caller = { service: "node", name: "node-a" } as const;
  const health = { version: QUORUM_WIRE_VERSION, id: 1, call: { tag: "health" } } as const;
  const service = new QuorumService(store);
  expect(await service.isStoreHealthy()).toBe(true); // A replica that is not Ready could not even serve reads.
  expect(await service.respond(caller, health)).toMatchObject({ tag: "notDone", why: expect.stringMatching(/alarm/) });
  await Promise.all([store.close(), etcd.close()]);
});

test("the leader of three members is killed under load: every acknowledged change stays, none is done twice", async () => {
  const store = new EtcdStore({ urls: three.urls, attemptTimeoutMs: 200, timeoutMs: 30_000 });
  let version = 0;
  let revision: string | undefined;
  let unknown = 0;
  let killing: Promise<void> | undefined;
  /** The load continues for 50 changes after the leader's death. */
  let lastVersion = Infinity;
  while (version < lastVersion) {
    if (version >= 20) {
      killing ??= findLeader(three)
        .then(killMember)
        .finally(() => {
          lastVersion = version + 50;
        });
    }
    const record = aRecord({ guest: "load", version: version + 1 });
    const outcome = await store.compareAndSet("load", revision, record);
    if (outcome.tag === "conflict") {
      throw new Error(`lost version ${version}: ${JSON.stringify(outcome)}`);
    }
    if (outcome.tag === "unknown") {
      unknown += 1;
      continue; // Retry the same record: it is either stored already, byte for byte, or is stored now.
    }
    version += 1;
    revision = outcome.revision;
  }
  await killing;
  const stored = present(await store.read("load"), "stored");
  expect(stored).toEqual({ record: aRecord({ guest: "load", version }), revision });
  expect(three.members.filter(({ process }) => process.signalCode === "SIGKILL").length).toBe(1);
  expect(version).toBeGreaterThan(50);
  expect(unknown).toBeLessThan(5);
  await store.close();
});
