/** Which points a site can read from a real vault, with and without the grants of its operator. */
import { afterAll, beforeAll, beforeEach, expect, test } from "@jest/globals";
import { createPrivateKey, generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf, VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { buildAssignment, buildRecoveryOrder } from "../../../../test/fixtures/replication/guest-assignment.ts";
import { present } from "../../../lib/assert.ts";
import { chooseGrantExpiry, type RestoreTerms } from "../../../api/restore-grant.ts";
import { filesOf } from "../../../platform/net/pki.ts";
import { TlsCredentials } from "../../../platform/net/tls.ts";
import { silentLog } from "../../../platform/telemetry/log.ts";
import type { GuestAssignment } from "../../../replication/core/assignment.ts";
import { GuestSnapshots } from "../../agent/guest-snapshots.ts";
import { encodeRestoreKey, signRestoreTerms } from "../../client/grant-signature.ts";
import { VaultReader } from "../../client/vault-reader.ts";
import type { Vault } from "../vault.ts";

const site = { service: "site", name: "here" } as const;
const operatorKey = generateKeyPairSync("ed25519").privateKey;
const otherKey = generateKeyPairSync("ed25519").privateKey;
const trusting = { sites: { here: { restoreKeys: [encodeRestoreKey(operatorKey)] } } };
const [web, db] = [helloOf("web", 2 ** 20), helloOf("db", 2 ** 20)];
let bench: VaultBench;

const vault = (): Vault => present(bench.vault, "a vault");
const target = () => ({ host: "127.0.0.1", port: bench.port });
const configure = (changes: object): void => {
  vault().config = bench.configOf(changes);
};

function grantOf(changes: Partial<RestoreTerms> = {}, key = operatorKey): string {
  const { uid, name } = web.guest;
  return signRestoreTerms({ uid, name, point: 1, expiresAtMs: chooseGrantExpiry(Date.now()), ...changes }, key);
}

async function asNode<Result>(use: (reader: VaultReader) => Promise<Result>): Promise<Result> {
  const credentials = await TlsCredentials.open(filesOf(bench.pki, site));
  const reader = await VaultReader.open({ target: target(), credentials }).finally(() => credentials.close());
  return use(reader).finally(() => reader.close());
}

const refusal = (reason: string) => ({ detail: { code: "NotAllowed" }, message: expect.stringContaining(reason) });

const request = (grant: string | undefined, point = "1") =>
  asNode((reader) => reader.requestRestore(web.guest, point, grant));

/** Tries every point of both VMs, with each message that returns data. */
async function listReadable(): Promise<readonly string[]> {
  const readable = new Set<string>();
  for (const { uid, name } of [web.guest, db.guest]) {
    for (const point of [1, 2]) {
      const disk = { guest: uid, point, disk: 0 };
      for (const read of [
        (reader: VaultReader) => reader.readHashes(disk, 0, 1),
        (reader: VaultReader) => reader.read({ ...disk, offset: 0, bytes: 512 }).next(),
        (reader: VaultReader) => reader.readDifference({ ...disk, since: [], runs: [], from: 0 }, async () => {}),
      ]) {
        await asNode<unknown>(read).then(
          () => readable.add(`${name}/${point}`),
          (error: unknown) => expect(error).toMatchObject({ detail: { code: "NotAllowed" } }),
        );
      }
    }
  }
  return [...readable];
}

beforeAll(async () => {
  bench = await VaultBench.create([site]);
  await bench.start(trusting);
  for (const hello of [web, db]) {
    const peer = await bench.connect("site", "here");
    await peer.ask(hello, "welcome");
    for (const id of ["one", "two"]) {
      await peer.ask(
        { tag: "pointEnd", id, atMs: Date.now(), epoch: 0, kind: "Crash", frames: 0, bytes: 0 },
        "pointKept",
      );
    }
    peer.close();
  }
}, 120_000);

beforeEach(async () => {
  configure(trusting);
  for (const guest of vault().guests) {
    await guest.updateRecord((record) => ({ ...record, restore: undefined, restoreGrants: undefined }));
  }
});

afterAll(() => bench.remove(), 120_000);

test("a grant opens one point of one VM, across a restart, until its key is removed", async () => {
  const grant = grantOf({ by: "ann" });
  expect([await request(grant), await request(grant)]).toMatchObject([{ number: 1 }, { number: 1 }]);
  await bench.stop();
  await bench.start(trusting);
  expect(await listReadable()).toEqual([`${web.guest.name}/1`]);
  expect(vault().guests.flatMap(({ history }) => history.events)).toMatchObject([{ by: "ann", point: 1 }]);
  configure({ sites: { here: { restoreKeys: [encodeRestoreKey(otherKey)] } } });
  expect(await listReadable()).toEqual([]);
}, 120_000);

test("nothing else opens a point", async () => {
  const nodeKey = createPrivateKey(readFileSync(filesOf(bench.pki, site).keyPath));
  const [terms = ""] = grantOf().split(".");
  const [, signature = ""] = grantOf({ point: 2 }).split(".");
  for (const [grant, reason] of [
    [undefined, "has no grant: check"],
    [grantOf({ uid: db.guest.uid }), "the grant is for"],
    [grantOf({ name: db.guest.name }), "the grant is for"],
    [grantOf({ point: 2 }), "the grant is for point 2"],
    [grantOf({ expiresAtMs: Date.now() }), "the grant ends at"],
    [grantOf({ expiresAtMs: Date.now() + 86_400_000 }), "both clocks"],
    [grantOf({}, nodeKey), "sites.here.restoreKeys"],
    [grantOf({}, otherKey), "sites.here.restoreKeys"],
    [`${terms}.${signature}`, "no known key"],
    [terms, "no known key"],
  ] as const) {
    await expect(request(grant)).rejects.toMatchObject(refusal(reason));
  }
  expect(await listReadable()).toEqual([]);
}, 120_000);

test("a snapshot's name opens only the point that the grant names", async () => {
  await asNode((reader) => reader.requestSnapshots(web.guest, { tag: "add", name: "good", task: "1", point: "two" }));
  await expect(request(grantOf(), "good")).rejects.toMatchObject(refusal("may not read point 2"));
  expect(await request(grantOf({ point: 2 }), "good")).toMatchObject({ number: 2 });
});

test("access ends with the grant, and the agent extends it with the operator's next one", async () => {
  await request(grantOf());
  for (const guest of vault().guests) {
    await guest.updateRecord((record) => ({
      ...record,
      restoreGrants: record.restoreGrants?.map((each) => ({ ...each, expiresAtMs: Date.now() })),
    }));
  }
  expect(await listReadable()).toEqual([]);

  const expired = grantOf({ expiresAtMs: Date.now() });
  const assign = (grant: string): GuestAssignment => {
    const snapshotTask = { id: "1", action: "Restore", target: "1", step: "Disks", point: 1, grant } as const;
    const order = { vault: target(), tls: filesOf(bench.pki, site), guest: web.guest, snapshotTask };
    return buildAssignment({ recovery: buildRecoveryOrder(order) });
  };
  let queriesCount = 0;
  const agent = new GuestSnapshots(assign(expired), {
    node: "a",
    runDirectory: bench.directory,
    stateDirectory: bench.directory,
    recordPath: join(bench.directory, "restore.json"),
    program: () => {
      throw new Error("no courier is started");
    },
    log: silentLog,
    onChanged: () => (queriesCount += 1),
    readCourier: () => undefined,
    stopSending: () => undefined,
  });
  for (const [index, grant] of [expired, grantOf()].entries()) {
    agent.configure(assign(grant));
    agent.tick();
    while (queriesCount <= index) {
      await sleep(20);
    }
  }
  expect(await request(expired)).toMatchObject({ number: 1 });
  expect(await listReadable()).toEqual([`${web.guest.name}/1`]);
}, 120_000);

test("a site with a protocol that has no grants cannot connect", async () => {
  await expect(VaultPeer.connect(bench.pki, site, bench.port, ["twinrun-vault/3"])).rejects.toThrow(/protocol/i);
}, 120_000);
