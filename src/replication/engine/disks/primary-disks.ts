/**
 * The primary's disks. Each write arrives through the mirror target, and goes into the replication stream or, without a
 * session, into the dirty map.
 */
import { createHash } from "node:crypto";
import type { FileHandle } from "node:fs/promises";
import { Failure, messageOf } from "../../../lib/failure.ts";
import { allocateAligned, openForReading } from "../../../platform/memory/block-device.ts";
import { findData } from "../../../platform/memory/sparse-file.ts";
import type { SyncBasis } from "../../core/messages.ts";
import { DiskMirror } from "../../../platform/qemu/mirror.ts";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { type CopyStream, DiskCopy } from "./disk-copy.ts";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import { formatDiskFault } from "./disk-faults.ts";
import type { DiskWriteWatcher } from "./disk-write-watcher.ts";
import { MirrorTarget, type MirrorSink } from "./mirror-target.ts";
import type { ResolvedDisk } from "./resolved-disks.ts";
import type { SharedPath } from "./qemu-files.ts";

/** Destination of the background copy during a session. */
export interface DiskCopies extends CopyStream {
  /** Resolves when `bytes` may be read for a comparison, which slows the guest as much as a copy does. */
  throttleRead(bytes: number): Promise<void>;
}

/** Destination of mirrored writes during a session. */
export interface DiskStream {
  readonly copies: DiskCopies;
  sendDiskWrite(disk: number, offset: number, data: Buffer): void;
  sendDiskWriteZero(disk: number, offset: number, bytes: number): void;
  /** Returns a promise while the stream is full. Unlike the `backpressure` of copies, it does not apply the resync rate limit. */
  writeBackpressure(): Promise<void> | undefined;
  /** Resolves when the standby has the last write; undefined if the guest need not wait for that. */
  acknowledged(): Promise<void> | undefined;
}

type PrimaryDisk = {
  readonly resolved: ResolvedDisk;
  readonly file: FileHandle;
  readonly bytes: number;
  readonly isDevice: boolean;
  /** The granules that the standby is missing, apart from those in the stream. */
  readonly dirty: DirtyMap;
  copy: DiskCopy | undefined;
  uncomparedBytes: number;
  /** The granules that the guest has discarded, which may differ from the standby's; undefined before the first. */
  discarded: DirtyMap | undefined;
};

/** A write that went into the stream and is not acknowledged. */
type UnacknowledgedWrite = {
  readonly epoch: number;
  readonly disk: number;
  readonly offset: number;
  readonly bytes: number;
};

/** A disk could not be read for the standby. The guest did not request that data, so it has seen no error. */
export class DiskReadFailure extends Failure<{ readonly code: "DiskReadFailed"; readonly disk: string }> {}

export type DiskProgress = { readonly id: string; readonly syncPercent: number; readonly dirtyBytes: number };

export class PrimaryDisks implements MirrorSink {
  readonly #disks: readonly PrimaryDisk[];
  #target: MirrorTarget | undefined;
  #mirrors: DiskMirror[] = [];
  #stream: DiskStream | undefined;
  #unacknowledged: UnacknowledgedWrite[] = [];
  #epoch = 0;
  /** True once a session has ended with the mirrors running, so that the dirty maps track all later writes. */
  #isTracking = false;
  /** True if some writes were not mirrored since the last full comparison. */
  #hasGap = false;
  /** A full copy has started and is not complete. */
  #isFullCopyActive = false;
  /**
   * Time for which the guest's writes block if this process dies. An unmirrored write must not complete while the
   * output lease may still let the guest report it to clients.
   */
  readonly #reconnectSeconds: number;
  onMirrorLost: (device: string, reason: string) => void = () => undefined;
  /** Notified of each mirrored write. */
  watcher: DiskWriteWatcher | undefined;

  private constructor(disks: readonly PrimaryDisk[], reconnectSeconds: number) {
    this.#disks = disks;
    this.#reconnectSeconds = reconnectSeconds;
  }

  static async open(resolvedDisks: readonly ResolvedDisk[], reconnectSeconds = 0): Promise<PrimaryDisks> {
    const disks = resolvedDisks.map(async (resolved) => {
      const opened = await openForReading(resolved.path);
      return {
        resolved,
        ...opened,
        dirty: new DirtyMap(opened.bytes),
        copy: undefined,
        uncomparedBytes: 0,
        discarded: undefined,
      };
    });
    return new PrimaryDisks(await Promise.all(disks), reconnectSeconds);
  }

  get opened(): readonly { readonly file: FileHandle; readonly bytes: number }[] {
    return this.#disks;
  }

  get sizes(): readonly { readonly id: string; readonly bytes: number }[] {
    return this.#disks.map(({ resolved, bytes }) => ({ id: resolved.id, bytes }));
  }

