/**
 * Store for the recovery points of one guest, and for the uncommitted data of the next one.
 *
 * Usage:
 * - Open one GuestStore per guest. It runs its own qemu-storage-daemon, so close it when idle; `readPoints` lists the
 *   points of a closed store.
 * - When a courier connects, call `setDisks` with the disks of its hello (a no-op if unchanged), then `begin`. Send it
 *   `basePoint` as the newest point; without one it compares hashes.
 * - Writes are applied in call order. The data must not change after the call. `write` and `zero` resolve when the
 *   buffer has capacity, so a failed write is reported by a later call: at the latest by `commit`, which then commits
 *   nothing.
 * - After a failure `begin` starts over, except after StoreBroken: then close the store and reopen it.
 * - A guest on overlays of an encrypted store is started in the store's `layers` directory, with
 *   `-object secret,id=twinrun-vault,file=KEY-FILE` and `encrypt.key-secret=twinrun-vault` for each overlay.
 * - `disk` is the index in `disks`; for a PointReader, in that point's own `disks`.
 * - Send {@link summaryOf} a point, not the point: the wire protocol rejects unknown fields.
 */
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { openChecksums } from "./checksums.ts";
import { FreeSpace, growthPerDay } from "./free-space.ts";
import { Compactor } from "./compaction.ts";
import type { StoredPoint, NewPoint, PointTest, StoredDisk } from "./stored-point.ts";
import { parseLayerFile } from "./layer-file.ts";
import { TABLE_SLICE_BYTES } from "./layer-tables.ts";
import { checkRange, type OpenDisk, splitZeros } from "./open-disk.ts";
import { PointFiles, readPointManifests } from "./point-files.ts";
import { moveLayers, type PointManifest, type StoreRecord, toStoredPoint } from "./point-manifest.ts";
import { checkRetention, decideTier, type Retention } from "./retention.ts";
import { readRunTime, type StoreTime, systemTime } from "./run-time.ts";
import { type StoreStepHook, StorageDaemon } from "./storage-daemon.ts";
import { StoreLayers, throwFirstWriteFailure, VOLATILE_BYTES_MAX, type WriteHold } from "./store-layers.ts";
import { ensureStoreRecord, withValidDiskSizes, withStoredDisks, writeStoreRecord } from "./store-record.ts";
import { type ChainDamage, verifyPoints, type VerifyProgress, type VerifyResult } from "./verification.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";
import {
  type DiskFile,
  topOverlayOf,
  type PointOverlay,
  rebaseOverlays,
  type WrittenOverlays,
} from "./overlay-files.ts";
import { rethrow, toStoreFailure } from "./store-errors.ts";
import { openPointReader, type PointReader, type ReaderOptions, type StoreContents } from "./point-reader.ts";
import { createPointOverlays, importOverlays } from "./point-overlays.ts";
import { findLayers } from "./layer-scan.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";

export type StoreOptions = {
  /** The guest's uid. A store of another guest is refused. */
  readonly guest: string;
  /** The disks of a new store. An existing store keeps its own. */
  readonly disks?: readonly StoredDisk[] | undefined;
  readonly retention: Retention;
  /** A file with a secret of 32 characters or more. An existing store accepts only the key that it was made with. */
  readonly keyFile?: string | undefined;
  /**
   * The space that is left free for merging; new points are refused rather than use it. By default it is a twentieth of
   * the volume, 2 GiB at most. Half as much again is left for starts.
   */
  readonly reserveBytes?: number | undefined;
  readonly time?: StoreTime | undefined;
  /** True if the point with this id is exempt from retention. */
  readonly isNeeded?: ((id: string) => boolean) | undefined;
  /** True if QEMU has this overlay open, or is about to. Nothing below such a file is merged; any other holds only its point. */
  readonly isOverlayOpen?: ((path: string) => boolean) | undefined;
  /** Called when a reader finds damage. The read fails when this has resolved. */
  readonly onDamage?: ((damage: ChainDamage, store: GuestStore) => Promise<void>) | undefined;
  readonly log: Log;
  readonly onStep?: StoreStepHook | undefined;
};

export type StoreUsage = {
  /** The space for new points, without the reserves for merges and starts. */
  readonly freeBytes: number;
  /** The size of this guest's points. */
  readonly usedBytes: number;
  /** The daily growth of `usedBytes`; null without enough history. Add these up over the guests of one volume. */
  readonly growthBytesPerDay: number | null;
};

export class GuestStore {
  readonly #directory: string;
  readonly #options: StoreOptions;
  readonly #time: StoreTime;
  readonly #space: FreeSpace;
  readonly #layers: StoreLayers;
  readonly #points: PointFiles;
  #record: StoreRecord;
  readonly #compactor: Compactor;
  readonly #contents: StoreContents;
  /** The error with which writes are refused until {@link begin}. */
  #refusal: VaultStoreFailure | undefined;
  /** Bytes written since the sizes of the open layers were checked. */
  #unsizedBytes = 0;
  readonly #changeQueue = new SerialQueue();
  #closed: Promise<void> | undefined;

