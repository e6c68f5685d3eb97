/** Changes the key of a VM's points, saved memory and runs. Its stores must be closed. */
import { glob, rm } from "node:fs/promises";
import { join } from "node:path";
import { messageOf } from "../../../lib/failure.ts";
import { copiesDirectory, readCopyRecord, writeCopyRecord } from "../s3/copy-record.ts";
import { ignoreMissing, removeDurably } from "../store/durable-files.ts";
import { EMPTY_FILE } from "../store/layer-file.ts";
import { type KeyChange, LayerKeys } from "../store/layer-keys.ts";
import { checkKeyFile } from "../store/store-record.ts";
import { VaultStoreFailure } from "../store/vault-store-failure.ts";
import { memoryStoreOf } from "./memory-store.ts";
import { storeOf } from "./guest-directory.ts";

/** A damaged layer does not stop the change of the others. */
export async function changeGuestKey(directory: string, keys: KeyChange): Promise<void> {
  await checkKeyFile(keys.newKey);
  const layers = new LayerKeys(keys, join(directory, "key-change.luks"));
  const errors: string[] = [];
  let discarded: Promise<void> | undefined;
  for await (const file of glob(["*/layers/*.qcow2", "runs/*/*.qcow2"], { cwd: directory })) {
    await layers
      .change(join(directory, file), () => (discarded ??= discardOldKey(directory)))
      .catch((error: unknown) => errors.push(`${file}: ${messageOf(error)}`));
  }
  if (errors[0] !== undefined) {
    throw new VaultStoreFailure("StoreKey", `${errors.length} files failed, among them ${errors[0]}`);
  }
}

/** New layers get a new master key. S3 copies begin a new chain, because locked layers cannot be given the new key. */
async function discardOldKey(directory: string): Promise<void> {
  const copies = copiesDirectory(storeOf(directory));
  const record = await readCopyRecord(copies);
  if (record !== undefined) {
    await writeCopyRecord(copies, { ...record, chains: [], staged: [] });
  }
  await rm(join(copies, "layers"), { recursive: true, force: true });
  for (const storeDirectory of [storeOf(directory), memoryStoreOf(directory), copies]) {
    await removeDurably([join(storeDirectory, EMPTY_FILE)]).catch(ignoreMissing);
  }
}
