/** The pair store's processes under kill -9, restarts and damage, and the commands of `twinrun pair`. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { execFile, execFileSync } from "node:child_process";
import { readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { present } from "../../../src/lib/assert.ts";
import type { QuorumConnection } from "../../../src/replication/quorum/client/quorum-connection.ts";
import type { QuorumChange, QuorumRecord } from "../../../src/replication/core/quorum-record.ts";
import { FileStore } from "../../../src/replication/quorum/file-store.ts";
import {
  PAIR_NODES,
  type PairNode,
  type PairServers,
  preparePairServers,
  QuorumProcess,
} from "../../fixtures/quorum/pair-servers.ts";
import { aRecord, aRequest } from "../../fixtures/quorum/records.ts";
import { startWitnessProcess } from "../../fixtures/quorum/witness-process.ts";

const TIMEOUT_MS = 300_000;
const otherOf = (node: PairNode): PairNode => (node === "a" ? "b" : "a");

let pair: PairServers;
let witness: QuorumProcess | undefined;
beforeEach(async () => {
  pair = await preparePairServers();
});
afterEach(async () => {
  await witness?.stop();
  await pair.close();
});

async function startWithWitness(): Promise<void> {
  const { process, args } = await startWitnessProcess(join(pair.root, "witness"), { plant: pair.root });
  witness = process;
  await pair.start(args);
}

function runCommand(node: PairNode, ...args: readonly string[]): Promise<{ status: unknown; output: string }> {
  const script = new URL("../../../src/main/pair.ts", import.meta.url).pathname;
  return new Promise((resolve) => {
    execFile(process.execPath, [script, ...args, "--directory", pair[node].directory], (error, stdout, stderr) =>
      resolve({ status: error?.code ?? 0, output: stdout + stderr }),
    );
  });
}

/** Retries until it is decided, as an engine does. */
async function create(client: QuorumConnection, by: PairNode, guest: string): Promise<void> {
  const endMs = Date.now() + 60_000;
  while (Date.now() < endMs) {
    const { tag } = await client.submit(aRequest({ guest, by, change: { tag: "create", peer: otherOf(by) } }));
    expect(tag).not.toBe("refused");
    if (tag === "granted") {
      return;
    }
    await sleep(20);
  }
  throw new Error(`${guest} was not created:\n${pair[by].process.output.slice(-3_000)}`);
}

async function listMissing(node: PairNode, guests: readonly string[]): Promise<string[]> {
  const client = await pair.connect(node);
  await create(client, node, `${node}-serves`);
  const missing = [];
  for (const guest of guests) {
    let reading = await client.read(guest);
    while (reading.tag !== "read") {
      await sleep(20);
      reading = await client.read(guest);
    }
    missing.push(...(reading.record === undefined ? [guest] : []));
  }
  return missing;
}

test(
  "no grant is lost while the servers are killed and stopped in turn under load, and then both at once",
  async () => {
    await startWithWitness();
    const granted: string[] = [];
    const stop = new AbortController();
    const writers = PAIR_NODES.map(async (node) => {
      const client = await pair.connect(node, [node, otherOf(node)]);
      for (let index = 0; !stop.signal.aborted; index += 1) {
        await create(client, node, `${node}${index}`);
        granted.push(`${node}${index}`);
        await sleep(50);
      }
    });
    for (const [node, signal] of [
      ["a", "SIGKILL"],
      ["b", "SIGKILL"],
      ["b", "SIGTERM"],
      ["a", "SIGTERM"],
      ["b", "SIGKILL"],
    ] as const) {
      const { process } = pair[node];
      const { view } = await pair.waitUntilPaired();
      await process.stop(signal);
      // On a busy host this server may have taken the other for dead just before, and then that one has to wait for it.
      const hasClaimed = [...process.output.matchAll(/"view":(\d+).*claiming the view/g)].some(
        ([, claimed]) => Number(claimed) >= view,
      );
      if (!hasClaimed) {
        await create(await pair.connect(otherOf(node)), otherOf(node), `alone${view}`);
        granted.push(`alone${view}`);
      }
      await process.start();
    }
    await pair.waitUntilPaired();
    await Promise.all(PAIR_NODES.map((node) => pair[node].process.stop()));
    await Promise.all(PAIR_NODES.map((node) => pair[node].process.start()));
    stop.abort();
    await Promise.all(writers);
    expect(granted.length).toBeGreaterThan(10);
    expect([await listMissing("a", granted), await listMissing("b", granted)]).toEqual([[], []]);
  },
  TIMEOUT_MS,
);

