/** Two pair stores in this process, with real TLS and disks. test/integration/long/pair-store.test.ts kills their processes. */
import { afterAll, beforeAll, describe, expect, test } from "@jest/globals";
import { once } from "node:events";
import { stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { openCuttableLink } from "../../../../test/fixtures/quorum/cuttable-link.ts";
import { type PairNode, type PairServers, preparePairServers } from "../../../../test/fixtures/quorum/pair-servers.ts";
import { describeRecordStore } from "../../../../test/fixtures/quorum/record-store-contract.ts";
import { aRecord, aRequest } from "../../../../test/fixtures/quorum/records.ts";
import { present } from "../../../lib/assert.ts";
import type { PeerIdentity } from "../../../platform/net/peer-identity.ts";
import { issueCertificate } from "../../../platform/net/pki.ts";
import { connectSecurely } from "../../../platform/net/secure-connect.ts";
import { TlsCredentials } from "../../../platform/net/tls.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import { QuorumServer } from "../quorum-server.ts";
import type { RecordStore } from "../record-store.ts";
import { openPairControl } from "./pair-control.ts";
import { createEmptyCopy, forceSole } from "./pair-copy.ts";
import { readPairPeer } from "./pair-members.ts";
import { PairStore } from "./pair-store.ts";
import { PAIR_PROTOCOL, PairMessageEncoder } from "./pair-wire.ts";
import type { Witness } from "./witness.ts";

let pair: PairServers;
let stores: Record<PairNode, PairStore>;
const closers: (() => Promise<void> | void)[] = [];
/** It grants nothing, so that a busy host does not change the roles during a test. */
const witness: Witness = {
  kind: "quorum",
  id: "w",
  problem: undefined,
  claim: () => Promise.resolve(false),
  close: () => undefined,
};

async function openServer(node: PairNode): Promise<PairStore> {
  const { directory, endpoint, tls } = pair[node];
  const credentials = await TlsCredentials.open(tls);
  const common = { port: endpoint.port, credentials, log: silentLog };
  const membersPath = join(pair.root, "pair.json");
  const store = await PairStore.open({ ...common, directory, node, membersPath, witness, linksMin: 1 });
  const server = await QuorumServer.open({ ...common, hosts: [endpoint.host], store });
  closers.push(
    await openPairControl(store),
    () => server.close(),
    () => store.close(),
    () => credentials.close(),
  );
  return store;
}

beforeAll(async () => {
  pair = await preparePairServers();
  stores = { a: await openServer("a"), b: await openServer("b") };
  await pair.waitUntilPaired();
});

afterAll(async () => {
  for (const close of closers) {
    await close();
  }
  await pair.close();
});

/** One server of the pair as an empty store, which closing leaves open. */
function borrow(store: PairStore): RecordStore {
  const guests = new Set<string>();
  return {
    identity: store.identity,
    read: (guest) => store.read(guest),
    count: () => store.count(),
    remove: (guest) => store.remove(guest),
    compareAndSet: (guest, ...rest) => {
      guests.add(guest);
      return store.compareAndSet(guest, ...rest);
    },
    close: async () => {
      await Promise.all([...guests].map((guest) => store.remove(guest)));
    },
  };
}

describeRecordStore("through server a", () => Promise.resolve(borrow(stores.a)));
describeRecordStore("through server b", () => Promise.resolve(borrow(stores.b)));

describe("clients", () => {
  test("see one store at both servers, with its status", async () => {
    const [both, onlyB] = [await pair.connect("a", ["a", "b"]), await pair.connect("b")];
    expect(await both.submit(aRequest({ guest: "web" }))).toMatchObject({ tag: "granted" });
    expect(await onlyB.read("web")).toMatchObject({ record: { owner: "a" } });
    expect(stores.a.identity).toBe(stores.b.identity);
    expect([both.reachable, both.problem]).toEqual([true, undefined]);
    expect(onlyB.pair).toMatchObject({ node: "b", peerNode: "a", standing: "Paired", witness: { isReachable: true } });
  });
});

describe("links", () => {
  test("with 200 records, heartbeats stay small, and reads write nothing", async () => {
    const guests = Array.from({ length: 200 }, (_, index) => `vm-${index}`);
    while (guests.length > 0) {
      await Promise.all(
        guests.splice(0, 20).map((guest) => stores.a.compareAndSet(guest, undefined, aRecord({ guest }))),
      );
    }
    const readStamp = async (): Promise<unknown> => (await stat(join(pair.a.directory, "copy"))).mtimeMs;
    const link = present(pair.b.links[0], "a link");
    await pair.waitUntilPaired();
    const [stamp, bytes, startedMs] = [await readStamp(), link.bytes, performance.now()];
    await stores.a.read("vm-7");
    await sleep(500);
    expect((link.bytes - bytes) / (performance.now() - startedMs)).toBeLessThan(100);
    expect([await readStamp(), await stores.b.count()]).toEqual([stamp, await stores.a.count()]);
  });

  test("follow the member file, and a new link gets all records", async () => {
    const link = await openCuttableLink(pair.b.endpoint.port);
    closers.push(() => link.close());
    const members = { a: pair.a.links.map(({ address }) => address), b: [link.address] };
    await writeFile(join(pair.root, "pair.json"), JSON.stringify(members));
    await pair.waitForReport("a", ({ links: [first] }) => first?.address === link.address && first.isUp);
    await pair.waitUntilPaired();
    await stores.b.remove("vm-7");
    expect([await stores.a.read("vm-7"), await stores.b.count()]).toEqual([undefined, await stores.a.count()]);
  });

  /** If it were accepted, it would replace all records. */
  const overrideFrom = (node: string): Uint8Array =>
    new PairMessageEncoder().encode({
      node,
      serial: { session: "s", number: 1 },
      copy: forceSole(createEmptyCopy("other", new Map()), 0),
      needsEcho: false,
      isStopping: false,
      isStalled: false,
      mayClaim: false,
    });

  test.each<[string, PeerIdentity, Uint8Array]>([
    ["the peer node's agent", { service: "node", name: "b" }, overrideFrom("b")],
    ["another quorum", { service: "quorum", name: "c" }, overrideFrom("b")],
    ["a third node with the same certificate", { service: "quorum", name: "a" }, overrideFrom("c")],
    ["an oversized message", { service: "quorum", name: "b" }, Uint8Array.of(8, 0, 0, 0)],
    ["an invalid message", { service: "quorum", name: "b" }, Buffer.from("\0\0\0\x02{}")],
  ])("are closed without a response for %s", async (_, identity, bytes) => {
    const credentials = await TlsCredentials.open(await issueCertificate(pair.root, { identity }));
    const target = pair.a.endpoint;
    const { socket } = await connectSecurely({
      target,
      credentials,
      expected: { service: "quorum" },
      timeoutMs: 30_000,
      protocols: [PAIR_PROTOCOL],
    });
    socket.resume().write(bytes);
    await once(socket, "close").catch(() => undefined);
    credentials.close();
    expect([socket.bytesRead, stores.a.report.view < 1_000]).toEqual([0, true]);
  });
});

describe("the member file", () => {
  const read = async (members: unknown, linksMin = 1): ReturnType<typeof readPairPeer> => {
    const membersPath = join(pair.root, "members.json");
    await writeFile(membersPath, JSON.stringify(members));
    return await readPairPeer({ node: "a", membersPath, port: 7400, linksMin });
  };

  test("has hosts with or without a port, and may list only this node", async () => {
    expect((await read({ a: [], b: ["192.0.2.2", "b.example:1", "fd00::2", "[fd00::2]:2"] }))?.endpoints).toEqual([
      { host: "192.0.2.2", port: 7400 },
      { host: "b.example", port: 1 },
      { host: "fd00::2", port: 7400 },
      { host: "fd00::2", port: 2 },
    ]);
    expect(await read({ a: [] })).toBeUndefined();
  });

  test.each([
    [null, '"OTHER"'],
    [{ b: ["x"], c: ["y"] }, '"OTHER"'],
    [{ a: [], b: ["x"], c: ["y"] }, '"OTHER"'],
    [{ a: [], B: ["x"] }, '"B"'],
    [{ a: [], b: "x" }, "8"],
    [{ a: [], b: ["x:70000"] }, "x:70000"],
    [{ a: [], b: [7] }, "7"],
  ])("%j is refused", async (members, name) => {
    await expect(read(members)).rejects.toThrow(failureWith("BadFlag", "--pair-file", name));
  });

  test("needs two different links if there is no witness", async () => {
    await expect(read({ a: [], b: ["x", "x"] }, 2)).rejects.toThrow(failureWith("BadFlag", "--pair-file"));
  });
});
