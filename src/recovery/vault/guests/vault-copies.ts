/**
 * Copies the points of all guests to an S3 store, round-robin by step, so that a large guest does not starve the
 * others. Failures are reported in the log and the status, and retried; they do not affect storing and serving points.
 */
import type { CopiesConfig, VaultConfig } from "../../api/vault-config.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { sleep } from "../../../platform/telemetry/sleep.ts";
import { Throttle } from "../../../platform/telemetry/throttle.ts";
import { hasCopyCode } from "../s3/copy-failure.ts";
import { isCopyLate } from "../s3/copy-lateness.ts";
import type { CopiedPoint } from "../s3/copy-record.ts";
import { GuestCopier } from "../s3/guest-copier.ts";
import { ObjectStore } from "../s3/object-store.ts";
import type { VaultGuest } from "./vault-guest.ts";
import { elapsedSince } from "../../../lib/elapsed.ts";
import { guestAt } from "./guest-record.ts";
import { storeOf } from "./guest-directory.ts";

export type GuestCopyState = {
  /** The newest point that is in the store; null if there is none yet. */
  readonly newest: CopiedPoint | null;
  /** A point has waited for more than twice as long as it should, or the newest copy was not renewed. */
  readonly isLate: boolean;
  /** The size of the layers that are ready but have not arrived in the store yet. */
  readonly waitingBytes: number;
  /** The reason why this guest's points are not copied, with the remedy. */
  readonly problem: string | null;
};

type Opened = { readonly key: string; readonly objects: ObjectStore };

const POLL_INTERVAL_MS = 10_000;
/** The pause after a failure of one guest. It is long, because each attempt may read a lot. */
const RETRY_MS = 300_000;
const REPEAT_MS = 3_600_000;
const MIB = 1024 ** 2;

export class VaultCopies {
  readonly #config: () => VaultConfig;
  readonly #listGuests: () => readonly VaultGuest[];
  readonly #log: Log;
  readonly #onSent: (guest: VaultGuest, bytes: number) => void;
  readonly #copiers = new WeakMap<VaultGuest, GuestCopier>();
  readonly #problems = new WeakMap<VaultGuest, { readonly message: string; readonly atMs: number }>();
  readonly #loggedAtMs = new Map<string, number>();
  readonly #throttle = new Throttle();
  readonly #shutdown = new AbortController();
  #done: Promise<void> = Promise.resolve();
  #opened: Opened | undefined;
  #copying: VaultGuest | undefined;
  #problem: string | undefined;

  constructor(parts: {
    readonly config: () => VaultConfig;
    readonly listGuests: () => readonly VaultGuest[];
    readonly log: Log;
    readonly onSent: (guest: VaultGuest, bytes: number) => void;
  }) {
    this.#config = parts.config;
    this.#listGuests = parts.listGuests;
    this.#log = parts.log;
    this.#onSent = parts.onSent;
  }

  start(): void {
    this.applyRate();
    this.#done = this.#run();
  }

  /** Applies the configured rate, also to the upload in progress. */
  applyRate(): void {
    const { mibPerSecond } = this.#config().copies ?? {};
    this.#throttle.setRate(mibPerSecond === undefined ? undefined : mibPerSecond * MIB);
  }

  /** The reason why no points are copied at all, with the remedy. */
  get problem(): string | undefined {
    return this.#problem;
  }

  isCopying(guest: VaultGuest): boolean {
    return this.#copying === guest;
  }

  /** Null if copies are not configured. */
  stateOf(guest: VaultGuest): GuestCopyState | null {
    const { copies } = this.#config();
    if (copies === undefined) {
      return null;
    }
    const copier = this.#copiers.get(guest);
    const newest = copier?.points.at(-1) ?? null;
    return {
      newest,
      isLate: isCopyLate(guest.points, newest, copies.every, Date.now()),
      waitingBytes: copier?.waitingBytes ?? 0,
      problem: this.#problems.get(guest)?.message ?? null,
    };
  }

