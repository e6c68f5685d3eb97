/** Isolation of sites and namespaces in a vault. */
import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { join } from "node:path";
import { textWith } from "../../../test/fixtures/messages.ts";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf, plainMachine } from "../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../lib/assert.ts";
import { type StoredGuest, MANIFEST_LENGTH_MAX } from "../../replication/core/journal/recovery-spec.ts";
import { encodeBlocks, type GuestScope } from "../core/wire/vault-wire.ts";
import type { Vault } from "./vault.ts";

const GIB = 2 ** 30;
let bench: VaultBench;
let vault: Vault;
beforeAll(async () => {
  bench = await VaultBench.create([
    { service: "site", name: "hamburg" },
    { service: "operator", name: "admin" },
  ]);
  vault = await bench.start({ sites: { hamburg: { guestsMax: 30 } }, operators: ["admin"] });
});
afterAll(() => bench.remove());

const hello = (uid: string, name: string, manifest = "{}", memoryMiB = 128): Hello =>
  helloOf(uid, 2 ** 20, { guest: { uid, name, manifest, machine: { ...plainMachine, memoryMiB } } });

async function send(greeting: Hello, ...points: readonly string[]): Promise<void> {
  const courier = await bench.connect("site", "hamburg");
  await courier.ask(greeting, "welcome");
  for (const id of points) {
    courier.endPoint(id);
    await courier.expect("pointKept");
  }
  courier.close();
}

async function list(name: string, scope: GuestScope = {}): Promise<readonly StoredGuest["guest"][]> {
  const reader = await bench.connect("operator", "admin");
  const { guests } = await reader.ask({ tag: "guestsWanted", name, ...scope }, "guests");
  reader.close();
  return guests.map(({ guest }) => guest);
}

test("nothing that a site sends later changes the VM of a point, or of a run on that point", async () => {
  const [clean, later] = [hello("web", "shop/web", '"clean"'), hello("web", "shop/web", '"later"', 1)];
  await send(clean, "one");
  const guest = present(vault.guests[0], "the VM");
  await guest.updateRecord((record) => ({ ...record, manifests: undefined })); // As 0.1.0 has stored it.
  await send(later);
  expect(await list("shop/web")).toEqual([clean.guest]);
  await send(later, "two");
  const disks = await guest.store.use((store) => store.createOverlays(1, join(guest.directory, "test")));
  await guest.commitRun({ base: 1, files: [disks] });
  for (const [index, expected] of [clean, later, clean].entries()) {
    expect(await list("shop/web", { uid: "web", point: index + 1 })).toEqual([expected.guest]);
  }
});

test("large VMs of the same name do not keep a VM from being listed", async () => {
  const manifest = '"'.repeat(MANIFEST_LENGTH_MAX);
  for (const uid of ["a", "b", "c", "d", "e"]) {
    await vault.admit("hamburg", hello(uid, "mail/web", manifest));
  }
  expect(await list("mail/web")).toHaveLength(5);
  expect(await list("mail/web", { uid: "c" })).toMatchObject([{ uid: "c", manifest }]);
});

test("a namespace gets half of its site's VM quota, also if its VMs arrive at once", async () => {
  const results = await Promise.allSettled(
    Array.from({ length: 16 }, (_, index) => vault.admit("hamburg", hello(`many-${index}`, `many/vm-${index}`))),
  );
  expect(results.filter(({ status }) => status === "rejected")).toMatchObject([
    { reason: { name: "NotAllowed", message: textWith("sites.hamburg.guestsPerNamespaceMax") } },
  ]);
  await expect(vault.admit("hamburg", hello("db", "bank/db"))).resolves.toMatchObject({ name: "bank/db" });
});

test("a namespace that has used up its storage does not affect the others", async () => {
  vault.config = bench.configOf({ sites: { hamburg: { gibMax: 10, gibPerNamespaceMax: 2 } } });
  (await vault.admit("hamburg", hello("large", "full/large"))).usedBytes = 2 * GIB;
  const courier = await bench.connect("site", "hamburg");
  expect(await courier.ask(hello("next", "full/next"), "welcome")).toMatchObject({ freeBytes: 0 });
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: 512 }], Buffer.alloc(512, 1)));
  courier.endPoint("one");
  expect(await courier.expect("refused")).toMatchObject({
    code: "StorageFull",
    message: textWith("sites.hamburg.gibPerNamespaceMax"),
  });
  expect(vault.remainingQuotaOf("hamburg", "other/web")).toBe(2 * GIB);
});