  private constructor(parts: StoreParts, options: StoreOptions) {
    this.#directory = parts.directory;
    this.#layers = parts.layers;
    this.#points = parts.points;
    this.#record = parts.record;
    this.#options = options;
    this.#time = options.time ?? systemTime();
    this.#space = new FreeSpace(parts.directory, options.reserveBytes);
    const { retention, log, onStep = ignoreStep, isNeeded = () => false, isOverlayOpen = () => false } = options;
    this.#compactor = new Compactor({
      ...parts,
      space: this.#space,
      retention,
      isNeeded,
      isOverlayOpen,
      log,
      onStep,
    });
    this.#contents = {
      ...parts,
      compactor: this.#compactor,
      onDamage: (damage) => options.onDamage?.(damage, this),
    };
  }

  /**
   * Opens the store, recovering from any kill or power loss, or creates it. Throws a {@link VaultStoreFailure} that
   * names the remedy.
   */
  static async open(directory: string, options: StoreOptions): Promise<GuestStore> {
    checkRetention(options.retention);
    const { record: written, keyFile } = await ensureStoreRecord(directory, options).catch(rethrow);
    const daemon = await StorageDaemon.start(directory, keyFile);
    try {
      const points = await PointFiles.open(directory);
      const found = await findLayers(directory, written.disks, points.all);
      const record = await withValidDiskSizes(directory, written, found.chains);
      for (const { number, disks } of points.all) {
        if (disks.some(({ layer }) => found.moved.has(layer))) {
          await points.change(number, (point) => moveLayers(point, found.moved));
        }
      }
      await openChecksums(directory, points.all);
      const { log, onStep = ignoreStep } = options;
      const layers = new StoreLayers({ directory, keyFile, log, onStep }, daemon);
      await layers.open(found, record.disks, points.all.at(-1)?.number ?? 0);
      return new GuestStore({ directory, layers, points, record }, options);
    } catch (error) {
      await daemon.stop();
      throw toStoreFailure(error);
    }
  }

  /** The points of a store that need not be open, the newest first. */
  static async readPoints(directory: string): Promise<readonly StoredPoint[]> {
    return (await readPointManifests(directory)).map(toStoredPoint).reverse();
  }

  /** The points, the newest first. */
  get points(): readonly StoredPoint[] {
    return this.#points.all.map(toStoredPoint).reverse();
  }

  /** The base of new writes: the newest point. Undefined without one, or if a disk has started a new chain since. */
  get basePoint(): StoredPoint | undefined {
    const newest = this.#points.all.at(-1);
    const chains = newest?.disks.map(({ layer }) => parseLayerFile(layer)?.chain) ?? [];
    return newest !== undefined && this.#record.disks.every(({ chain }) => chains.includes(chain))
      ? toStoredPoint(newest)
      : undefined;
  }

  /** The chains of layers that new points extend. */
  get chains(): readonly number[] {
    return this.#record.disks.map(({ chain }) => chain);
  }

  get disks(): readonly StoredDisk[] {
    return this.#record.disks.map(({ id, bytes }) => ({ id, bytes }));
  }

  /**
   * Prepares for a courier that starts to send the changes since the newest point, and clears earlier write errors.
   * `hasSenderChanged` means that another courier sent before, so what was written since that point is dropped. Without a point
   * it stays, because then both sides' hashes are compared.
   */
  begin(hasSenderChanged = false): Promise<void> {
    return this.#enqueue(async () => {
      for (const { writes } of this.#layers.disks) {
        (await writes.barrier())();
        writes.clearFailure();
      }
      if (hasSenderChanged && this.#points.all.length > 0) {
        await this.#layers.dropWritten();
      }
      this.#refusal = undefined;
    });
  }

  /** Resolves when the write buffer has capacity. */
  async write(disk: number, offset: number, data: Buffer): Promise<void> {
    const open = this.#openDisk(disk);
    open.write(offset, data);
    if (!this.#space.consume(data.length + TABLE_SLICE_BYTES)) {
      await this.#checkSpace();
    }
    this.#unsizedBytes += data.length;
    if (this.#unsizedBytes >= VOLATILE_BYTES_MAX / 8) {
      this.#unsizedBytes = 0;
      await this.#enqueue(() => this.#layers.persistLargeLayers());
    }
    await open.writes.awaitCapacity();
  }

  /** Resolves when the write buffer has capacity. */
  async zero(disk: number, offset: number, bytes: number): Promise<void> {
    const open = this.#openDisk(disk);
    checkRange(open, offset, bytes);
    for (const part of splitZeros({ offset, bytes })) {
      this.#openDisk(disk).zero(part.offset, part.bytes);
      if (!this.#space.consume(part.tableBytes)) {
        await this.#checkSpace();
      }
      await open.writes.awaitCapacity();
    }
  }

  /** Hashes what the disk holds now: 16 bytes for each granule of 64 KiB (see vault-wire.ts). Holes are not read. */
  async hashes(disk: number, firstGranule: number, count: number): Promise<Buffer> {
    const open = this.#openDisk(disk);
    return open.hash(firstGranule, count).catch(rethrow);
  }

  /** Commits a point and resolves when it is durable. Writes requested meanwhile belong to the next point. */
  async commit(point: NewPoint): Promise<StoredPoint> {
    this.#throwRefusal();
    const hold = this.#layers.holdWrites();
    return this.#enqueue(() => this.#commit(point, hold)).finally(hold.release);
  }

  async recordTest(point: number, result: PointTest): Promise<void> {
    await this.#points.change(point, (manifest) => ({ ...manifest, test: result })).catch(rethrow);
  }

  /**
   * A disk was enlarged, added or removed at the source. Returns the ids of disks that begin empty: new ones, and those that
   * shrank, or all of them with `isRenewed`. Points keep the disks that they have.
   */
  setDisks(disks: readonly StoredDisk[], isRenewed = false): Promise<readonly string[]> {
    return this.#enqueue(async () => {
      const record = withStoredDisks(isRenewed ? { ...this.#record, disks: [] } : this.#record, disks);
      const old = this.#record;
      if (JSON.stringify(record.disks) !== JSON.stringify(old.disks)) {
        await this.#changeDisks(record);
      }
      return record.disks.filter(({ chain }) => chain >= old.nextChain).map(({ id }) => id);
    });
  }

  /**
   * The record is written after the layers, so it never names disks that could not be created. After a failure or a
   * kill in between, reopening the store reverts the layers to the old record.
   */
  async #changeDisks(record: StoreRecord): Promise<void> {
    try {
      await this.#layers.setDisks(record.disks);
      await writeStoreRecord(this.#directory, record);
    } catch (error) {
      const message = `the disks were not changed: ${String(error)}; check the store's volume, then open the store again`;
      this.#refusal = new VaultStoreFailure("StoreBroken", message, error);
      throw this.#refusal;
    }
    this.#record = record;
  }

  /** Holds the point against retention until it is closed. */
  openPoint(point: number, options: ReaderOptions = {}): Promise<PointReader> {
    return openPointReader(this.#contents, point, options);
  }

  /** Call it before QEMU opens existing overlays of this point, once `isOverlayOpen` is true for them. */
  async prepareOverlays(point: number): Promise<void> {
    const release = await this.#compactor.hold(point).catch(rethrow);
    await rebaseOverlays(this.#directory, this.#points.find(point)).catch(rethrow).finally(release);
  }

  /**
   * Creates overlay files to boot from, so the point stays as it is. Retention keeps it for as long as the files exist.
   */
  createOverlays(point: number, directory: string): Promise<readonly PointOverlay[]> {
    return createPointOverlays(this.#contents, point, directory);
  }

  /** Creates files on top of those of {@link createOverlays}, for a live snapshot. */
  async stackOverlays(overlays: readonly DiskFile[]): Promise<readonly DiskFile[]> {
    const topOverlays = overlays.map(({ id, path }) => ({ id, path: topOverlayOf(path), below: path }));
    for (const { path, below } of topOverlays) {
      await this.#layers.createTopOverlay(path, below).catch(rethrow);
    }
    return topOverlays.map(({ id, path }) => ({ id, path }));
  }

  /**
   * Creates a point from overlays that are no longer written to. Drops the data and the disk changes that a courier has
   * sent since the newest point.
   */
  async commitOverlays(written: WrittenOverlays, point: Omit<NewPoint, "bytes">): Promise<StoredPoint> {
    const newest = this.#points.all.at(-1);
    const release = await this.#compactor.hold(newest?.number ?? written.base).catch(rethrow);
    try {
      await this.begin(true);
      await this.setDisks(this.#points.find(written.base).disks);
      let bytes = 0;
      for (const disk of this.#layers.disks) {
        bytes += await importOverlays(this.#contents, disk, written);
      }
      return await this.commit({ ...point, bytes });
    } catch (error) {
      throw toStoreFailure(error);
    } finally {
      release();
    }
  }

  /** Merges expired points. Also runs automatically after each commit, concurrently with writes. */
  async compact(): Promise<void> {
    await this.#compactor.run().catch(rethrow);
  }

  /**
   * Merges all that has expired by now. Otherwise points age only when newer ones come, for which there may be no space.
   */
  async reclaimSpace(): Promise<void> {
    await this.#compactor.run(readRunTime(this.#time, this.#points.all.at(-1)).ranMs).catch(rethrow);
  }

  async usage(): Promise<StoreUsage> {
    const { freeBytes } = await this.#space.measure();
    const usedBytes = await this.#layers.storedBytes();
    return { freeBytes: Math.max(0, freeBytes), usedBytes, growthBytesPerDay: growthPerDay(this.#points.all) };
  }

  /** Reads all points and reports the damaged ones. No existing point is merged meanwhile. */
  async verify(onProgress: (progress: VerifyProgress) => void): Promise<VerifyResult> {
    const newest = this.#points.all.at(-1);
    if (newest === undefined) {
      return { readBytes: 0, badPoints: [], damage: [] };
    }
    const release = await this.#compactor.hold(newest.number);
    try {
      const points = this.#points.all.filter(({ number }) => number <= newest.number);
      return await verifyPoints(this.#directory, points, { layers: this.#layers, onProgress });
    } catch (error) {
      throw toStoreFailure(error);
    } finally {
      release();
    }
  }

  /** Uncommitted writes are preserved for the next time the store is opened. */
  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    await this.#compactor.stop(); // First, because a point may be waiting for merges.
    await this.#changeQueue.settled;
    await Promise.all(this.#layers.disks.map(({ writes }) => writes.barrier()));
    this.#refusal ??= new VaultStoreFailure("StoreBroken", "the store is closed; open it again");
    await this.#compactor.stop(); // That point has started another pass.
    await this.#layers.close();
  }

  async #commit(point: NewPoint, hold: WriteHold): Promise<StoredPoint> {
    await this.#compactor.admitPoint();
    await this.#checkSpace();
    const number = this.#layers.nextNumber;
    const disks = await this.#layers.snapshot(hold);
    const all = this.#points.all;
    const ran = readRunTime(this.#time, all.at(-1));
    const times = { at: new Date(point.atMs).toISOString(), keptAt: new Date(this.#time.wallMs()).toISOString() };
    const manifest: PointManifest = {
      version: 1,
      number,
      id: point.id,
      ...times,
      epoch: point.epoch,
      kind: point.kind,
      ...omitUndefined({ group: point.group }),
      bytes: point.bytes,
      disks,
      storedBytes: await this.#layers.storedBytes(),
      ...ran,
      ...decideTier(all, { ...point, ...ran, ...times }, this.#options.retention),
      overlays: [],
    };
    await this.#points.add(manifest).catch((error: unknown) => {
      // Its layers are already sealed: only reopening the store assigns them to the next point again.
      const message = `point ${manifest.number} was not written: ${String(error)}; check the store's volume`;
      throw new VaultStoreFailure("StoreBroken", message, error);
    });
    await this.#options.onStep?.("pointCommitted");
    this.#compactor.start();
    return toStoredPoint(manifest);
  }

  #openDisk(disk: number): OpenDisk {
    this.#throwRefusal();
    const open = this.#layers.disks[disk];
    if (open === undefined) {
      throw new VaultStoreFailure("BadRange", `there is no disk ${disk}; the VM has ${this.#layers.disks.length}`);
    }
    return open;
  }

  #throwRefusal(): void {
    if (this.#refusal !== undefined) {
      throw this.#refusal;
    }
    try {
      throwFirstWriteFailure(this.#layers.disks);
    } catch (error) {
      throw toStoreFailure(error);
    }
  }

  #enqueue<Result>(change: () => Promise<Result>): Promise<Result> {
    return this.#changeQueue.run(change).catch(rethrow);
  }

  /** Throws StoreFull when even merging frees no space. */
  async #checkSpace(): Promise<void> {
    if ((await this.#space.measure()).freeBytes > 0) {
      return;
    }
    await this.reclaimSpace();
    const { freeBytes, reserveBytes } = await this.#space.measure();
    if (freeBytes <= 0) {
      const locked = this.points.flatMap(({ lockedUntil }) => lockedUntil ?? []).sort()[0];
      this.#refusal = new VaultStoreFailure(
        "StoreFull",
        `the volume of ${this.#directory} has no space except the ${reserveBytes} bytes reserved for merges and starts, and the stored points are ` +
          `${locked === undefined ? "needed" : `locked, the first point until ${locked}`}; enlarge the volume, or keep points for a shorter time`,
      );
      throw this.#refusal;
    }
  }
}

type StoreParts = {
  readonly directory: string;
  readonly layers: StoreLayers;
  readonly points: PointFiles;
  readonly record: StoreRecord;
};

const ignoreStep: StoreStepHook = () => Promise.resolve();