  /**
   * Makes the host flush the guest's writes so far, which each stop of the guest would otherwise wait for. Errors are
   * ignored, because a disk that fails reports that to the guest.
   */
  async sync(): Promise<void> {
    await Promise.allSettled(this.#disks.map(({ file }) => file.datasync()));
  }

  /** True if the maps cover every write since the last session, so that a delta suffices. */
  get isKnown(): boolean {
    return this.#isTracking && !this.#hasGap;
  }

  /**
   * Starts the mirror jobs for the guest's writes. If one disk could not be mirrored or has lost its mirror, all are
   * restarted. Writes in between are unknown, so the disks will be compared.
   */
  async startMirrors(qmp: QmpClient, socket: SharedPath): Promise<void> {
    await this.stopMirrors();
    const exports = this.#disks.map(({ resolved, bytes }) => ({
      name: resolved.id,
      bytes,
    }));
    this.#target ??= await MirrorTarget.listen(socket.own, exports, this);
    await this.#mirrorAll(qmp, socket.inQemu);
  }

  /** Stops the mirror jobs and restores QEMU's original state. Later guest writes are not tracked. */
  async stopMirrors(): Promise<void> {
    const mirrors = this.#mirrors;
    this.#mirrors = [];
    for (const mirror of mirrors) {
      await mirror.stop();
    }
  }

  /** Resolves when QEMU has ended its mirrors; with true if it did so cleanly and no guest write was missed. */
  async waitForDisconnect(): Promise<boolean> {
    const areAllMirrored = this.#mirrors.length > 0 && !this.#hasGap;
    return (await this.#target?.waitForDisconnect()) === true && areAllMirrored;
  }

  async #mirrorAll(qmp: QmpClient, socketPath: string): Promise<void> {
    for (const [index, { resolved }] of this.#disks.entries()) {
      const { id, device } = resolved;
      if (resolved.isReadOnly) {
        continue;
      }
      const mirror = await DiskMirror.start(qmp, {
        device,
        index,
        socketPath,
        exportName: id,
        reconnectSeconds: this.#reconnectSeconds,
        isTargetFull: () => this.#target?.isFull === true,
      });
      void mirror.ended.then((end) => {
        if (end.tag === "failed" && this.#mirrors.includes(mirror)) {
          this.#hasGap = true;
          this.onMirrorLost(id, end.reason);
        }
      });
      this.#mirrors.push(mirror);
    }
  }

  // The sink of the mirror target.

  writeDisk(disk: number, offset: number, data: Buffer): void {
    this.#recordWrite(disk, offset, data.length);
    this.watcher?.writeDisk(disk, offset, data);
    this.#stream?.sendDiskWrite(disk, offset, data);
  }

  zeroDisk(disk: number, offset: number, bytes: number): void {
    this.#recordWrite(disk, offset, bytes);
    this.watcher?.zeroDisk(disk, offset, bytes);
    this.#stream?.sendDiskWriteZero(disk, offset, bytes);
  }

  recordDiscard(disk: number, offset: number, bytes: number): void {
    const target = this.#disks[disk];
    if (target !== undefined) {
      target.discarded ??= new DirtyMap(target.bytes);
      target.discarded.mark(offset, bytes);
    }
  }

  acknowledged(): Promise<void> | undefined {
    return this.#stream?.acknowledged();
  }

  backpressure(): Promise<void> | undefined {
    return this.#stream?.writeBackpressure();
  }

  #recordWrite(disk: number, offset: number, bytes: number): void {
    const target = this.#disks[disk];
    if (this.#stream === undefined) {
      target?.dirty.mark(offset, bytes);
      return;
    }
    target?.copy?.touch(offset, bytes);
    // A session that ends before its first epoch is followed by a comparison; a copy may last for hours.
    if (this.#epoch > 0) {
      this.#unacknowledged.push({ epoch: this.#epoch, disk, offset, bytes });
    }
  }

  /**
   * Sends all further writes into `stream`. Returns true if hashes must be compared to find the granules that the
   * standby is missing. That includes an interrupted full copy: the part that has arrived is compared, not sent again.
   */
  beginSession(stream: DiskStream, basis: SyncBasis["tag"]): boolean {
    this.#stream = stream;
    this.#epoch = 0;
    this.#unacknowledged = [];
    if (basis === "delta") {
      return false;
    }
    this.#hasGap = false;
    const isNewFull = basis === "full" && !this.#isFullCopyActive;
    this.#isFullCopyActive = basis === "full";
    for (const disk of this.#disks) {
      disk.uncomparedBytes = isNewFull ? 0 : disk.bytes;
      if (isNewFull) {
        disk.dirty.markAll();
      } else if (basis === "hashes") {
        disk.dirty.clearAll();
      }
    }
    return !isNewFull;
  }

  /** The bytes that the session still has to compare or copy. */
  get leftBytes(): number {
    return this.#disks.reduce((sum, disk) => sum + remainingBytesOf(disk), 0);
  }

  /**
   * Copies the dirty granules; resolves when none is left, or the session has ended. All sessions share the
   * map, so an ended session must take nothing from it: those granules would be sent nowhere, and the current session
   * would never know.
   */
  async copyDirty(stream: DiskStream): Promise<void> {
    if (this.#stream !== stream) {
      return;
    }
    await Promise.all(
      this.#disks.map(async (disk, index) => {
        const copy = new DiskCopy({
          disk: index,
          file: disk.file,
          map: disk.dirty,
          stream: stream.copies,
          findData,
        });
        disk.copy = copy;
        await copy.run().catch((error: unknown) => {
          throw readFailure(disk.resolved, error);
        });
        if (disk.copy === copy) {
          disk.copy = undefined; // The next session may have begun its own copy during the last read.
        }
      }),
    );
    if (this.#stream === stream) {
      this.#isFullCopyActive = false;
    }
  }

  /**
   * Marks the granules of a disk whose hashes differ from ours, as the standby's come in. A granule written meanwhile may be
   * marked needlessly, never missed: that write is in the stream.
   */
  async compare(disk: number, firstGranule: number, hashes: Uint8Array): Promise<void> {
    const target = this.#disks[disk];
    const stream = this.#stream;
    if (target === undefined || stream === undefined) {
      return;
    }
    const run = { first: firstGranule, count: hashes.byteLength / 16 };
    const throttleRead = (bytes: number): Promise<void> => stream.copies.throttleRead(bytes);
    try {
      for await (const comparison of hashGranules(target, { ...run, throttleRead }, hashes)) {
        if (this.#stream !== stream) {
          return;
        }
        if (comparison.differs && comparison.granule < target.dirty.granuleCount) {
          target.dirty.mark(comparison.granule * GRANULE_BYTES, 1);
        }
      }
      const comparedBytes = (firstGranule + hashes.byteLength / 16) * GRANULE_BYTES;
      target.uncomparedBytes = Math.max(0, target.bytes - comparedBytes);
    } catch (error) {
      throw readFailure(target.resolved, error);
    }
  }

  // For verifications.

  /** Reads from `offset` into `target`. Returns false for a hole, and then leaves `target` unchanged. */
  async readRange(disk: number, offset: number, target: Buffer): Promise<boolean> {
    const source = this.#disks[disk];
    if (source === undefined || findData(source.file.fd, offset, offset + target.length) === undefined) {
      return false;
    }
    try {
      await readFully(source.file, target, offset);
      return true;
    } catch (error) {
      throw readFailure(source.resolved, error);
    }
  }

  /** True if the guest has discarded part of the granule at `offset` since it was last known to match on both sides. */
  wasDiscarded(disk: number, offset: number): boolean {
    return this.#disks[disk]?.discarded?.has(offset / GRANULE_BYTES) ?? false;
  }

  /** Clears a granule's discard mark, because both sides match there, or will once the stream is applied. */
  clearDiscarded(disk: number, offset: number): void {
    this.#disks[disk]?.discarded?.clear(offset / GRANULE_BYTES);
  }

  /** Writes from now on belong to `epoch`. Called while the guest is paused. */
  setEpoch(epoch: number): void {
    this.#epoch = epoch;
    this.watcher?.beginEpoch(epoch);
  }

  acknowledge(epoch: number): void {
    let index = 0;
    while (index < this.#unacknowledged.length && (this.#unacknowledged[index]?.epoch ?? Infinity) <= epoch) {
      index += 1;
    }
    if (index > 0) {
      this.#unacknowledged.splice(0, index);
    }
  }

  /** Detaches the stream and marks unacknowledged writes as dirty. */
  endSession(): void {
    for (const { disk, offset, bytes } of this.#unacknowledged) {
      this.#disks[disk]?.dirty.mark(offset, bytes);
    }
    this.#unacknowledged = [];
    this.#stream = undefined;
    this.#isTracking = this.#mirrors.length > 0;
    for (const { copy } of this.#disks) {
      copy?.stop();
    }
  }

  progress(): readonly DiskProgress[] {
    return this.#disks.map((disk) => ({
      id: disk.resolved.id,
      syncPercent: Math.round((1 - Math.min(1, remainingBytesOf(disk) / Math.max(1, disk.bytes))) * 1000) / 10,
      dirtyBytes: disk.dirty.dirtyCount * GRANULE_BYTES,
    }));
  }

  async close(): Promise<void> {
    this.#target?.close();
    this.#mirrors = [];
    await Promise.all(this.#disks.map(({ file }) => file.close().catch(() => undefined)));
  }
}