test(
  "one cut link changes nothing; with all cut, of two competing requests exactly one is granted",
  async () => {
    await startWithWitness();
    const [a, b] = [await pair.connect("a"), await pair.connect("b")];
    PAIR_NODES.forEach((node) => (present(pair[node].links[0], "a link").isCut = true));
    await create(a, "a", "web");
    await a.submit(
      aRequest({ guest: "web", requestId: "r2", expectedVersion: 1, change: { tag: "declareInSync", epoch: 1 } }),
    );
    const { links } = await pair.waitForReport(
      "a",
      (report) => report.standing === "Paired" && report.links[0]?.isUp === false,
    );
    expect(links[1]?.isUp).toBe(true);

    pair.setLinksCut(true);
    const request = { guest: "web", requestId: "r3", expectedVersion: 2 };
    let tags: string[] = [];
    while (!tags.includes("granted")) {
      const outcomes = await Promise.all([
        a.submit({ ...request, by: "a", change: { tag: "runAlone" } }),
        b.submit({ ...request, by: "b", change: { tag: "takeOver" } }),
      ]);
      tags = outcomes.map(({ tag }) => tag);
    }
    expect(tags.filter((tag) => tag === "granted")).toHaveLength(1);
    pair.setLinksCut(false);
    await pair.waitUntilPaired();
    const record = { owner: tags[0] === "granted" ? "a" : "b", version: 3 };
    expect([await a.read("web"), await b.read("web")]).toMatchObject([{ record }, { record }]);
  },
  TIMEOUT_MS,
);

