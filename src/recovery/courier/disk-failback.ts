/**
 * Disk failback: restores this side's disks to a recovery point taken while the guest ran at the vault. Nothing else
 * uses the disks meanwhile.
 *
 * The engine tracked local writes since a point that the vault has, and the vault knows its own changes since then.
 * Only those blocks are transferred. After a power loss, or if a disk's stamp does not show that nothing else has written to
 * it, the local changes are unknown, so hashes are compared first.
 *
 * An interrupted transfer resumes where it stopped. The guest does not run here until it is complete.
 */
import { readFile, rm, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { zstdDecompress } from "node:zlib";
import { present } from "../../lib/assert.ts";
import { areUnmodified, readFileStamps } from "../../platform/linux/file-stamp.ts";
import { openForReading, openForWriting, type OpenedDisk } from "../../platform/memory/block-device.ts";
import { planZeroing } from "../../platform/memory/disk-ranges.ts";
import { readRunState } from "../../platform/qemu/qmp-query.ts";
import type { TlsCredentials } from "../../platform/net/tls.ts";
import { type DiskFrame, type PointDiskRef, VaultReader } from "../client/vault-reader.ts";
import type {
  CourierConfig,
  FailbackTarget,
  GuestLocation,
  StoredGuest,
} from "../../replication/core/journal/recovery-spec.ts";
import { viewAtPoint } from "../core/wire/point-view.ts";
import { type MarkedFailbackSpec, FAILBACK_MARKER } from "../core/wire/failback-marker.ts";
import {
  CHANGED_BLOCKS_HEADER_FILE,
  CHANGED_BLOCKS_MARKS_FILE,
  CHANGED_BLOCKS_VERSION,
  type ChangedBlocksHeader,
} from "../../replication/core/journal/source-port.ts";
import { type DiskRun, HASH_BYTES, REQUESTED_RUNS_MAX, type RestorePoint } from "../core/wire/vault-wire.ts";
import { ChangeSampler } from "./change-sampler.ts";
import { CourierFailure } from "./courier-failure.ts";
import { listDiffering, readDiskExtents, roundUpToSectors } from "./disk-shipping.ts";
import { extendPodImage } from "./image-extension.ts";
import { MARK_GRANULE_BYTES, type MarkedRun, readMarks, splitRun } from "./marked-runs.ts";
import { recordRestore } from "./volume-check.ts";
import { restoreFirmware } from "../client/firmware-restore.ts";
import { downloadFirmwareImage } from "../client/firmware-download.ts";
import { INTERIM_FIRMWARE_DISK, isFirmwareDisk } from "../../lib/firmware-image.ts";
import { messageOf } from "../../lib/failure.ts";

export type DiskFailbackOptions = {
  readonly config: CourierConfig;
  readonly failback: MarkedFailbackSpec;
  readonly credentials: TlsCredentials;
  readonly signal: AbortSignal;
  /** Called with the bytes of all disks that are done, and their total size. */
  readonly onProgress: (doneBytes: number, totalBytes: number) => void;
};

/** How many granules are compared at a time. They cover 256 MiB, and their hashes take 64 KiB. */
const WINDOW_GRANULES = 4096;
const ZEROS = Buffer.alloc(1024 * 1024);
const MONITOR_TIMEOUT_MS = 10_000;
const decompress = promisify(zstdDecompress);

type StoredDisk = StoredGuest["disks"][number];
/** The blocks that an engine tracked as written here since the given vault points. */
type LocalChanges = {
  readonly points: readonly string[];
  readonly runsOf: (disk: string) => Promise<readonly DiskRun[]>;
};

export class DiskFailback {
  /** Some blocks that were changed on each restored disk, by its id. */
  readonly changed = new Map<string, ChangeSampler>();
  readonly #options: DiskFailbackOptions;
  readonly #runDirectory: string;
  /** How many bytes of each disk are done, by the disk's id. */
  readonly #doneBytes = new Map<string, number>();
  #point: FailbackTarget["point"] | undefined;
  /** Read before the first write of this point. */
  #localChanges: Promise<LocalChanges | undefined> | undefined;
  /** True once this transfer has restored a point. Only then is the content of a block device known, which has no stamp. */
  #hasRestored = false;

  constructor(options: DiskFailbackOptions) {
    this.#options = options;
    this.#runDirectory = dirname(options.config.sourceSocket);
  }

  /**
   * Restores the disks to `point`. Resolves with null if the vault has released the guest; otherwise it still runs
   * there, and another point follows. Rejects with a NetFailure, a VaultReadFailure or a {@link CourierFailure}.
   * Calling it again resumes.
   */
  async run(point: FailbackTarget["point"]): Promise<GuestLocation | null> {
    if (point.id !== this.#point?.id) {
      this.#point = point;
      this.changed.clear();
      this.#doneBytes.clear();
      this.#localChanges = undefined;
    }
    const { guest } = this.#options.config.order;
    const vault = await this.#connect();
    try {
      const stored = (await vault.listGuests(guest.name)).find((each) => each.guest.uid === guest.uid);
      if (stored === undefined) {
        throw new CourierFailure({ code: "Refused" }, "the vault no longer offers the VM for failback");
      }
      // A guest that keeps running in a cluster may have other disks in its newest point.
      const all = viewAtPoint(stored, point.number).disks;
      const { afresh = [] } = this.#options.failback;
      const disks = all.filter(({ id }) => !afresh.includes(id) && !isFirmwareDisk(id));
      const localChanges = await (this.#localChanges ??= this.#readLocalChanges(disks));
      // These writes are not tracked. If they are interrupted, a failback to another point has to compare hashes.
      await rm(join(this.#runDirectory, CHANGED_BLOCKS_HEADER_FILE), { force: true });
      await this.#writeMarker(FAILBACK_MARKER.partial);
      await this.#assertNotRun();
      for (const disk of disks) {
        const diskRef = { guest: guest.uid, point: point.number, disk: all.indexOf(disk) };
        await this.#restoreDisk(vault, { diskRef, disk, disks, localChanges });
      }
      await this.#restoreFirmware(vault, all, point.number);
      await this.#assertNotRun();
      // Before the stamps are taken, because an image's new identity changes its ctime.
      await this.#recordVolumes();
      await this.#resetLocalChanges(disks, point.id);
      this.#hasRestored = true;
      await this.#writeMarker(FAILBACK_MARKER.consistent);
      return await vault.confirmFailback(guest.uid, point.number);
    } finally {
      vault.close();
    }
  }

  async #recordVolumes(): Promise<void> {
    const { replica, firmware } = this.#options.failback;
    try {
      await (replica && recordRestore(this.#options.config.node, { ...firmware, replica }, this.changed));
    } catch (cause) {
      const message = `the state of the restored volumes cannot be stored: ${messageOf(cause)}`;
      throw new CourierFailure({ code: "DiskReadFailed" }, message, { cause });
    }
  }

  async #restoreFirmware(vault: VaultReader, disks: readonly StoredDisk[], point: number): Promise<void> {
    const stored = disks.find(({ id }) => isFirmwareDisk(id));
    if (stored === undefined || stored.id === INTERIM_FIRMWARE_DISK) {
      return;
    }
    const { config, failback } = this.#options;
    const disk = { guest: config.order.guest.uid, point, disk: disks.indexOf(stored), bytes: stored.bytes };
    const image = await downloadFirmwareImage(vault, disk);
    await restoreFirmware(image, failback.firmware ?? { files: {} }, this.#runDirectory).catch((cause: unknown) => {
      throw new CourierFailure(
        { code: "DiskReadFailed" },
        `the firmware state cannot be restored: ${messageOf(cause)}`,
      );
    });
  }

  /**
   * Only copies, for a restore in place: `disks` of the point, and zeros where a disk has grown since. `base` is the id of the
   * point that the disks hold now, if that is known. Calling it again resumes.
   */
  async rollBack(
    vault: VaultReader,
    point: RestorePoint,
    disks: readonly StoredDisk[],
    base: string | undefined,
  ): Promise<void> {
    const localChanges = base === undefined ? undefined : { points: [base], runsOf: () => Promise.resolve([]) };
    await rm(join(this.#runDirectory, CHANGED_BLOCKS_HEADER_FILE), { force: true });
    await this.#assertNotRun();
    for (const disk of disks) {
      const diskRef = {
        guest: this.#options.config.order.guest.uid,
        point: point.number,
        disk: point.disks.indexOf(disk),
      };
      await this.#restoreDisk(vault, { diskRef, disk, disks, localChanges });
      await this.#zeroGrownPart(disk);
    }
    await this.#assertNotRun();
  }

  /** Otherwise the guest would find the backup of a newer partition table there. Also flushes the disk. */
  async #zeroGrownPart(disk: StoredDisk): Promise<void> {
    const opened = await this.#openDisk(disk);
    try {
      if (opened.bytes > disk.bytes) {
        const runs = [{ offset: disk.bytes, bytes: opened.bytes - disk.bytes }];
        await new PointWriter(opened, { diskBytes: opened.bytes, from: 0, onDone: () => undefined }).writeFrame({
          tag: "zeros",
          disk: 0,
          runs,
        });
      }
      await opened.file.sync();
    } finally {
      await opened.file.close();
    }
  }

  async #writeMarker(text: string): Promise<void> {
    const { markPath } = this.#options.failback;
    if (markPath !== undefined) {
      await writeFile(markPath, text, { mode: 0o600, flush: true });
    }
  }

  /** The vault must not release a guest that has written to the local disks meanwhile. */
  async #assertNotRun(): Promise<void> {
    const { qmpPath } = this.#options.failback;
    const state = qmpPath === undefined ? "prelaunch" : await readRunState(qmpPath, MONITOR_TIMEOUT_MS);
    if (state === undefined) {
      throw new CourierFailure({ code: "DiskReadFailed" }, "the VM's QEMU does not respond: delete its pod");
    }
    if (state !== "prelaunch") {
      this.#doneBytes.clear();
      this.#localChanges = undefined;
      throw new CourierFailure({ code: "DiskReadFailed" }, "the VM was resumed too early: recreating its pod");
    }
  }

  #connect(): Promise<VaultReader> {
    const { config, credentials, signal } = this.#options;
    return VaultReader.open({ target: config.order.vault, credentials, signal });
  }

  async #restoreDisk(vault: VaultReader, work: DiskWork): Promise<void> {
    const { disk, localChanges, diskRef } = work;
    const from = this.#doneBytes.get(disk.id) ?? 0;
    if (from === disk.bytes) {
      return;
    }
    const opened = await this.#openDisk(disk);
    try {
      const sampler = this.changed.get(disk.id) ?? new ChangeSampler();
      this.changed.set(disk.id, sampler);
      const onDone = (doneBytes: number): void => this.#recordProgress(work, doneBytes);
      const writer = new PointWriter(opened, { diskBytes: disk.bytes, from, onDone, sampler });
      const runs = (await localChanges?.runsOf(disk.id)) ?? [];
      const isKnown =
        localChanges !== undefined &&
        runs.length <= REQUESTED_RUNS_MAX &&
        (await vault.readDifference({ ...diskRef, since: localChanges.points, runs, from }, writer.writeFrame));
      if (!isKnown) {
        await this.#compare(vault, writer, { ...work, from });
      }
      await opened.file.sync();
      this.#recordProgress(work, disk.bytes);
    } finally {
      await opened.file.close();
    }
  }

  /** Prefetches the next window's hashes over a second connection while the current one is compared. */
  async #compare(vault: VaultReader, writer: PointWriter, work: DiskWork & { readonly from: number }): Promise<void> {
    const { diskRef, disk, from } = work;
    const { path } = this.#findLocal(disk);
    const local = await openForReading(path);
    const hashing = await this.#connect();
    const requestHashes = (window: MarkedRun): Promise<Buffer> =>
      hashing.readHashes(diskRef, window.first, window.count);
    try {
      const first = Math.floor(from / MARK_GRANULE_BYTES);
      const count = Math.ceil(disk.bytes / MARK_GRANULE_BYTES) - first;
      const windows = [...splitRun({ first, count }, WINDOW_GRANULES)];
      let next = windows[0] && requestHashes(windows[0]);
      for (const [index, window] of windows.entries()) {
        const vaultHashes = await present(next, "each window is requested");
        const following = windows[index + 1];
        next = following && requestHashes(following);
        next?.catch(() => undefined); // It is awaited in its turn, unless this one fails.
        const runs: DiskRun[] = [];
        for await (const extent of readDiskExtents(local.file, { ...disk, path }, window)) {
          const hashes = vaultHashes.subarray((extent.offset / MARK_GRANULE_BYTES - window.first) * HASH_BYTES);
          runs.push(...[...listDiffering(extent, hashes)].map(({ offset, bytes }) => ({ offset, bytes })));
        }
        if (runs.length > 0) {
          await vault.readDifference({ ...diskRef, since: [], runs, from: 0 }, writer.writeFrame);
        }
        this.#recordProgress(work, Math.min(disk.bytes, (window.first + window.count) * MARK_GRANULE_BYTES));
      }
    } finally {
      hashing.close();
      await local.file.close();
    }
  }

  #recordProgress({ disk, disks }: DiskWork, doneBytes: number): void {
    this.#doneBytes.set(disk.id, doneBytes);
    const sum = (bytes: Iterable<number>): number => [...bytes].reduce((all, each) => all + each, 0);
    this.#options.onProgress(sum(this.#doneBytes.values()), sum(disks.map(({ bytes }) => bytes)));
  }

  #findLocal({ id }: StoredDisk): FailbackTarget["disks"][number] {
    const local = this.#options.failback.disks.find((each) => each.id === id);
    if (local === undefined) {
      const message = `the VM has no disk ${id} here any more, and had one at the vault: assign it, or export the disks there`;
      throw new CourierFailure({ code: "DiskReadFailed" }, message);
    }
    return local;
  }

  async #openDisk(disk: StoredDisk): Promise<OpenedDisk> {
    const local = this.#findLocal(disk);
    const opened = await extendPodImage(local, disk.bytes, this.#options.failback.qmpPath)
      .then(() => openForWriting(local.path))
      .catch((cause: unknown) => {
        throw new CourierFailure(
          { code: "DiskReadFailed" },
          `disk ${disk.id} cannot be written: ${messageOf(cause)}; repair its volume`,
        );
      });
    // KubeVirt enlarges the file of a volume whenever it makes a pod for it, so a longer one is usual.
    if (roundUpToSectors(opened.bytes) < disk.bytes) {
      await opened.file.close();
      const message = `disk ${disk.id} has ${opened.bytes} bytes here and ${disk.bytes} at the vault: enlarge it here`;
      throw new CourierFailure({ code: "DiskReadFailed" }, message);
    }
    return opened;
  }

  async #readLocalChanges(disks: readonly StoredDisk[]): Promise<LocalChanges | undefined> {
    try {
      const text = await readFile(join(this.#runDirectory, CHANGED_BLOCKS_HEADER_FILE), "utf8");
      const { version, disks: marked, points, writer, stamps } = JSON.parse(text) as ChangedBlocksHeader;
      const unproven = disks
        .filter(({ id }) => !this.#hasRestored || stamps?.[id] !== null)
        .map((disk) => this.#findLocal(disk));
      const isSame = hasSizesOf(marked, disks) && areUnmodified(unproven, stamps);
      if ((version as number) !== CHANGED_BLOCKS_VERSION || writer !== null || points.length === 0 || !isSame) {
        return undefined;
      }
      const granuleCounts = marked.map(({ bytes }) => Math.ceil(bytes / MARK_GRANULE_BYTES));
      const marks = { path: join(this.#runDirectory, CHANGED_BLOCKS_MARKS_FILE), granuleCounts };
      const sizes = new Map(disks.map(({ id, bytes }) => [id, bytes]));
      return {
        points,
        runsOf: (disk) => {
          const index = marked.findIndex(({ id }) => id === disk);
          return listMarked(readMarks(marks, index), sizes.get(disk) ?? 0);
        },
      };
    } catch {
      // The tracking files are gone after a host restart, or if the disks were written without an engine.
      return undefined;
    }
  }

  /**
   * Writes an empty bitmap, so that the next engine starts without a backlog. If a disk is larger than in the point, or
   * the engine has more disks, the bitmap does not match and hashes are compared.
   */
  async #resetLocalChanges(disks: readonly StoredDisk[], point: string): Promise<void> {
    const { disks: local } = this.#options.failback;
    const headerPath = join(this.#runDirectory, CHANGED_BLOCKS_HEADER_FILE);
    const sizes = await Promise.all(
      local.flatMap(({ id, path }) => (disks.some((disk) => disk.id === id) ? [measure(id, path)] : [])),
    );
    if (!hasSizesOf(sizes, disks)) {
      return;
    }
    const marksBytes = sizes.reduce((sum, { bytes }) => sum + Math.ceil(Math.ceil(bytes / MARK_GRANULE_BYTES) / 8), 0);
    await writeFile(join(this.#runDirectory, CHANGED_BLOCKS_MARKS_FILE), Buffer.alloc(marksBytes), { mode: 0o600 });
    const stamps = readFileStamps(local);
    const header: ChangedBlocksHeader = {
      version: CHANGED_BLOCKS_VERSION,
      disks: sizes,
      points: [point],
      writer: null,
      standby: null,
      stamps,
    };
    await writeFile(headerPath, JSON.stringify(header), { mode: 0o600 });
  }
}

type DiskWork = {
  readonly diskRef: PointDiskRef;
  readonly disk: StoredDisk;
  readonly disks: readonly StoredDisk[];
  readonly localChanges: LocalChanges | undefined;
};

const hasSizesOf = (here: readonly StoredDisk[], stored: readonly StoredDisk[]): boolean =>
  stored.every(({ id, bytes }) => here.some((each) => each.id === id && roundUpToSectors(each.bytes) === bytes));

async function measure(id: string, path: string): Promise<StoredDisk> {
  const { file, bytes } = await openForReading(path);
  await file.close();
  return { id, bytes };
}

async function listMarked(marked: AsyncIterable<MarkedRun>, diskBytes: number): Promise<readonly DiskRun[]> {
  const runs: DiskRun[] = [];
  for await (const { first, count } of marked) {
    const offset = first * MARK_GRANULE_BYTES;
    runs.push({ offset, bytes: Math.min(count * MARK_GRANULE_BYTES, diskBytes - offset) });
  }
  return runs;
}

type WriterOptions = {
  readonly diskBytes: number;
  readonly from: number;
  readonly onDone: (doneBytes: number) => void;
  readonly sampler?: ChangeSampler;
};

/** Writes the vault's frames and tracks the offset at which to resume. */
class PointWriter {
  readonly #disk: OpenedDisk;
  readonly #diskBytes: number;
  readonly #onDone: (doneBytes: number) => void;
  readonly #sampler: ChangeSampler | undefined;
  #endBytes: number;

  constructor(disk: OpenedDisk, { diskBytes, from, onDone, sampler }: WriterOptions) {
    this.#disk = disk;
    this.#diskBytes = diskBytes;
    this.#endBytes = from;
    this.#onDone = onDone;
    this.#sampler = sampler;
  }

  readonly writeFrame = async (frame: DiskFrame): Promise<void> => {
    const [first, last] = [frame.runs[0], frame.runs.at(-1)];
    if (
      first === undefined ||
      last === undefined ||
      frame.runs.some((run) => run.offset + run.bytes > this.#diskBytes)
    ) {
      throw new CourierFailure({ code: "Refused" }, "the vault sent blocks outside the disk");
    }
    if (first.offset >= this.#endBytes) {
      this.#onDone(first.offset); // Everything before it has arrived.
    }
    await (frame.tag === "zeros" ? this.#zero(frame.runs) : this.#write(frame));
    this.#endBytes = Math.max(this.#endBytes, last.offset + last.bytes);
  };

  async #zero(runs: readonly DiskRun[]): Promise<void> {
    for (const { offset, bytes } of runs) {
      const length = Math.min(bytes, this.#disk.bytes - offset);
      await this.#sampler?.examine(this.#disk.file, offset, ZEROS.subarray(0, length));
      for (const step of planZeroing(this.#disk, { offset, bytes: length })) {
        await step();
      }
    }
  }

  async #write({ runs, isCompressed, rawBytes, data }: Extract<DiskFrame, { readonly tag: "blocks" }>): Promise<void> {
    const raw = isCompressed ? await decompress(data, { maxOutputLength: rawBytes }) : data;
    let from = 0;
    for (const { offset, bytes } of runs) {
      const run = raw.subarray(from, from + Math.min(bytes, this.#disk.bytes - offset));
      await this.#sampler?.examine(this.#disk.file, offset, run);
      await this.#writeAt(offset, run);
      from += bytes;
    }
  }

  async #writeAt(offset: number, data: Uint8Array): Promise<void> {
    for (let done = 0; done < data.byteLength;) {
      done += (await this.#disk.file.write(data, done, data.byteLength - done, offset + done)).bytesWritten;
    }
  }
}
