/**
 * Persistent transfer state in IndexedDB: a record of each unfinished transfer, and the blocks of exports. Signing out
 * deletes everything, and a record expires with its blocks after a week. The records are in the object store "notes".
 */
import { TRANSFER_STORE } from "../../api/console-protocol.ts";
import { type ImagePiece } from "../../../transfer/files/image-writing.ts";

export type TransferNote = {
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

export type StoredBlock = ImagePiece & { readonly hash: Uint8Array };
/** The record's id, the disk, and the block's offset. */
type BlockKey = [string, string, number];

const KEPT_MS = 7 * 24 * 60 * 60_000;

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
        reject(explainStore(opening.error));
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

  async listNotes(): Promise<readonly TransferNote[]> {
    const notes = (await this.#ask("notes", "readonly", (store) => store.getAll())) as readonly TransferNote[];
    const isOld = ({ atMs }: TransferNote): boolean => Date.now() - atMs > KEPT_MS;
    await Promise.all(notes.filter(isOld).map(({ id }) => this.discard(id)));
    return notes.filter((note) => !isOld(note));
  }

  async putNote(note: TransferNote): Promise<void> {
    await this.#ask("notes", "readwrite", (store) => store.put(note));
  }

  /** Removes a record and its blocks. Returns false, and removes nothing, while a tab works with them. */
  discard(id: string): Promise<boolean> {
    return navigator.locks.request(lockOf(id), { ifAvailable: true }, async (lock) => {
      if (lock !== null) {
        await this.#ask("blocks", "readwrite", (store) => store.delete(IDBKeyRange.bound([id], [id, []])));
        await this.#ask("notes", "readwrite", (store) => store.delete(id));
      }
      return lock !== null;
    });
  }

  async findBlock(key: BlockKey): Promise<StoredBlock | undefined> {
    return (await this.#ask("blocks", "readonly", (store) => store.get(key))) as StoredBlock | undefined;
  }

  /** Deletes the stored block if `block` is undefined. */
  async putBlock(key: BlockKey, block: StoredBlock | undefined): Promise<void> {
    await this.#ask("blocks", "readwrite", (store) =>
      block === undefined ? store.delete(key) : store.put(block, key),
    );
  }

  /** The blocks that begin before `end`, in ascending order. Their content stays on the browser's disk. */
  async listBlocks([id, disk, end]: BlockKey): Promise<readonly StoredBlock[]> {
    const range = IDBKeyRange.bound([id, disk, -1], [id, disk, end], false, true);
    return (await this.#ask("blocks", "readonly", (store) => store.getAll(range))) as readonly StoredBlock[];
  }

  /** Resolves when the transaction is complete. */
  #ask(
    name: "notes" | "blocks",
    mode: IDBTransactionMode,
    ask: (store: IDBObjectStore) => { readonly result: unknown },
  ): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const transaction = this.#database.transaction(name, mode);
      const request = ask(transaction.objectStore(name));
      transaction.addEventListener("complete", () => {
        resolve(request.result);
      });
      transaction.addEventListener("abort", () => {
        reject(explainStore(transaction.error));
      });
    });
  }
}

const lockOf = (id: string): string => `twinrun-transfer ${id}`;

/** Runs `work` unless another tab works on the same transfer. */
export function workAlone<Result>(id: string, work: () => Promise<Result>): Promise<Result> {
  return navigator.locks.request(lockOf(id), { ifAvailable: true }, (lock) => {
    if (lock === null) {
      throw new Error("another tab of this browser is running the same transfer: stop it there, or let it finish");
    }
    return work();
  });
}

function explainStore(cause: DOMException | null): Error {
  const what =
    cause?.name === "QuotaExceededError"
      ? "is out of storage space"
      : `cannot store it (${cause?.message ?? "no reason given"})`;
  const remedy =
    "free up disk space on this computer, use a window that is not private, or use `kubectl twinrun export`";
  return new Error(`the browser ${what}: ${remedy}`, { cause });
}
