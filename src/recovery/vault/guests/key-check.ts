/**
 * Checks at startup that a vault has the key of its encrypted points. Otherwise it would store new VMs without a key or with a
 * second one, and could not open those once the right key is back.
 */
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { messageOf } from "../../../lib/failure.ts";
import type { VaultConfig } from "../../api/vault-config.ts";
import { KEY_ID, listKeyOptions, parseLayerFile, runLayerTool } from "../store/layer-file.ts";
import { readStoreEncryption } from "../store/store-record.ts";
import { storeOf } from "./guest-directory.ts";
import type { VaultGuest } from "./vault-guest.ts";

/** One VM that opens is enough: the others report their own errors. */
export async function findKeyProblem(
  { encryptionKeyPath: keyFile }: VaultConfig,
  guests: readonly VaultGuest[],
): Promise<string | undefined> {
  const stores = guests.filter(({ points }) => points.length > 0).map(({ directory }) => storeOf(directory));
  const states = await Promise.all(stores.map(readStoreEncryption));
  const encrypted = stores.filter((_, index) => states[index] === true);
  for (const store of encrypted) {
    if (keyFile !== undefined && !(await isKeyRejected(store, keyFile))) {
      return undefined;
    }
  }
  const state = keyFile === undefined ? "it has no key" : `${keyFile} is not their key`;
  return encrypted.length === 0
    ? undefined
    : `the vault has encrypted points, but ${state}, so it accepts no new VM: restore that key as encryptionKeyPath ` +
        "(in the chart: vault.encryptionSecret), or remove the encrypted VMs if it is lost, and restart the vault";
}

/** Any other error, such as a damaged layer, says nothing about the key. */
async function isKeyRejected(store: string, keyFile: string): Promise<boolean> {
  try {
    const layer = (await readdir(join(store, "layers"))).toSorted().find((file) => parseLayerFile(file) !== undefined);
    const file = { driver: "file", filename: join(store, "layers", layer ?? "") };
    const image = { driver: "qcow2", encrypt: { format: "luks", "key-secret": KEY_ID }, backing: null, file };
    const args = ["map", "-U", "--output=json", "--max-length=512", ...listKeyOptions(keyFile)];
    await runLayerTool("could not open a layer", [...args, `json:${JSON.stringify(image)}`]);
    return false;
  } catch (error) {
    return /Invalid password|Unable to read/.test(messageOf(error));
  }
}

/** Its owner could otherwise assume that a vault with a key has nothing readable. */
export function listUnencrypted({ encryptionKeyPath }: VaultConfig, guests: readonly VaultGuest[]): readonly string[] {
  return guests
    .filter(({ keyFile }) => keyFile !== encryptionKeyPath)
    .map(({ record, label }) => `${record.site}:${label} predates the vault's key, so its points are not encrypted`);
}
