/** A vault whose key was added, removed or replaced after it had stored points. */
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { randomBytes } from "node:crypto";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { VaultBench } from "../../../test/fixtures/recovery/vault-bench.ts";
import { type Hello, helloOf } from "../../../test/fixtures/recovery/vault-peer.ts";
import { readPoint } from "../../../test/fixtures/recovery/vault-writer.ts";
import { present } from "../../lib/assert.ts";
import { TPM_FIRMWARE_DISK } from "../../lib/firmware-image.ts";
import { encodeBlocks } from "../core/wire/vault-wire.ts";
import { VaultControl } from "./vault-control.ts";
import type { Vault } from "./vault.ts";

const BYTES = 65_536;
let bench: VaultBench;

beforeEach(async () => {
  bench = await VaultBench.create([{ service: "site", name: "here" }]);
  ["key", "other-key"].forEach((file) =>
    writeFileSync(join(bench.directory, file), randomBytes(48).toString("base64")),
  );
});
afterEach(() => bench.remove());

async function restart(key?: string): Promise<Vault> {
  await bench.stop();
  return bench.start({
    sites: { here: {} },
    encryptionKeyPath: key === undefined ? undefined : join(bench.directory, key),
  });
}

async function sendPoint(name: string, text: string): Promise<void> {
  const courier = await bench.connect("site", "here");
  await courier.ask(helloOf(name, BYTES), "welcome");
  await courier.send(encodeBlocks(0, [{ offset: 0, bytes: BYTES }], Buffer.alloc(BYTES, text)));
  courier.endPoint(text);
  await courier.expect("pointKept");
  courier.close();
}

async function readRefusal(hello: Hello): Promise<string> {
  const courier = await bench.connect("site", "here");
  return (await courier.ask(hello, "refused").finally(() => courier.close())).message;
}

async function readText(name: string, point: number): Promise<string | undefined> {
  const { store } = present(
    bench.vault?.guests.find((guest) => guest.name === `shop/${name}`),
    name,
  );
  return (await store.use((opened) => readPoint(opened, point)))[0]?.toString("utf8", 0, 8);
}

const isOnDisk = (text: string): boolean =>
  globSync(join(bench.directory, "points/**/*.qcow2")).some((path) => readFileSync(path).includes(text.repeat(2)));

test("a key that is added encrypts only new VMs, and a vault without that key takes no more", async () => {
  await restart();
  await sendPoint("old", "old one.");
  const vault = await restart("key");
  await sendPoint("old", "old two.");
  await sendPoint("new", "new one.");
  expect(["old two.", "new one."].map(isOnDisk)).toEqual([true, false]);
  const call = { onProgress: () => undefined, signal: new AbortController().signal };
  expect((await new VaultControl(vault).execute({ tag: "status" }, call)).result).toMatchObject({
    problems: [],
    advice: [expect.stringMatching(/^here:shop\/old .* not encrypted$/)],
    isFailing: false,
  });
  const { disks } = helloOf("old", BYTES);
  const withTpm = helloOf("old", BYTES, { disks: [...disks, { id: TPM_FIRMWARE_DISK, bytes: BYTES }] });
  expect(await readRefusal(withTpm)).toMatch(/has a TPM.*remove the VM from the vault/);

  for (const key of [undefined, "other-key", "missing-key"]) {
    const { problems } = await restart(key);
    expect(problems).toEqual([expect.stringContaining(key === undefined ? "has no key" : `${key} is not their key`)]);
    expect([await readRefusal(helloOf("third", BYTES))]).toEqual(problems);
    expect(await readText("old", 2)).toBe("old two.");
  }

  expect((await restart("key")).problems).toEqual([]);
  expect([await readText("old", 1), await readText("new", 1)]).toEqual(["old one.", "new one."]);
}, 180_000);
