/**
 * Record store in a directory, for a quorum on a single host at the witness site.
 *
 * Format: one file per guest, `GUEST.record` (GUEST percent-encoded), with two lines:
 *
 *   twinrun-quorum-record 1 SHA256-OF-THE-SECOND-LINE-IN-HEX
 *   {"revision":7,"record":{...}}
 *
 * A change is written to `GUEST.record.new`, synced and renamed over the old file, and the directory is synced. Only
 * then is it readable and acknowledged. So after a kill -9 or power failure at any point, the file holds the old or the
 * new record, and no acknowledged change is lost. Leftover `.new` files are removed at the next start.
 *
 * Changes that queue during a sync are batched and share one directory sync, because when a host dies, all its guests
 * send requests at once. A failed sync or rename leaves the disk state unknown (the kernel may have dropped the pages,
 * and a second sync would falsely succeed), so the store stops serving until the process is restarted.
 *
 * A record with a wrong checksum fails every request for its guest, but does not affect other guests.
 */
import { createHash } from "node:crypto";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { parseQuorumRecord } from "./client/quorum-wire.ts";
import type { QuorumRecord } from "../core/quorum-record.ts";
import { openProcessLock } from "./process-lock.ts";
import { StoreFailure, type RecordStore, type SetOutcome, type StoredRecord } from "./record-store.ts";
import { DirectoryFiles, type StoreFiles } from "./store-files.ts";

const MAGIC = "twinrun-quorum-record 1 ";
const SUFFIX = ".record";
const NEW_SUFFIX = ".record.new";
const RETIRED = "retired";

type Change = {
  readonly guest: string;
  readonly expectedRevision: string | undefined;
  readonly record: QuorumRecord;
  readonly respond: (outcome: SetOutcome) => void;
  readonly fail: (failure: StoreFailure) => void;
};
type Removal = {
  readonly guest: string;
  readonly done: () => void;
  readonly fail: (failure: StoreFailure) => void;
};
type Entry = StoredRecord | { readonly damaged: StoreFailure };

export type FileStoreOptions = {
  /** Lets tests intercept the store's disk operations. */
  readonly wrap?: ((files: StoreFiles) => StoreFiles) | undefined;
  /** The store has stopped serving; the process should exit once its responses are sent. */
  readonly onBroken?: ((failure: StoreFailure) => void) | undefined;
};
type LoadOptions = FileStoreOptions & { readonly onClose?: (() => Promise<void>) | undefined };

export class FileStore implements RecordStore {
  /** The directory's lock admits one server. */
  readonly identity = `files ${randomUUID()}`;
  readonly #files: StoreFiles;
  readonly #options: LoadOptions;
  readonly #entries: Map<string, Entry>;
  #changes: Change[] = [];
  #removals: Removal[] = [];
  #writing: Promise<void> | undefined;
  #broken: StoreFailure | undefined;

  private constructor(files: StoreFiles, entries: Map<string, Entry>, options: LoadOptions) {
    this.#files = files;
    this.#entries = entries;
    this.#options = options;
  }

  /** Takes the directory's lock, or throws a {@link StoreFailure}. */
  static async open(directory: string, options: FileStoreOptions = {}): Promise<FileStore> {
    await mkdir(directory, { recursive: true, mode: 0o700 });
    const unlock = openProcessLock(directory);
    const files = new DirectoryFiles(directory);
    const close = async (): Promise<void> => {
      await files.close();
      unlock();
    };
    try {
      if (existsSync(join(directory, RETIRED))) {
        throw unavailable(`a pair store has taken over the records in ${directory}: use that, or an empty directory`);
      }
      return await FileStore.load(options.wrap?.(files) ?? files, { ...options, onClose: close });
    } catch (error) {
      await close();
      throw error;
    }
  }

  /** Returns the records of a stopped store, which never opens again: it would grant what its successor grants too. */
  static async retire(directory: string): Promise<readonly QuorumRecord[]> {
    const unlock = openProcessLock(directory);
    const files = new DirectoryFiles(directory);
    try {
      const store = await FileStore.load(files);
      const records = [...store.#entries.keys()].flatMap((guest) => store.#current(guest)?.record ?? []);
      if (records.length === 0) {
        throw unavailable(`${directory} holds no records: give the directory of --store file:DIRECTORY`);
      }
      await (await files.write(RETIRED, new Uint8Array())).close();
      await files.syncDirectory();
      return records;
    } finally {
      await files.close().finally(unlock);
    }
  }

  /** Loads the store from files that are locked already. */
  static async load(files: StoreFiles, options: LoadOptions = {}): Promise<FileStore> {
    const entries = new Map<string, Entry>();
    for (const name of await files.list()) {
      if (name.endsWith(NEW_SUFFIX)) {
        await files.remove(name);
      } else if (name.endsWith(SUFFIX)) {
        entries.set(decodeGuest(name), decodeFile(name, await files.read(name)));
      }
    }
    // An earlier process may have renamed a file and died before the sync. The file must be durable before anybody reads it.
    await files.syncDirectory();
    return new FileStore(files, entries, options);
  }

  // eslint-disable-next-line @typescript-eslint/require-await -- what #current throws has to become a rejection.
  async read(guest: string): Promise<StoredRecord | undefined> {
    return this.#current(guest);
  }

  compareAndSet(guest: string, expectedRevision: string | undefined, record: QuorumRecord): Promise<SetOutcome> {
    return new Promise((respond, fail) => {
      this.#changes.push({ guest, expectedRevision, record, respond, fail });
      this.#writing ??= this.#writeAll();
    });
  }

  count(): Promise<number> {
    return Promise.resolve(this.#entries.size);
  }

  remove(guest: string): Promise<void> {
    return new Promise((done, fail) => {
      this.#removals.push({ guest, done, fail });
      this.#writing ??= this.#writeAll();
    });
  }

  /** Waits for pending changes. */
  async close(): Promise<void> {
    await this.#writing;
    this.#broken = unavailable("the store is closed");
    await this.#options.onClose?.();
  }

  #current(guest: string): StoredRecord | undefined {
    if (this.#broken !== undefined) {
      throw this.#broken;
    }
    const entry = this.#entries.get(guest);
    if (entry !== undefined && "damaged" in entry) {
      throw entry.damaged;
    }
    return entry;
  }

  async #writeAll(): Promise<void> {
    while (this.#changes.length > 0 || this.#removals.length > 0) {
      await this.#removeAll();
      const waiting = this.#changes;
      this.#changes = [];
      const guests = new Set<string>();
      const batch: Change[] = [];
      for (const change of waiting) {
        // A second change of one guest has to see the first one's revision.
        if (guests.has(change.guest)) {
          this.#changes.push(change);
        } else {
          guests.add(change.guest);
          batch.push(change);
        }
      }
      await this.#write(batch.filter((change) => this.#checkRevision(change)));
    }
    this.#writing = undefined;
  }

