/** Integrity of a guest's points when senders, disks or free space change. */
import { afterEach, beforeAll, afterAll, expect, jest, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { failureWith } from "../../../../test/fixtures/messages.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf, plainMachine, type VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { encodeBlocks } from "../../core/wire/vault-wire.ts";
import { GuestStore } from "../store/guest-store.ts";
import { VaultStoreFailure } from "../store/vault-store-failure.ts";
import type { VaultGuest } from "./vault-guest.ts";
import type { StoredGuest } from "../../../replication/core/journal/recovery-spec.ts";

const MIB = 2 ** 20;
const diskBytes = 4 * MIB;
const config = { sites: { hamburg: {}, narrow: { gibMax: 1 } }, operators: ["admin"] };

let bench: VaultBench;
beforeAll(async () => {
  const sites = ["hamburg", "narrow"].map((name) => ({ service: "site", name }) as const);
  bench = await VaultBench.create([...sites, { service: "operator", name: "admin" }]);
  await bench.start(config);
});
afterEach(() => {
  jest.restoreAllMocks();
});
afterAll(() => bench.remove());

async function sendHello(hello: Hello, site = "hamburg"): Promise<VaultPeer> {
  const courier = await bench.connect("site", site);
  await courier.ask(hello, "welcome");
  return courier;
}

/** Resolves when the vault has written it. */
async function write(courier: VaultPeer, offset: number, bytes = 4096): Promise<void> {
  await courier.send(encodeBlocks(0, [{ offset, bytes }], randomBytes(bytes)));
  courier.say({ tag: "hashesWanted", disk: 0, firstGranule: 0, count: 1 });
  expect(await courier.hear()).toMatchObject({ tag: "hashes" });
}

async function commit(courier: VaultPeer, id: string): Promise<void> {
  courier.endPoint(id);
  await courier.expect("pointKept");
}

const find = (uid: string): VaultGuest =>
  present(
    bench.vault?.guests.find(({ record }) => record.guest.uid === uid),
    `guest ${uid}`,
  );

const isEmptyAt = (uid: string, point: number, offset: number): Promise<boolean> =>
  find(uid).store.use(async (store) => {
    const reader = await store.openPoint(point);
    const data = await reader.read(0, offset, 4096).finally(() => reader.close());
    return data === "zeros" || data.every((byte) => byte === 0);
  });

async function restart(changes: object = {}): Promise<void> {
  await bench.stop();
  await bench.start({ ...config, ...changes });
}

test("uncommitted writes from before a failover are in no later point, even if the vault fails while dropping them", async () => {
  const before = await sendHello(helloOf("taken", diskBytes));
  await commit(before, "one");
  await write(before, MIB); // The takeover rolls this write back.
  const successor = helloOf("taken", diskBytes, { node: "host-b", term: 2 });
  jest.spyOn(GuestStore.prototype, "begin").mockRejectedValueOnce(new VaultStoreFailure("StoreBroken", "it is killed"));
  await (await bench.connect("site", "hamburg")).ask(successor, "refused");

  const after = await sendHello(successor);
  await commit(after, "two");
  expect(await isEmptyAt("taken", 2, MIB)).toBe(true);
  after.close();
});

test("the writes of an aborted failback are in no point of a VM that is given back", async () => {
  const hello = helloOf("returned", diskBytes);
  const before = await sendHello(hello);
  await commit(before, "one");
  before.close();
  const guest = find("returned");
  jest.spyOn(GuestStore.prototype, "commitOverlays").mockImplementationOnce(async () => {
    await guest.store.use((store) => store.write(0, MIB, randomBytes(4096)));
    throw new VaultStoreFailure("StoreFull", "no space for the rest");
  });
  await expect(guest.commitRun({ base: 1, files: [] })).rejects.toThrow(failureWith("StoreFull", "no space"));

  const after = await sendHello(hello);
  await commit(after, "two");
  expect(await isEmptyAt("returned", 2, MIB)).toBe(true);
  after.close();
});

test("a reader gets the disks and the machine of each point, whatever a source announces later", async () => {
  const list = async (): Promise<StoredGuest | undefined> => {
    const reader = await bench.connect("operator", "admin");
    const { guests } = await reader.ask({ tag: "guestsWanted", name: "shop/grown" }, "guests");
    reader.close();
    return guests[0];
  };
  const first = helloOf("grown", diskBytes);
  const courier = await sendHello(first);
  await commit(courier, "one");
  await commit(courier, "two");
  const machine = { ...plainMachine, processors: 2 };
  const later = helloOf("grown", MIB, { guest: { ...first.guest, machine } });
  const other = await sendHello(later);
  expect(await list()).toMatchObject({ guest: first.guest, disks: first.disks });

  await commit(other, "three");
  const earlier = [{ untilPoint: 2, disks: first.disks, machine: plainMachine }];
  expect(await list()).toMatchObject({ guest: later.guest, disks: later.disks, earlier });
  other.close();
});

test("a point that an operator has pinned is not merged, also after a restart; a site pins none", async () => {
  const retention = { recentMax: 2 };
  await restart({ retention });
  const hello = helloOf("pinned", diskBytes);
  const before = await sendHello(hello);
  await commit(before, "one");
  await commit(before, "two");
  const pin = { tag: "pinWanted", guest: "pinned", point: 2 } as const;
  expect(await (await bench.connect("site", "hamburg")).ask(pin, "refused")).toMatchObject({ code: "NotAllowed" });
  const admin = await bench.connect("operator", "admin");
  await admin.ask(pin, "pinned");
  expect(await admin.ask({ ...pin, point: 9 }, "refused")).toMatchObject({ code: "NotFound" });

  await restart({ retention });
  const after = await sendHello(hello);
  for (let number = 3; number <= 22; number += 1) {
    await commit(after, `point-${number}`);
  }
  await find("pinned").store.use((store) => store.compact());
  const numbers = find("pinned").points.map(({ number }) => number);
  expect(numbers).toContain(2);
  expect(numbers).not.toContain(3);
  after.close();
}, 120_000);

test("a site at its quota reclaims the space of its expired points", async () => {
  await restart();
  const hello = helloOf("tight", diskBytes);
  const before = await sendHello(hello, "narrow");
  for (const id of ["one", "two", "three", "four", "five"]) {
    await write(before, 0, MIB);
    await commit(before, id);
  }
  await restart({ retention: { recent: "1s" } });
  await sleep(1_000); // So that the points have expired.
  (await sendHello(helloOf("neighbour", diskBytes), "narrow")).close();
  find("neighbour").usedBytes = 1024 * MIB - find("tight").usedBytes + MIB / 2;

  const after = await sendHello(hello, "narrow");
  await write(after, MIB);
  await commit(after, "six");
  expect(find("tight").points.at(-1)).toMatchObject({ number: 1, lockedUntil: expect.any(String) });
  after.close();
}, 120_000);
