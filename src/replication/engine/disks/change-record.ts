/**
 * The primary's change record: the granules that were written since a position that the standby has durably
 * (core/change-position.ts). It may have more marks than necessary, but never fewer.
 *
 * Each disk has two maps. Writes are marked in the newer one, and the older one is dropped once the standby has confirmed
 * the epoch in which the newer one began.
 */
import { present } from "../../../lib/assert.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import { ChangeMarks } from "./change-marks.ts";
import { DirtyMap, GRANULE_BYTES } from "./dirty-map.ts";
import { type ByteRange, listMaskRanges } from "./sector-mask.ts";

type RecordedDisk = {
  older: ChangeMarks;
  newer: ChangeMarks;
  disputed: readonly ByteRange[];
  /** Disputed granules with writes from before their dispute, until the standby has confirmed `#unsettledEpoch`. */
  unsettled: DirtyMap;
  /** `compared`: a session compares the whole disk, and its changes are known once the standby confirms an epoch. */
  state: "known" | "compared" | "unknown";
  /** The marks include every change that the VM has made since the positions, even if the disk has to be compared. */
  isComplete: boolean;
};

/** Each interrupted resync adds a position, and the standby has one of the last. */
const POSITIONS_MAX = 8;

export class DiskChangeRecord {
  readonly #disks: readonly RecordedDisk[];
  #positions: readonly ChangePosition[] = [];
  #session: string | undefined;
  #epoch = 0;
  #newerSinceEpoch = 0;
  #lastWriteEpoch = 0;
  #unsettledEpoch = 0;