  /** Responds to a conflicting change; returns true if the change must be written. */
  #checkRevision({ guest, expectedRevision, respond, fail }: Change): boolean {
    try {
      const current = this.#current(guest);
      if (current?.revision === expectedRevision) {
        return true;
      }
      respond({ tag: "conflict", current });
    } catch (error) {
      fail(error as StoreFailure);
    }
    return false;
  }

  async #write(changes: readonly Change[]): Promise<void> {
    const written = await Promise.all(
      changes.map(async (change) => ((await this.#writeNew(change)) ? change : undefined)),
    );
    const staged = written.filter((change) => change !== undefined);
    if (staged.length === 0) {
      return;
    }
    try {
      for (const { guest } of staged) {
        await this.#files.rename(fileName(guest, NEW_SUFFIX), fileName(guest, SUFFIX));
      }
      await this.#files.syncDirectory();
    } catch (error) {
      const why = `the disk failed while a record was made durable (${String(error)})`;
      for (const { respond } of staged) {
        respond({ tag: "unknown", why });
      }
      this.#markBroken(why, error);
      return;
    }
    for (const { guest, record, expectedRevision, respond } of staged) {
      const revision = nextRevision(expectedRevision);
      this.#entries.set(guest, { record, revision });
      respond({ tag: "stored", revision });
    }
  }

  async #removeAll(): Promise<void> {
    const removals = this.#removals.splice(0);
    if (removals.length === 0) {
      return;
    }
    try {
      this.#current(""); // Throws when the store is broken.
      for (const { guest } of removals) {
        await this.#files.remove(fileName(guest, SUFFIX));
        this.#entries.delete(guest);
      }
      await this.#files.syncDirectory();
      removals.forEach(({ done }) => {
        done();
      });
    } catch (error) {
      const failure =
        this.#broken ?? this.#markBroken(`the disk failed while a record was removed (${String(error)})`, error);
      removals.forEach(({ fail }) => {
        fail(failure);
      });
    }
  }

  #markBroken(why: string, error: unknown): StoreFailure {
    const failure = unavailable(`${why}; restart the quorum once the disk is repaired`, error);
    this.#broken = failure;
    this.#options.onBroken?.(failure);
    return failure;
  }

  /** Fails the change and returns false if the file could not be written, in which case nothing has changed. */
  async #writeNew({ guest, record, expectedRevision, fail }: Change): Promise<boolean> {
    try {
      const bytes = encodeFile({ record, revision: nextRevision(expectedRevision) });
      const file = await this.#files.write(fileName(guest, NEW_SUFFIX), bytes);
      try {
        await file.sync();
      } finally {
        await file.close();
      }
      return true;
    } catch (error) {
      fail(
        unavailable(
          `the record of ${guest} cannot be written (${String(error)}): free space or repair the disk`,
          error,
        ),
      );
      return false;
    }
  }
}

function nextRevision(expected: string | undefined): string {
  return String(Number(expected ?? "0") + 1);
}

function fileName(guest: string, suffix: string): string {
  return encodeURIComponent(guest) + suffix;
}

/** Returns the guest that a file is named after, or the file name itself if it cannot be decoded. */
function decodeGuest(name: string): string {
  try {
    return decodeURIComponent(name.slice(0, -SUFFIX.length));
  } catch {
    return name;
  }
}

function checksum(line: string): string {
  return createHash("sha256").update(line).digest("hex");
}

function encodeFile({ record, revision }: StoredRecord): Uint8Array {
  const line = JSON.stringify({ revision: Number(revision), record });
  return Buffer.from(`${MAGIC}${checksum(line)}\n${line}\n`);
}

function decodeFile(name: string, bytes: Uint8Array): Entry {
  const [head = "", line = "", ...rest] = Buffer.from(bytes).toString("utf8").split("\n");
  try {
    if (head !== MAGIC + checksum(line) || rest.length !== 1 || rest[0] !== "") {
      throw new Error("its checksum is wrong");
    }
    const { revision, record } = JSON.parse(line) as { revision: number; record: unknown };
    return { revision: String(revision), record: parseQuorumRecord(record) };
  } catch (error) {
    const message = `${name} is damaged (${String(error)}): remove the file, restart the quorum, and force the owner of the VM as docs/troubleshooting/symptoms.md describes`;
    return { damaged: new StoreFailure({ code: "RecordDamaged", where: name }, message, { cause: error }) };
  }
}

function unavailable(why: string, cause?: unknown): StoreFailure {
  return new StoreFailure({ code: "StoreUnavailable", why }, why, { cause });
}
