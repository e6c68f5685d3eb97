/**
 * Change-over from a file store to a pair store. It runs before the pair's first start, so no engine ever finds the
 * pair without its record, and it retires the file store first, so the two never both grant.
 */
import { randomUUID } from "node:crypto";
import { mkdir } from "node:fs/promises";
import { FileStore } from "../file-store.ts";
import { openProcessLock } from "../process-lock.ts";
import { DirectoryFiles } from "../store-files.ts";
import { forceSole } from "./pair-copy.ts";
import { PairFile } from "./pair-file.ts";
import { indexRecords } from "./pair-wire.ts";

/** Makes `node` the Sole server of a new pair, which the other joins. Returns the number of records. */
export async function importFileStore(from: string, directory: string, node: string): Promise<number> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  const unlock = openProcessLock(directory);
  const files = new DirectoryFiles(directory);
  try {
    const file = new PairFile(files, directory, node);
    const copy = await file.load();
    if (copy.records.size > 0) {
      throw new Error(`nothing was imported: the pair store in ${directory} has records already`);
    }
    const records = (await FileStore.retire(from)).map((record) => ({ record, revision: randomUUID() }));
    // Unlike an override, an import misses no decisions, so isForcedSole must not apply to it.
    await file.write({ ...forceSole(copy, Date.now()), follower: "none", records: indexRecords(records) });
    return records.length;
  } finally {
    await files.close().finally(unlock);
  }
}
