/**
 * The primary's change record: the granules that were written since a position that the standby has durably
 * (core/change-position.ts). It may have more marks than necessary, but never fewer.
 *
 * Each disk has two maps. Writes are marked in the newer one, and the older one is dropped once the standby has confirmed
 * the epoch in which the newer one began.
 */
import { present } from "../../../lib/assert.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import { DirtyMap } from "./dirty-map.ts";

type RecordedDisk = {
  older: DirtyMap;
  newer: DirtyMap;
  /** `compared`: a session compares the whole disk, and its changes are known once the standby confirms an epoch. */
  state: "known" | "compared" | "unknown";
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

  constructor(diskBytes: readonly number[]) {
    this.#disks = diskBytes.map((bytes) => ({
      older: new DirtyMap(bytes),
      newer: new DirtyMap(bytes),
      state: "unknown",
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

  /** Returns a copy of a disk's changes since the positions; undefined if they are not known. */
  read(disk: number): DirtyMap | undefined {
    const recorded = this.#disks[disk];
    if (recorded?.state !== "known") {
      return undefined;
    }
    const changed = new DirtyMap(recorded.newer.diskBytes);
    changed.union(recorded.older);
    changed.union(recorded.newer);
    return changed;
  }

  /** Continues an earlier record, which has the known disks in `changed`. Call it before the first session. */
  restore(positions: readonly ChangePosition[], changed: ReadonlyMap<number, DirtyMap>): void {
    this.#positions = positions;
    for (const [index, disk] of this.#disks.entries()) {
      const map = changed.get(index);
      if (map !== undefined) {
        disk.newer.union(map);
        disk.state = "known";
      }
    }
  }

  /** Makes the next session compare all disks, because they may have changes that were not marked. */
  distrust(): void {
    this.#positions = [];
    for (const disk of this.#disks) {
      disk.state = "unknown";
    }
  }

  /** Makes the first session compare one disk. Call it before that session: later, a position may already vouch for the disk. */
  distrustDisk(disk: number): void {
    present(this.#disks[disk], "a recorded disk").state = "unknown";
  }

  mark(disk: number, offset: number, bytes: number): void {
    this.#disks[disk]?.newer.mark(offset, bytes);
    this.#lastWriteEpoch = this.#epoch;
  }

  grow(disk: number, bytes: number): void {
    const recorded = this.#disks[disk];
    if (recorded !== undefined) {
      recorded.older = recorded.older.grownTo(bytes);
      recorded.newer = recorded.newer.grownTo(bytes);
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
      } else {
        disk.newer.union(peer);
        differences.set(index, this.read(index) ?? peer);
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
      if (hasOlder) {
        [disk.older, disk.newer] = [disk.newer, disk.older];
        disk.newer.clearAll();
      }
      if (hasAll) {
        disk.older.clearAll();
      }
    }
    this.#newerSinceEpoch = hasOlder ? this.#epoch : this.#newerSinceEpoch;
  }
}