const remainingBytesOf = ({ dirty, uncomparedBytes }: PrimaryDisk): number =>
  uncomparedBytes + dirty.dirtyCount * GRANULE_BYTES;

function readFailure({ id, path }: ResolvedDisk, cause: unknown): DiskReadFailure {
  const reason = messageOf(cause);
  const remedy = "the data cannot be copied to the standby: repair the volume, or move the VM off it";
  const message = formatDiskFault(id, `reading ${path} failed: ${reason}; ${remedy}`);
  return new DiskReadFailure({ code: "DiskReadFailed", disk: id }, message, { cause });
}

const HASH_CHUNK_GRANULES = 16;
/** A zero granule hashes to zeros, so that holes need not be read on either side. */
const ZERO_HASH = Buffer.alloc(16);
const ZERO_GRANULE = Buffer.alloc(GRANULE_BYTES);

/** A granule's 16-byte hash: half of a SHA-256, or zeros for zeros. */
export function hashGranule(data: Buffer): Buffer {
  if (data.length === GRANULE_BYTES ? data.equals(ZERO_GRANULE) : data.every((byte) => byte === 0)) {
    return ZERO_HASH;
  }
  return createHash("sha256").update(data).digest().subarray(0, 16);
}

type GranuleComparison = { readonly granule: number; readonly hash: Buffer; readonly differs: boolean };

