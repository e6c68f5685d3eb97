/** The service and its client over real mutual TLS; the store is real, or a small one with fault injection. */
import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from "@jest/globals";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type AddressInfo, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { textWith } from "../../../test/fixtures/messages.ts";
import { FakeDisk } from "../../../test/fixtures/quorum/fake-disk.ts";
import { aRecord, aRequest } from "../../../test/fixtures/quorum/records.ts";
import { ensureCaDirectory, filesOf, issueCertificate } from "../../platform/net/pki.ts";
import { QuorumConnection, type QuorumConnectionOptions } from "./client/quorum-connection.ts";
import { encodeQuorumMessage, QuorumMessageDecoder } from "./client/quorum-wire.ts";
import { connectSecurely } from "../../platform/net/secure-connect.ts";
import { TlsCredentials } from "../../platform/net/tls.ts";
import type { Cluster } from "../../platform/kube/cluster.ts";
import { QuorumRecords } from "../../operator/quorum-records.ts";
import type { QuorumRequest } from "../core/quorum-record.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { FileStore } from "./file-store.ts";
import { QuorumServer, type QuorumServerOptions } from "./quorum-server.ts";
import { QuorumService } from "./quorum-service.ts";
import { StoreFailure, type RecordStore } from "./record-store.ts";

let directory = "";
const credentials = new Map<string, TlsCredentials>();
const closing: (() => unknown)[] = [];

beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), "quorum-test-"));
  await ensureCaDirectory(directory);
  const identities = [
    { service: "node", name: "a" },
    { service: "node", name: "b" },
    { service: "quorum", name: "q" },
    { service: "operator", name: "o" },
  ] as const;
  for (const identity of identities) {
    await issueCertificate(directory, { identity });
    credentials.set(identity.name, await TlsCredentials.open(filesOf(directory, identity)));
  }
});

afterAll(async () => {
  credentials.forEach((entry) => {
    entry.close();
  });
  await rm(directory, { recursive: true, force: true });
});

afterEach(async () => {
  jest.restoreAllMocks();
  for (const close of closing.splice(0).reverse()) {
    await close();
  }
});

function credentialsOf(name: string): TlsCredentials {
  const found = credentials.get(name);
  if (found === undefined) {
    throw new Error(`no certificate for ${name}`);
  }
  return found;
}

async function serve(store: RecordStore, change: Partial<QuorumServerOptions> = {}): Promise<QuorumServer> {
  const server = await QuorumServer.open({
    hosts: ["127.0.0.1"],
    port: 0,
    credentials: credentialsOf("q"),
    store,
    log: silentLog,
    ...change,
  });
  closing.push(() => server.close());
  return server;
}

function openClient(
  name: string,
  ports: readonly number[],
  change: Partial<QuorumConnectionOptions> = {},
): QuorumConnection {
  const connection = new QuorumConnection({
    endpoints: ports.map((port) => ({ host: "127.0.0.1", port })),
    credentials: credentialsOf(name),
    ...change,
  });
  closing.push(() => {
    connection.close();
  });
  return connection;
}

/** Longer than a test may take, so a call that returns has not waited for a timeout. */
const NO_TIMEOUTS = { requestTimeoutMs: 3_600_000, responseTimeoutMs: 3_600_000 };

const newStore = (): Promise<FileStore> => FileStore.load(new FakeDisk());
const reading = (connection: QuorumConnection, guest = "guest"): Promise<unknown> =>
  connection.read(guest).then((result) => (result.tag === "read" ? result.record : result.failure.detail));
const request = (
  by: string,
  requestId: string,
  expectedVersion: number,
  change: QuorumRequest["change"],
): QuorumRequest => aRequest({ by, requestId, expectedVersion, change });

