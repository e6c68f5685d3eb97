import { afterAll, beforeAll, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { open, readFile } from "node:fs/promises";
import { join } from "node:path";
import { textWith } from "../../../../test/fixtures/messages.ts";
import { VaultBench } from "../../../../test/fixtures/recovery/vault-bench.ts";
import { helloOf, type VaultPeer } from "../../../../test/fixtures/recovery/vault-peer.ts";
import { present } from "../../../lib/assert.ts";
import { encodeBlocks } from "../../core/wire/vault-wire.ts";

const data = randomBytes(65_536);
let bench: VaultBench;
beforeAll(async () => {
  bench = await VaultBench.create([{ service: "site", name: "hamburg" }]);
});
afterAll(() => bench.remove());

async function connect(newestPoint: string | null): Promise<VaultPeer> {
  const courier = await bench.connect("site", "hamburg");
  expect(await courier.ask(helloOf("web", 2 ** 20), "welcome")).toMatchObject({ newestPoint });
  return courier;
}

async function sendPoint(courier: VaultPeer, id: string): Promise<void> {
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: data.length }], data));
  courier.endPoint(id);
  await courier.expect("pointKept");
}

test("[vault-scrub] points are verified on schedule, and a full copy follows damage of the newest one", async () => {
  const config = { sites: { hamburg: {} }, verify: { everyDays: 7 } };
  const vault = await bench.start(config);
  const courier = await connect(null);
  await sendPoint(courier, "one");
  const guest = present(vault.guests[0], "the guest");
  await vault.scrubber.verify(guest, () => undefined);

  const path = join(guest.directory, "store/layers/0001-0000000001.qcow2");
  const file = await open(path, "r+");
  await file.write("damage", (await readFile(path)).indexOf(data.subarray(0, 512)));
  await file.close();
  await vault.scrubber.verifyDue();
  expect(guest.damagedPoints).toEqual([]); // It is not due yet.
  const at = new Date(Date.now() - 8 * 86_400_000).toISOString();
  await guest.updateRecord((record) => ({ ...record, firstHeardAt: at, verified: { at, badPoints: [] } }));
  await vault.scrubber.verifyDue();
  expect(vault.metrics.write()).toContain('twinrun_vault_guest_damaged_points{site="hamburg",guest="shop/web"} 1');
  expect(await courier.expect("refused")).toMatchObject({ message: textWith() });

  // Neither a link failure nor a restart makes the vault build on the damaged point again.
  (await connect(null)).close();
  await bench.stop();
  const next = await bench.start(config);
  const copier = await connect(null);
  await sendPoint(copier, "two");
  copier.close();
  const { badPoints } = await next.scrubber.verify(present(next.guests[0], "the guest"), () => undefined);
  expect(badPoints).toMatchObject([{ number: 1 }]);
  (await connect("two")).close();
});