  /** Points of the guest that are in the store and locked there, by their numbers. */
  listPoints(guest: VaultGuest): ReadonlyMap<number, CopiedPoint> {
    const isLocked = ({ lockedUntil }: CopiedPoint): boolean => Date.parse(lockedUntil) > Date.now();
    return new Map((this.#copiers.get(guest)?.points ?? []).filter(isLocked).map((point) => [point.number, point]));
  }

  /** An interrupted upload resumes at the next start. */
  async close(): Promise<void> {
    this.#shutdown.abort();
    await this.#done;
    this.#opened?.objects.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#shutdown;
    const isStopping = (): boolean => signal.aborted;
    while (!isStopping()) {
      try {
        await this.#copyAll();
      } catch (error) {
        if (!isStopping()) {
          this.#problem = formatError(error);
          this.#logError(this.#log, error, `points are not copied: ${this.#problem}`);
        }
      }
      await sleep(POLL_INTERVAL_MS, signal);
    }
  }

  /** Copies until nothing is left to do, or the configuration has changed. */
  async #copyAll(): Promise<void> {
    const guests = this.#listGuests();
    for (const guest of guests) {
      if (!this.#copiers.has(guest)) {
        this.#copiers.set(guest, await loadCopier(guest));
      }
    }
    const { copies } = this.#config();
    if (copies === undefined) {
      this.#problem = undefined;
      return;
    }
    const { objects } = await this.#open(copies);
    let busy = guests.filter((guest) => elapsedSince(this.#problems.get(guest)?.atMs ?? 0, Date.now()) >= RETRY_MS);
    while (busy.length > 0 && !this.#shutdown.signal.aborted && this.#config().copies === copies) {
      const remaining: VaultGuest[] = [];
      for (const guest of busy) {
        // It may have been removed during another's step.
        if (this.#listGuests().includes(guest) && (await this.#copy(guest, objects, copies))) {
          remaining.push(guest);
        }
      }
      busy = remaining;
    }
  }

  /** Opens the store and checks its bucket. The open store is reused until a failure or a change of configuration. */
  async #open(copies: CopiesConfig): Promise<Opened> {
    const key = JSON.stringify(copies);
    if (this.#opened?.key === key && this.#problem === undefined) {
      return this.#opened;
    }
    this.#opened?.objects.close();
    this.#opened = undefined;
    const objects = await ObjectStore.open(copies, this.#throttle);
    await objects.check(this.#shutdown.signal).catch((error: unknown) => {
      objects.close();
      throw error;
    });
    this.#problem = undefined;
    this.#opened = { key, objects };
    this.#log.info({ bucket: copies.bucket }, "points are copied into the S3 store");
    return this.#opened;
  }

  /** Returns true if there may be more to do. Throws only failures that concern all guests. */
  async #copy(guest: VaultGuest, objects: ObjectStore, copies: CopiesConfig): Promise<boolean> {
    const copier = this.#copiers.get(guest);
    const { signal } = this.#shutdown;
    this.#copying = guest;
    try {
      const sentBytes = await copier?.step({
        objects,
        signal,
        keyFile: guest.keyFile,
        bucket: `${copies.endpoint}/${copies.bucket}`,
        rules: { everyMs: copies.every, fullCopyIntervalMs: copies.wholeEvery, lockedForMs: copies.lockedFor },
      });
      this.#problems.delete(guest);
      this.#onSent(guest, sentBytes ?? 0);
      if (objects.hasUnverifiedLocks) {
        this.#logError(
          this.#log,
          undefined,
          "the locks of copies cannot be verified: give the vault's S3 account the permission s3:GetObjectRetention",
        );
      }
      return sentBytes !== undefined;
    } catch (error) {
      if (signal.aborted || hasCopyCode(error, "Unreachable", "Bucket", "Rights")) {
        throw error;
      }
      const message = formatError(error);
      this.#problems.set(guest, { message, atMs: Date.now() });
      this.#logError(guest.log, error, `its points are not copied: ${message}`);
      return false;
    } finally {
      this.#copying = undefined;
    }
  }

  /** Logs the same message at most once an hour. */
  #logError(log: Log, error: unknown, message: string): void {
    if (elapsedSince(this.#loggedAtMs.get(message) ?? 0, Date.now()) >= REPEAT_MS) {
      this.#loggedAtMs.set(message, Date.now());
      log.error({ error }, message);
    }
  }
}

const loadCopier = (guest: VaultGuest): Promise<GuestCopier> =>
  GuestCopier.load({
    store: storeOf(guest.directory),
    site: guest.record.site,
    uid: guest.record.guest.uid,
    describe: (point) => guestAt(guest.record, point),
    listDamaged: () => guest.damagedPoints,
    useStore: (action) => guest.store.use(action),
  });

const formatError = (error: unknown): string => (error instanceof Error ? error.message : String(error));