async function until(condition: () => boolean, what: string): Promise<void> {
  const endMs = performance.now() + 60_000;
  while (!condition()) {
    if (performance.now() > endMs) {
      throw new Error(`timed out waiting until ${what}`);
    }
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

describe("a list of servers", () => {
  async function connect(stores: readonly RecordStore[]): Promise<QuorumConnection> {
    const servers = await Promise.all(stores.map((store) => serve(store)));
    const health = jest.spyOn(QuorumService.prototype, "respond");
    const ports = servers.map(({ port }) => port);
    const client = openClient("a", ports, { timing: { healthIntervalMs: 20 } });
    await until(() => health.mock.calls.length > 20 && client.reachable, "all servers have responded");
    return client;
  }

  test("is reported if their stores differ", async () => {
    const client = await connect([await newStore(), await newStore()]);
    await until(() => client.problem !== undefined, "a problem is reported");
    expect(client.problem).toMatch(/different stores.*split brain/);
  });

  test("is accepted if they share their store", async () => {
    const store = await newStore();
    expect((await connect([store, store])).problem).toBeUndefined();
  });
});

describe("the rules over the wire", () => {
  test("a pair's lifecycle: created, in sync, taken over; the old owner learns the new owner", async () => {
    const { port } = await serve(await newStore());
    const [a, b] = [openClient("a", [port]), openClient("b", [port])];
    expect(await reading(a)).toBeUndefined();
    const created = await a.submit(request("a", "a1", 0, { tag: "create", peer: "b" }));
    expect(created).toEqual({ tag: "granted", changed: true, record: aRecord({ lastRequestId: "a1" }) });
    expect(await b.submit(request("b", "b1", 1, { tag: "takeOver" }))).toMatchObject({
      tag: "refused",
      reason: "PeerStale",
    });
    expect(await a.submit(request("a", "a2", 1, { tag: "declareInSync", epoch: 7 }))).toMatchObject({ tag: "granted" });
    const taken = await b.submit(request("b", "b2", 2, { tag: "takeOver" }));
    expect(taken).toMatchObject({
      tag: "granted",
      record: { version: 3, term: 2, owner: "b", peer: "a", peerState: "Stale", epoch: 7 },
    });
    const late = await a.submit(request("a", "a3", 2, { tag: "runAlone" }));
    expect(late).toMatchObject({ tag: "refused", reason: "VersionMismatch", record: { owner: "b", term: 2 } });
    expect(await reading(a)).toEqual(taken.tag === "granted" ? taken.record : undefined);
  });

  test("[quorum-grants-once] exactly one of two concurrent requests on one version is granted", async () => {
    const { port } = await serve(await newStore());
    const [a, b] = [openClient("a", [port]), openClient("b", [port])];
    await a.submit(request("a", "create", 0, { tag: "create", peer: "b" }));
    let version = 1;
    for (let round = 0; round < 20; round += 1) {
      const owner = round % 2 === 0 ? "a" : "b";
      const [own, other] = owner === "a" ? [a, b] : [b, a];
      const peer = owner === "a" ? "b" : "a";
      await own.submit(request(owner, `sync ${round}`, version, { tag: "declareInSync", epoch: round }));
      const outcomes = await Promise.all([
        own.submit(request(owner, `alone ${round}`, version + 1, { tag: "runAlone" })),
        other.submit(request(peer, `take ${round}`, version + 1, { tag: "takeOver" })),
      ]);
      expect(outcomes.map(({ tag }) => tag).sort()).toEqual(["granted", "refused"]);
      version += 2;
      if (outcomes[0].tag === "granted") {
        await own.submit(request(owner, `sync again ${round}`, version, { tag: "declareInSync", epoch: round }));
        await other.submit(request(peer, `take again ${round}`, version + 1, { tag: "takeOver" }));
        version += 2;
      }
    }
  });

  test("a repeated request is applied once, and a replayed one of an old version is not applied", async () => {
    const { port } = await serve(await newStore());
    const a = openClient("a", [port]);
    const create = request("a", "a1", 0, { tag: "create", peer: "b" });
    await a.submit(create);
    expect(await a.submit(create)).toMatchObject({ tag: "granted", changed: false, record: { version: 1 } });
    const sync = request("a", "a2", 1, { tag: "declareInSync", epoch: 1 });
    await a.submit(sync);
    await a.submit(request("a", "a3", 2, { tag: "runAlone" }));
    expect(await a.submit(sync)).toMatchObject({
      tag: "refused",
      reason: "VersionMismatch",
      record: { version: 3, peerState: "Stale" },
    });
    expect(await a.submit(create)).toMatchObject({ tag: "refused", reason: "RecordExists" });
  });
});

describe("authorization", () => {
  test("a node cannot impersonate another one", async () => {
    const { port } = await serve(await newStore());
    const [a, b] = [openClient("a", [port]), openClient("b", [port])];
    await a.submit(request("a", "a1", 0, { tag: "create", peer: "b" }));
    const outcome = await b.submit(request("a", "a2", 1, { tag: "declareInSync", epoch: 1 }));
    expect(outcome).toMatchObject({ tag: "unreachable", failure: { detail: { code: "ForeignNode" } } });
    expect(outcome.tag === "unreachable" ? outcome.failure.message : "").toEqual(textWith("node b", "node a"));
    expect(await reading(a)).toMatchObject({ version: 1, peerState: "Stale" });
  });

  test("only the operator can remove the record of a deleted guest", async () => {
    const { port } = await serve(await newStore());
    const a = openClient("a", [port]);
    await a.submit(request("a", "a1", 0, { tag: "create", peer: "b" }));
    await expect(a.remove("guest")).rejects.toMatchObject({ detail: { code: "ForeignNode" } });
    expect(await reading(a)).toMatchObject({ version: 1 });
    const operator = openClient("o", [port]);
    await operator.remove("guest");
    expect(await reading(a)).toBeUndefined();
    await operator.remove("guest");
    // It may only read and remove.
    expect(await operator.submit(request("a", "o1", 0, { tag: "create", peer: "b" }))).toMatchObject({
      tag: "unreachable",
      failure: { detail: { code: "ForeignNode" } },
    });
  });

  test("the operator finds it by its Service's EndpointSlices", async () => {
    const { port } = await serve(await newStore());
    const a = openClient("a", [port]);
    await a.submit(request("a", "a1", 0, { tag: "create", peer: "b" }));
    const slice = { addressType: "IPv4", endpoints: [{ addresses: ["127.0.0.1"] }], ports: [{ name: "quorum", port }] };
    const requested: unknown[] = [];
    const list = (kind: { readonly kind: string }, scope: unknown): Promise<unknown> => {
      requested.push(kind.kind, scope);
      return Promise.resolve({ items: [slice], resourceVersion: "1" });
    };
    const records = new QuorumRecords({
      cluster: { list } as unknown as Pick<Cluster, "list">,
      namespace: "twinrun",
      service: "twinrun-quorum",
      endpoints: [],
      openCredentials: () => Promise.resolve(credentialsOf("o")),
    });
    await records.remove("guest");
    expect(await reading(a)).toBeUndefined();
    expect(requested).toEqual([
      "EndpointSlice",
      { namespace: "twinrun", labelSelector: "kubernetes.io/service-name=twinrun-quorum" },
    ]);
  });

  test("quorum and node certificates are not interchangeable", async () => {
    const { port } = await serve(await newStore());
    const outcome = await openClient("q", [port], { timing: { requestTimeoutMs: 400 } }).submit(
      request("q", "r", 0, { tag: "create", peer: "b" }),
    );
    expect(outcome.tag).toBe("unreachable");
    const impostor = await serve(await newStore(), { credentials: credentialsOf("b") });
    const refused = await openClient("a", [impostor.port], { timing: { requestTimeoutMs: 2_000 } }).read("guest");
    expect(refused.tag === "unreachable" ? refused.failure.message : "").toEqual(textWith("twinrun://quorum/"));
  });
});

describe("bad input", () => {
  async function connectRaw(
    port: number,
  ): Promise<{ write(bytes: Uint8Array): void; responses: unknown[]; isClosed(): boolean }> {
    const expected = { service: "quorum" } as const;
    const target = { host: "127.0.0.1", port };
    const { socket } = await connectSecurely({ target, credentials: credentialsOf("a"), expected, timeoutMs: 20_000 });
    const decoder = new QuorumMessageDecoder();
    const responses: unknown[] = [];
    socket.on("data", (chunk: Buffer) => responses.push(...decoder.push(chunk)));
    socket.on("error", () => undefined);
    closing.push(() => socket.destroy());
    return { write: (bytes) => socket.write(bytes), responses, isClosed: () => socket.destroyed };
  }
  const framed = (text: string): Uint8Array => {
    const bytes = Buffer.alloc(4 + Buffer.byteLength(text));
    bytes.writeUInt32BE(bytes.length - 4);
    bytes.write(text, 4);
    return bytes;
  };

  test.each([
    { what: "a length of 2 GiB", bytes: Buffer.from([0x7f, 255, 255, 255]) },
    { what: "HTTP", bytes: Buffer.from("POST /v3/kv/txn HTTP/1.1\r\n\r\n") },
    { what: "text that is no JSON", bytes: framed("{") },
    { what: "an unknown call", bytes: framed('{"version":1,"id":1,"call":{"tag":"erase"}}') },
    {
      what: "a guest that leads out of the directory",
      bytes: framed('{"version":1,"id":1,"call":{"tag":"read","guest":"../x"}}'),
    },
    { what: "a fraction as version", bytes: framed(JSON.stringify({ version: 1, id: 1, call: { tag: "change", request: { ...aRequest(), expectedVersion: 0.5 } } })) }, // prettier-ignore
    { what: "null", bytes: framed("null") },
  ])("$what ends that connection and nothing else", async ({ bytes }) => {
    const { port } = await serve(await newStore());
    const raw = await connectRaw(port);
    raw.write(bytes);
    await until(() => raw.isClosed(), "closed");
    expect(await reading(openClient("a", [port]))).toBeUndefined();
  });

  test("a version mismatch is refused and names both versions, and the connection stays open", async () => {
    const { port } = await serve(await newStore());
    const raw = await connectRaw(port);
    raw.write(encodeQuorumMessage({ version: 2, id: 9, call: { tag: "read", guest: "guest" } }));
    raw.write(encodeQuorumMessage({ version: 1, id: 10, call: { tag: "read", guest: "guest" } }));
    await until(() => raw.responses.length === 2, "answered");
    expect(raw.responses).toMatchObject([
      {
        id: 9,
        answer: {
          tag: "notDone",
          code: "PeerVersionMismatch",
          why: expect.stringMatching(/version 2 .*service 1/) as unknown,
        },
      },
      { id: 10, answer: { tag: "record" } },
    ]);
  });

  test("a flooding node is throttled, and others are not", async () => {
    // With a frozen clock the rate limit allows one burst per connection and nothing more.
    jest.spyOn(performance, "now").mockReturnValue(performance.now());
    const { port } = await serve(await newStore());
    const raw = await connectRaw(port);
    const calls = Array.from({ length: 5_000 }, (_, id) =>
      encodeQuorumMessage({ version: 1, id, call: { tag: "read", guest: "guest" } }),
    );
    raw.write(Buffer.concat(calls));
    await until(() => raw.responses.length >= 200, "the burst is answered");
    expect(await openClient("b", [port], { timing: NO_TIMEOUTS }).read("guest")).toMatchObject({ tag: "read" });
    expect(raw.responses).toHaveLength(200);
  });

  test("an idle connection is closed", async () => {
    const { port } = await serve(await newStore(), { idleTimeoutMs: 100 });
    const raw = await connectRaw(port);
    await until(() => raw.isClosed(), "closed");
  });
});

/** A store whose responses can be delayed or made to fail. */
class FaultyStore implements RecordStore {
  readonly identity: string;
  readonly #inner: RecordStore;
  beforeRead: () => Promise<void> = () => Promise.resolve();
  beforeSet: () => Promise<void> = () => Promise.resolve();
  afterSet: () => Promise<void> = () => Promise.resolve();
  sets = 0;

  constructor(inner: RecordStore) {
    this.identity = inner.identity;
    this.#inner = inner;
  }
  async read(guest: string): ReturnType<RecordStore["read"]> {
    await this.beforeRead();
    return await this.#inner.read(guest);
  }
  async compareAndSet(...args: Parameters<RecordStore["compareAndSet"]>): ReturnType<RecordStore["compareAndSet"]> {
    await this.beforeSet();
    const outcome = await this.#inner.compareAndSet(...args);
    this.sets += outcome.tag === "stored" ? 1 : 0;
    await this.afterSet();
    return outcome;
  }
  count(): Promise<number> {
    return this.#inner.count();
  }
  remove(guest: string): Promise<void> {
    return this.#inner.remove(guest);
  }
  close(): Promise<void> {
    return this.#inner.close();
  }
}

const never = (): Promise<void> => new Promise(() => undefined);
const create = request("a", "a1", 0, { tag: "create", peer: "b" });

describe("client outcomes under faults", () => {
  const timing = { requestTimeoutMs: 2_400, responseTimeoutMs: 600, healthIntervalMs: 50 };

  test("the store rejects the write: unreachable, with the reason", async () => {
    const store = new FaultyStore(await newStore());
    store.beforeSet = () =>
      Promise.reject(new StoreFailure({ code: "StoreUnavailable", why: "full" }, "the disk is full"));
    const { port } = await serve(store);
    const outcome = await openClient("a", [port], { timing }).submit(create);
    expect(outcome).toMatchObject({ tag: "unreachable", failure: { detail: { code: "StoreUnavailable" } } });
    expect(outcome.tag === "unreachable" ? outcome.failure.message : "").toContain("the disk is full");
  });

  test("no response at all: unknown, although it was applied", async () => {
    const store = new FaultyStore(await newStore());
    store.afterSet = () => {
      store.beforeRead = never;
      return never();
    };
    const { port } = await serve(store);
    const a = openClient("a", [port], { timing });
    expect((await a.submit(create)).tag).toBe("unknown");
    store.beforeRead = () => Promise.resolve();
    await until(() => a.reachable, "the client has found the store answering again");
    expect(await reading(a)).toMatchObject({ owner: "a", version: 1 });
    expect(store.sets).toBe(1);
  });

  test("the first response is lost: retried on a new connection and applied once", async () => {
    const store = new FaultyStore(await newStore());
    store.afterSet = () => {
      store.afterSet = () => Promise.resolve();
      return never();
    };
    const { port } = await serve(store);
    expect(await openClient("a", [port], { timing }).submit(create)).toMatchObject({ tag: "granted", changed: false });
    expect(store.sets).toBe(1);
  });

  test("the first replica hangs: the request is hedged to the second and applied once", async () => {
    const store = new FaultyStore(await newStore());
    const hanging = new FaultyStore(store);
    hanging.beforeSet = never;
    const [first, second] = [await serve(hanging), await serve(store)];
    const a = openClient("a", [first.port, second.port], { timing: NO_TIMEOUTS });
    await until(() => a.reachable, "connected");
    await a.read("guest");
    await new Promise((resolve) => setTimeout(resolve, 50)); // Both connections are warm.
    expect(await a.submit(create)).toMatchObject({ tag: "granted", changed: true });
    expect(store.sets).toBe(1);
  });

  test("nothing listens: quickly unreachable, naming the endpoint; works again once it is up", async () => {
    const probe = await new Promise<Server>((resolve) => {
      const server = createServer().listen(0, "127.0.0.1", () => {
        resolve(server);
      });
    });
    const { port } = probe.address() as AddressInfo;
    await new Promise((resolve) => probe.close(resolve));
    const seen: boolean[] = [];
    const a = openClient("a", [port], { onReachable: (reachable) => seen.push(reachable), timing: NO_TIMEOUTS });
    const outcome = await a.submit(create);
    expect(outcome).toMatchObject({ tag: "unreachable", failure: { detail: { code: "QuorumUnreachable" } } });
    expect(outcome.tag === "unreachable" ? outcome.failure.message : "").toEqual(textWith("127.0.0.1", String(port)));
    const server = await serve(await newStore(), { port });
    await until(() => a.reachable, "reachable");
    expect((await a.submit(create)).tag).toBe("granted");
    await server.close();
    await until(() => !a.reachable, "lost");
    expect(seen).toEqual([true, false]);
  });

  test("a server accepts but never responds: unreachable, because nothing was sent", async () => {
    const silent = createServer((socket) => socket.on("error", () => undefined));
    await new Promise<void>((resolve) => silent.listen(0, "127.0.0.1", resolve));
    closing.push(() => silent.close());
    const { port } = silent.address() as AddressInfo;
    const a = openClient("a", [port], { timing: { ...timing, connectTimeoutMs: 100 } });
    expect((await a.submit(create)).tag).toBe("unreachable");
    a.close();
  });

  test("the quorum is reachable only while its store responds", async () => {
    const store = await newStore();
    let isDown = false;
    const read: RecordStore["read"] = (guest) =>
      isDown ? Promise.reject(new StoreFailure({ code: "StoreUnavailable", why: "" }, "no leader")) : store.read(guest);
    const { port } = await serve(Object.assign(new FaultyStore(store), { read }));
    const a = openClient("a", [port], { timing });
    await until(() => a.reachable, "reachable");
    isDown = true;
    await until(() => !a.reachable, "the store's silence is seen");
    isDown = false;
    await until(() => a.reachable, "reachable again");
  });

  test("a replica with an overdue response is not tried first", async () => {
    const store = await newStore();
    let isHung = false;
    let hungCount = 0;
    const read: RecordStore["read"] = (guest) => {
      if (!isHung) {
        return store.read(guest);
      }
      hungCount += guest === "guest" ? 1 : 0;
      return new Promise(() => undefined);
    };
    const hung = await serve(Object.assign(new FaultyStore(store), { read }));
    const good = await serve(store);
    const slowly = { hedgeMs: 300, responseTimeoutMs: 60_000, healthIntervalMs: 60_000 };
    const a = openClient("a", [hung.port, good.port], { timing: slowly });
    await until(() => a.latencyMs !== undefined, "reachable");
    expect(await reading(a)).toBeUndefined();
    isHung = true;
    expect(await reading(a)).toBeUndefined();
    expect(await reading(a)).toBeUndefined();
    expect(hungCount).toBe(1);
  });

  test("shutdown: pending calls complete before the connection closes", async () => {
    const store = new FaultyStore(await newStore());
    store.beforeSet = () => new Promise((resolve) => setTimeout(resolve, 100));
    const server = await serve(store);
    const a = openClient("a", [server.port]);
    await until(() => a.reachable, "reachable");
    const pending = a.submit(create);
    await new Promise((resolve) => setTimeout(resolve, 20));
    await server.close();
    expect((await pending).tag).toBe("granted");
  });
});

describe("endpoints that change while connections are up", () => {
  test("a remaining replica keeps its connection, an added one is used, and a removed one is not", async () => {
    const store = await newStore();
    const [first, second] = [await serve(store), await serve(store)];
    const changes: boolean[] = [];
    const onReachable = (reachable: boolean): void => {
      changes.push(reachable);
    };
    const a = openClient("a", [first.port], { onReachable });
    await until(() => a.reachable, "the first replica is reachable");
    const endpoint = ({ port }: QuorumServer): { host: string; port: number } => ({
      host: "127.0.0.1",
      port,
    });
    a.setEndpoints([endpoint(second), endpoint(first)]);
    expect(a.reachable).toBe(true);
    await first.close();
    await until(() => a.reachable, "the second replica is reachable");
    expect(await reading(a)).toBeUndefined();
    a.setEndpoints([endpoint(second)]);
    expect(await reading(a)).toBeUndefined();
    a.setEndpoints([]);
    expect(a.reachable).toBe(false);
    a.setEndpoints([endpoint(second)]);
    await until(() => a.reachable, "the second replica is reachable again");
    expect(changes.at(-1)).toBe(true);
  });

  test("a request in flight to a removed replica is retried on a remaining one", async () => {
    const store = await newStore();
    const silent: RecordStore = {
      identity: store.identity,
      read: () => new Promise(() => undefined),
      compareAndSet: () => new Promise(() => undefined),
      count: () => new Promise(() => undefined),
      remove: never,
      close: () => Promise.resolve(),
    };
    const slow = await serve(silent);
    const good = await serve(store);
    const a = openClient("a", [slow.port], { timing: { hedgeMs: 5_000 } });
    const requested = reading(a);
    a.setEndpoints([{ host: "127.0.0.1", port: good.port }]);
    expect(await requested).toBeUndefined();
  });
});