  constructor(diskBytes: readonly number[]) {
    this.#disks = diskBytes.map((bytes) => ({
      older: new ChangeMarks(bytes),
      newer: new ChangeMarks(bytes),
      disputed: [],
      unsettled: new DirtyMap(bytes),
      state: "unknown",
      isComplete: false,
    }));
  }

  get positions(): readonly ChangePosition[] {
    return this.#positions;
  }

  /** The epoch of the session's last write; 0 if there was none since its first epoch began. */
  get lastWriteEpoch(): number {
    return this.#lastWriteEpoch;
  }

  /** False from a fault until a comparison of the disk is complete. */
  isKnown(disk: number): boolean {
    return this.#disks[disk]?.state === "known";
  }

  /** True if a difference between the replicas that has no mark is not the VM's doing. */
  isComplete(disk: number): boolean {
    return this.#disks[disk]?.isComplete === true;
  }

  isMarked(disk: number, granule: number): boolean {
    const { older, newer } = present(this.#disks[disk], "a recorded disk");
    return older.granules.has(granule) || newer.granules.has(granule);
  }

  /** The sectors of a granule that were written since the positions; undefined if they are not known. */
  listWritten(disk: number, granule: number): readonly ByteRange[] | undefined {
    const { older, newer } = present(this.#disks[disk], "a recorded disk");
    return this.listInexact(disk).some((map) => map.has(granule))
      ? undefined
      : listMaskRanges(granule, older.readMask(granule) | newer.readMask(granule));
  }

  /** The granules for which {@link listWritten} has no answer. */
  listInexact(disk: number): readonly DirtyMap[] {
    const { older, newer, unsettled } = present(this.#disks[disk], "a recorded disk");
    return [older.inexact, newer.inexact, unsettled];
  }

  /**
   * Call it when the granules that match come into dispute. The sectors written so far may be the damaged ones, so they must never
   * be copied. Returns the epoch from which the standby no longer needs them; undefined if there are none.
   */
  beginDispute(disk: number, isNew: (granule: number) => boolean): number | undefined {
    const { older, newer, unsettled } = present(this.#disks[disk], "a recorded disk");
    const granules = [...older.dropMasks(isNew), ...newer.dropMasks(isNew)];
    if (granules.length === 0) {
      return undefined;
    }
    granules.forEach((granule) => unsettled.mark(granule * GRANULE_BYTES, 1));
    this.#unsettledEpoch = Math.max(1, this.#lastWriteEpoch);
    return this.#unsettledEpoch;
  }

  /** Names the places whose written sectors matter most. */
  setDisputed(disk: number, ranges: readonly ByteRange[]): void {
    present(this.#disks[disk], "a recorded disk").disputed = ranges;
  }

  /** Returns a copy of a disk's changes since the positions; undefined if they are not known. */
  read(disk: number): DirtyMap | undefined {
    return this.isKnown(disk) ? this.readMarks(disk) : undefined;
  }

  /** Returns a copy of a disk's marks, whether or not they are complete. */
  readMarks(disk: number): DirtyMap {
    const { older, newer } = present(this.#disks[disk], "a recorded disk");
    const changed = new DirtyMap(newer.granules.diskBytes);
    changed.union(older.granules);
    changed.union(newer.granules);
    return changed;
  }

  /**
   * Continues an earlier record, which has the known disks in `changed`. The disks in `unverified` have to be compared, although
   * the VM's changes are known. Call it before the first session.
   */
  restore(
    positions: readonly ChangePosition[],
    changed: ReadonlyMap<number, DirtyMap>,
    unverified?: ReadonlyMap<number, DirtyMap>,
  ): void {
    this.#positions = positions;
    for (const [index, disk] of this.#disks.entries()) {
      const map = changed.get(index) ?? unverified?.get(index);
      if (map !== undefined) {
        disk.newer.union(map);
        disk.state = changed.has(index) ? "known" : "unknown";
        disk.isComplete = true;
      }
    }
  }

  /** Makes the next session compare all disks, because they may have changes that were not marked. */
  distrust(): void {
    this.#positions = [];
    this.#disks.forEach((_, disk) => this.distrustDisk(disk));
  }

  /** Makes the first session compare one disk. Call it before that session: later, a position may already vouch for the disk. */
  distrustDisk(disk: number): void {
    present(this.#disks[disk], "a recorded disk").state = "unknown";
    this.markIncomplete(disk);
  }

  /** Records that the replicas may differ anywhere on a disk, until the standby confirms the end of its comparison. */
  markIncomplete(disk: number): void {
    present(this.#disks[disk], "a recorded disk").isComplete = false;
  }

  /** Adds the standby's own changes on a disk that has to be compared. */
  addPeerChanges(disk: number, changed: DirtyMap): void {
    this.#disks[disk]?.newer.union(changed);
  }

  /** Records that something has changed in the granules of this range. */
  mark(disk: number, offset: number, bytes: number): void {
    this.#disks[disk]?.newer.mark({ offset, bytes });
    this.#lastWriteEpoch = this.#epoch;
  }

  /** Records that exactly this range was written or trimmed. */
  recordWrite(disk: number, write: ByteRange): void {
    const recorded = this.#disks[disk];
    recorded?.newer.recordWrite(write, recorded.disputed);
    this.#lastWriteEpoch = this.#epoch;
  }

  grow(disk: number, bytes: number): void {
    const recorded = this.#disks[disk];
    if (recorded !== undefined) {
      recorded.older.grow(bytes);
      recorded.newer.grow(bytes);
      recorded.unsettled = recorded.unsettled.grownTo(bytes);
    }
  }

  /** Writes from now on belong to `epoch`. */
  setEpoch(epoch: number): void {
    this.#epoch = epoch;
  }

  /** Begins a session whose standby is known to lack nothing but recorded writes. */
  continueIn(session: string): void {
    this.#session = session;
    this.#epoch = 0;
    this.#newerSinceEpoch = 0;
    this.#lastWriteEpoch = 0;
    this.#unsettledEpoch = 0;
    this.#positions = [...this.#positions, { session, epoch: 0, isWriter: true }].slice(-POSITIONS_MAX);
  }

  /**
   * Begins a session whose standby has reported its own changes for the disks in `peerChanges`. Returns all that may differ
   * on each disk whose changes both sides know. The caller has to compare the others.
   */
  merge(session: string, peerChanges: ReadonlyMap<number, DirtyMap>): ReadonlyMap<number, DirtyMap> {
    const differences = new Map<number, DirtyMap>();
    for (const [index, disk] of this.#disks.entries()) {
      const peer = peerChanges.get(index);
      if (peer === undefined || disk.state !== "known") {
        disk.state = "compared";
      }
      if (peer !== undefined) {
        disk.newer.union(peer);
      }
      if (disk.state === "known") {
        differences.set(index, this.readMarks(index));
      }
    }
    this.continueIn(session);
    return differences;
  }

  /** Records that the standby has everything up to the end of `epoch`, and will not lose it. */
  confirm(session: string, epoch: number): void {
    if (session !== this.#session || epoch === 0) {
      return;
    }
    this.#positions = [{ session, epoch, isWriter: true }];
    const hasAll = epoch >= this.#lastWriteEpoch;
    const hasOlder = hasAll || epoch >= this.#newerSinceEpoch;
    for (const disk of this.#disks) {
      disk.state = disk.state === "unknown" ? "unknown" : "known";
      disk.isComplete = disk.state === "known";
      if (hasOlder) {
        [disk.older, disk.newer] = [disk.newer, disk.older];
        disk.newer.clear();
      }
      if (hasAll) {
        disk.older.clear();
      }
      if (epoch >= this.#unsettledEpoch) {
        disk.unsettled.clearAll();
      }
    }
    this.#newerSinceEpoch = hasOlder ? this.#epoch : this.#newerSinceEpoch;
  }
}
