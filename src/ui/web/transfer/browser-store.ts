/**
 * Persistent transfer state in IndexedDB: a record of each unfinished transfer, and the blocks of exports. Signing out
 * deletes everything, and a record expires with its blocks after a week. The records are in the object store "notes".
 */
import { TRANSFER_STORE } from "../../api/console-protocol.ts";
import type { ImageChunk } from "../../../transfer/files/image-writing.ts";

export type TransferRecord = {
  readonly id: string;
  readonly tag: "import" | "export";
  readonly cluster: string;
  /** A description of the transfer, for the user. */
  readonly says: string;
  readonly atMs: number;
  /** The fields of an import as they were filled in. The template is not among them, because it may hold secrets. */
  readonly fields?: Readonly<Record<string, string>>;
  readonly templateName?: string | undefined;
};

export type StoredBlock = ImageChunk & { readonly hash: Uint8Array };
/** The record's id, the disk, and the block's offset. */
type BlockKey = [string, string, number];

const RETENTION_MS = 7 * 24 * 60 * 60_000;

export class BrowserStore {
  readonly #database: IDBDatabase;

  private constructor(database: IDBDatabase) {
    this.#database = database;
  }

  /**
   * Once the database is deleted, every operation in `work` fails, so no file is built from an incomplete set of blocks.
   */
  static async use<Result>(work: (store: BrowserStore) => Promise<Result>): Promise<Result> {
    const opening = indexedDB.open(TRANSFER_STORE, 1);
    const database = await new Promise<IDBDatabase>((resolve, reject) => {
      opening.addEventListener("upgradeneeded", () => {
        opening.result.createObjectStore("notes", { keyPath: "id" });
        opening.result.createObjectStore("blocks");
      });
      opening.addEventListener("success", () => {
        resolve(opening.result);
      });
      opening.addEventListener("error", () => {
        reject(toStorageError(opening.error));
      });
    });
    database.addEventListener("versionchange", () => {
      database.close();
    });
    try {
      return await work(new BrowserStore(database));
    } finally {
      database.close();
    }
  }

  async listRecords(): Promise<readonly TransferRecord[]> {
    const records = (await this.#transact("notes", "readonly", (store) => store.getAll())) as readonly TransferRecord[];
    const isExpired = ({ atMs }: TransferRecord): boolean => Date.now() - atMs > RETENTION_MS;
    await Promise.all(records.filter(isExpired).map(({ id }) => this.discard(id)));
    return records.filter((record) => !isExpired(record));
  }

  async putRecord(record: TransferRecord): Promise<void> {
    await this.#transact("notes", "readwrite", (store) => store.put(record));
  }

  /** Removes a record and its blocks. Returns false, and removes nothing, while a tab works with them. */
  discard(id: string): Promise<boolean> {
    return navigator.locks.request(lockOf(id), { ifAvailable: true }, async (lock) => {
      if (lock !== null) {
        await this.#transact("blocks", "readwrite", (store) => store.delete(IDBKeyRange.bound([id], [id, []])));
        await this.#transact("notes", "readwrite", (store) => store.delete(id));
      }
      return lock !== null;
    });
  }

  async findBlock(key: BlockKey): Promise<StoredBlock | undefined> {
    return (await this.#transact("blocks", "readonly", (store) => store.get(key))) as StoredBlock | undefined;
  }

  /** Deletes the stored block if `block` is undefined. */
  async putBlock(key: BlockKey, block: StoredBlock | undefined): Promise<void> {
    await this.#transact("blocks", "readwrite", (store) =>
      block === undefined ? store.delete(key) : store.put(block, key),
    );
  }

  /** The blocks that begin before `end`, in ascending order. Their content stays on the browser's disk. */
  async listBlocks([id, disk, end]: BlockKey): Promise<readonly StoredBlock[]> {
    const range = IDBKeyRange.bound([id, disk, -1], [id, disk, end], false, true);
    return (await this.#transact("blocks", "readonly", (store) => store.getAll(range))) as readonly StoredBlock[];
  }

  /** Resolves when the transaction is complete. */
  #transact(
    name: "notes" | "blocks",
    mode: IDBTransactionMode,
    operation: (store: IDBObjectStore) => { readonly result: unknown },
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const transaction = this.#database.transaction(name, mode);
      const request = operation(transaction.objectStore(name));
      transaction.addEventListener("complete", () => {
        resolve(request.result);
      });
      transaction.addEventListener("abort", () => {
        reject(toStorageError(transaction.error));
      });
    });
  }
}

const lockOf = (id: string): string => `twinrun-transfer ${id}`;

/** Runs `work` unless another tab works on the same transfer. */
export function withTransferLock<Result>(id: string, work: () => Promise<Result>): Promise<Result> {
  return navigator.locks.request(lockOf(id), { ifAvailable: true }, (lock) => {
    if (lock === null) {
      throw new Error("another tab of this browser is running the same transfer: stop it there, or let it finish");
    }
    return work();
  });
}

function toStorageError(cause: DOMException | null): Error {
  const problem =
    cause?.name === "QuotaExceededError"
      ? "is out of storage space"
      : `cannot store it (${cause?.message ?? "no reason given"})`;
  const remedy =
    "free up disk space on this computer, use a window that is not private, or use `kubectl twinrun export`";
  return new Error(`the browser ${problem}: ${remedy}`, { cause });
}
