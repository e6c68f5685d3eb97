import type { Server } from "node:net";
import { mkdtempSync, rmSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "@jest/globals";
import { VaultDecoder } from "../core/wire/vault-decoder.ts";
import { encodeBlocks, type VaultFrameParts } from "../core/wire/vault-wire.ts";
import { silentLog } from "../../platform/telemetry/log.ts";
import { connectToLocalVault, sendVaultControlRequest } from "./cli/control-client.ts";
import { openControlServer } from "./control-server.ts";
import { copyDiskFrames } from "./cli/disk-image.ts";
import { VaultStoreFailure } from "./store/vault-store-failure.ts";
import type { VaultControl } from "./vault-control.ts";

let directory: string;
let file: FileHandle;
let server: Server | undefined;

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), "twinrun-control-"));
  file = await open(join(directory, "disk"), "w+");
});

afterEach(async () => {
  await file.close();
  server?.close();
  rmSync(directory, { recursive: true });
});

test.each([
  ["the vault's disk", new VaultStoreFailure("StoreBroken", "the volume is gone"), "StorageFailed"],
  ["a bug", new Error("the volume is gone"), "StorageFailed"],
])("an export that fails halfway because of %s reports the error instead of a partial disk", async (_, error, code) => {
  async function* frames(): AsyncGenerator<VaultFrameParts> {
    yield encodeBlocks(0, [{ offset: 0, bytes: 512 }], Buffer.alloc(512, 7));
    await Promise.resolve();
    throw error;
  }
  const ended: string[] = [];
  const end = (): Promise<void> => Promise.resolve(void ended.push("ended"));
  const control = { execute: () => Promise.resolve({ result: "disk", stream: { frames: frames(), end } }) };
  server = await openControlServer(directory, control as unknown as VaultControl, silentLog);
  const request = { tag: "export", guest: "shop/web", point: { tag: "newest" }, disk: null } as never;
  const { rest, close } = await sendVaultControlRequest(connectToLocalVault(directory), request, () => undefined);
  await expect(copyDiskFrames(rest, new VaultDecoder("vault"), file)).rejects.toMatchObject({
    detail: { code },
    message: expect.stringContaining("the volume is gone"),
  });
  close();
  expect(ended).toEqual(["ended"]);
});