test(
  "both servers restart in turn while the witness is down",
  async () => {
    await startWithWitness();
    await witness?.stop();
    for (const node of PAIR_NODES) {
      await pair[node].process.stop("SIGTERM");
      await create(await pair.connect(otherOf(node)), otherOf(node), `without-${node}`);
      await pair[node].process.start();
      await pair.waitForReport(node, ({ problem }) => problem === undefined);
    }
    expect(await listMissing("b", ["without-a", "without-b"])).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "a server whose disk hangs yields to the other, and pairs again after the repair",
  async () => {
    await startWithWitness();
    const node = (await pair.waitUntilPaired()).leader === "a" ? "a" : "b";
    // Opening a named pipe blocks until somebody reads it.
    const pipe = join(pair[node].directory, "copy.new");
    execFileSync("mkfifo", [pipe]);
    await create(await pair.connect(node, [node, otherOf(node)]), node, "web");
    expect(await pair.waitForReport(node, ({ standing }) => standing === "Sole")).toMatchObject({
      leader: otherOf(node),
    });
    await rename(pipe, `${pipe}.old`);
    await readFile(`${pipe}.old`);
    await pair.waitUntilPaired();
    await pair[otherOf(node)].process.stop();
    expect(await listMissing(node, ["web"])).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "a server with a damaged copy does not start, and joins as a new one once the file is gone",
  async () => {
    await pair.start(["--witness", "none"]);
    await create(await pair.connect("a"), "a", "web");
    await pair.a.process.stop();
    const path = join(pair.a.directory, "copy");
    await writeFile(path, (await readFile(path, "utf8")).replace('"owner":"a"', '"owner":"b"'));
    await expect(pair.a.process.start()).rejects.toThrow(/exit status 1.*copy cannot be used \(its checksum is wrong/s);
    await rm(path);
    await pair.a.process.start();
    await pair.waitUntilPaired();
    await pair.b.process.stop();
    expect(await listMissing("a", ["web"])).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "force-sole states its risks, is refused while the store works, and outlasts a restart and the lost server's return",
  async () => {
    await pair.start(["--witness", "none"]);
    await create(await pair.connect("a"), "a", "web");
    const refusal = (text: string): object => ({ status: 1, output: expect.stringContaining(text) });
    expect(await runCommand("a", "force-sole", "--confirm")).toEqual(refusal("needs no override"));
    await pair.a.process.stop("SIGTERM");
    await pair.b.process.stop();
    expect(await runCommand("a", "status")).toEqual(refusal("start twinrun quorum"));
    await pair.a.process.start();
    const waiting = await (await pair.connect("a")).read("web");
    expect(waiting).toMatchObject({ failure: { message: expect.stringContaining("twinrun pair force-sole") } });
    expect(await runCommand("a", "force-sole")).toEqual(refusal("split brain"));

    const { output } = await runCommand("a", "force-sole", "--confirm");
    expect(JSON.parse(output)).toMatchObject({ standing: "Sole", leader: "a", survivesEitherServer: false });
    await pair.a.process.stop();
    await pair.a.process.start();
    await create(await pair.connect("a"), "a", "db");
    await pair.b.process.start();
    await pair.waitUntilPaired();
    expect(await listMissing("b", ["web", "db"])).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "a failover after force-sole is recorded as an override, but no later one",
  async () => {
    await pair.start(["--witness", "none"]);
    const change = async (by: PairNode, change: QuorumChange): Promise<QuorumRecord | undefined> => {
      const client = await pair.connect(by);
      const reading = await client.read("web");
      const expectedVersion = reading.tag === "read" ? (reading.record?.version ?? 0) : 0;
      const outcome = await client.submit({
        guest: "web",
        by,
        requestId: `${expectedVersion}`,
        expectedVersion,
        change,
      });
      return outcome.tag === "granted" ? outcome.record : undefined;
    };
    await change("b", { tag: "create", peer: "a" });
    await change("b", { tag: "declareInSync", epoch: 1 });
    await pair.a.process.stop("SIGTERM");
    await pair.b.process.stop();
    await pair.a.process.start();
    await runCommand("a", "force-sole", "--confirm");
    const override = { who: "twinrun pair force-sole", term: 2 };
    expect(await change("a", { tag: "takeOver" })).toMatchObject({ owner: "a", term: 2, override });
    await change("a", { tag: "declareInSync", epoch: 2 });
    expect(await change("a", { tag: "runAlone" })).toMatchObject({ term: 2, override });
  },
  TIMEOUT_MS,
);

test(
  "import takes over a stopped file store once, which then never serves again",
  async () => {
    const from = join(pair.root, "file-store");
    const importOn = (node: PairNode): Promise<unknown> => runCommand(node, "import", "--node", node, "--from", from);
    const old = await FileStore.open(from);
    await old.compareAndSet("shop/web", undefined, aRecord({ guest: "shop/web", term: 4 }));
    expect(await importOn("b")).toEqual({ status: 1, output: expect.stringContaining("in use by another quorum") });
    await old.close();
    expect(await importOn("b")).toEqual({ status: 0, output: "records imported: 1\n" });
    expect(await importOn("b")).toEqual({ status: 1, output: expect.stringContaining("has records already") });

    const { certPath, keyPath, caPath } = pair.a.tls;
    const args = [
      "--listen",
      "127.0.0.1:0",
      "--store",
      `file:${from}`,
      "--cert",
      certPath,
      "--key",
      keyPath,
      "--ca",
      caPath,
    ];
    await expect(new QuorumProcess(args).start()).rejects.toThrow("a pair store has taken over the records");
    await pair.start(["--witness", "none"]);
    expect(await (await pair.connect("a")).read("shop/web")).toMatchObject({ record: { term: 4 } });
  },
  TIMEOUT_MS,
);