type GranuleRun = {
  readonly first: number;
  readonly count: number;
  /** Resolves when `bytes` may be read. */
  readonly throttleRead: (bytes: number) => Promise<void>;
};

/**
 * Hashes granules of a disk, skipping holes. Given `theirs`, the other side's hashes, a granule that is zeros there and
 * data here is reported as different without being hashed.
 */
export async function* hashGranules(
  disk: { readonly file: FileHandle; readonly bytes: number; readonly isDevice: boolean },
  { first, count, throttleRead }: GranuleRun,
  peerHashes?: Uint8Array,
): AsyncGenerator<GranuleComparison> {
  const { file, bytes: diskSize, isDevice } = disk;
  const chunk = allocateAligned(HASH_CHUNK_GRANULES * GRANULE_BYTES);
  for (let at = first; at < first + count; at += HASH_CHUNK_GRANULES) {
    const granules = Math.min(HASH_CHUNK_GRANULES, first + count - at);
    const offset = at * GRANULE_BYTES;
    const bytes = Math.min(granules * GRANULE_BYTES, diskSize - offset);
    const isHole = bytes <= 0 || findData(file.fd, offset, offset + bytes) === undefined;
    const isPeerZero =
      peerHashes !== undefined && isAllZero(peerHashes.subarray((at - first) * 16, (at - first + granules) * 16));
    if (!isHole && isPeerZero && !isDevice) {
      // Initial copy to an empty volume: all data differs, so it is read only once, for the copy. Block devices report
      // no holes.
      yield* listDiffering(at, granules);
      continue;
    }
    if (!isHole) {
      await throttleRead(bytes);
      await readFully(file, chunk.subarray(0, bytes), offset);
    }
    for (let index = 0; index < granules; index += 1) {
      const peerHash = peerHashes?.subarray((at - first + index) * 16, (at - first + index + 1) * 16);
      const data = chunk.subarray(index * GRANULE_BYTES, Math.min((index + 1) * GRANULE_BYTES, Math.max(0, bytes)));
      yield compareGranule(at + index, isHole || data.length === 0 ? undefined : data, peerHash);
    }
    if (!isHole) {
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
}

function* listDiffering(first: number, count: number): Generator<GranuleComparison> {
  for (let granule = first; granule < first + count; granule += 1) {
    yield { granule, hash: ZERO_HASH, differs: true };
  }
}

function isAllZero(hashes: Uint8Array): boolean {
  return hashes.every((byte) => byte === 0);
}

function compareGranule(
  granule: number,
  data: Buffer | undefined,
  peerHash: Uint8Array | undefined,
): GranuleComparison {
  if (data !== undefined && peerHash !== undefined && ZERO_HASH.equals(peerHash)) {
    return { granule, hash: ZERO_HASH, differs: !isZero(data) };
  }
  const hash = data === undefined ? ZERO_HASH : hashGranule(data);
  return { granule, hash, differs: peerHash !== undefined && !hash.equals(peerHash) };
}

function isZero(data: Buffer): boolean {
  return data.length === GRANULE_BYTES ? data.equals(ZERO_GRANULE) : data.every((byte) => byte === 0);
}

async function readFully(file: FileHandle, target: Buffer, offset: number): Promise<void> {
  let filled = 0;
  while (filled < target.length) {
    const { bytesRead } = await file.read(target, filled, target.length - filled, offset + filled);
    if (bytesRead === 0) {
      target.fill(0, filled);
      return;
    }
    filled += bytesRead;
  }
}
