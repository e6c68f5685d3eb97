/**
 * Reference-counted store of a guest: opened on demand and closed after an idle minute, because an open store has its
 * own process. A broken store is reopened for the next caller.
 */
import type { Log } from "../../../platform/telemetry/log.ts";
import { GuestStore, type StoreOptions } from "../store/guest-store.ts";
import type { StoredPoint } from "../store/stored-point.ts";
import { VaultStoreFailure } from "../store/vault-store-failure.ts";

export type StoreHandle = {
  readonly store: GuestStore;
  /** Pass the error that occurred, if any: a broken store is then reopened. */
  readonly release: (failure?: unknown) => void;
};

type Opened = { readonly store: Promise<GuestStore>; refCount: number };

const IDLE_MS = 60_000;

export class OpenStore {
  readonly #directory: string;
  readonly #options: () => StoreOptions;
  readonly #log: Log;
  #opened: Opened | undefined;
  /** The store that was opened last. Retained after closing, because a point in progress may still complete. */
  #current: GuestStore | undefined;
  /** The points until the store is first opened. */
  readonly #points: readonly StoredPoint[];
  #closing: Promise<void> = Promise.resolve();
  #idleTimer: NodeJS.Timeout | undefined;
  #isRetired = false;

  /** `options` is called each time the store is opened. */
  constructor(directory: string, points: readonly StoredPoint[], options: () => StoreOptions, log: Log) {
    this.#directory = directory;
    this.#points = points;
    this.#options = options;
    this.#log = log;
  }

  /** The points, the newest first. */
  get points(): readonly StoredPoint[] {
    return this.#current?.points ?? this.#points;
  }

  get isInUse(): boolean {
    return (this.#opened?.refCount ?? 0) > 0;
  }

  async acquire(): Promise<StoreHandle> {
    if (this.#isRetired) {
      throw new VaultStoreFailure("NoSuchPoint", "the VM was removed from the vault");
    }
    clearTimeout(this.#idleTimer);
    const opened = (this.#opened ??= { store: this.#open(), refCount: 0 });
    opened.refCount += 1;
    let isAcquired = true;
    const release = (failure?: unknown): void => {
      if (!isAcquired) {
        return;
      }
      isAcquired = false;
      opened.refCount -= 1;
      if (failure instanceof VaultStoreFailure && failure.detail.code === "StoreBroken") {
        this.#drop(opened);
      }
      this.#closeWhenIdle();
    };
    try {
      return { store: await opened.store, release };
    } catch (error) {
      this.#drop(opened);
      throw error;
    }
  }

  async use<Result>(action: (store: GuestStore) => Promise<Result>): Promise<Result> {
    const { store, release } = await this.acquire();
    try {
      const result = await action(store);
      release();
      return result;
    } catch (error) {
      release(error);
      throw error;
    }
  }

  async close(): Promise<void> {
    clearTimeout(this.#idleTimer);
    if (this.#opened !== undefined) {
      this.#drop(this.#opened);
    }
    await this.#closing;
  }

  /** Closes the store for good, so that queued work cannot recreate its directory. */
  retire(): Promise<void> {
    this.#isRetired = true;
    return this.close();
  }

  /** Waits until the previous instance has closed its files. */
  async #open(): Promise<GuestStore> {
    await this.#closing;
    this.#current = await GuestStore.open(this.#directory, this.#options());
    return this.#current;
  }

  #closeWhenIdle(): void {
    clearTimeout(this.#idleTimer);
    if (this.#opened?.refCount === 0) {
      this.#idleTimer = setTimeout(() => void this.close(), IDLE_MS).unref();
    }
  }

  #drop(opened: Opened): void {
    if (this.#opened !== opened) {
      return;
    }
    this.#opened = undefined;
    const close = async (): Promise<void> => {
      const store = await opened.store.catch(() => undefined);
      await store?.close();
    };
    this.#closing = close().catch((error: unknown) => {
      this.#log.warn({ error }, "a store of recovery points did not close cleanly");
    });
  }
}
