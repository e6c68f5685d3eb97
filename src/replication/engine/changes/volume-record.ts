/**
 * The change record of a replica's volumes, for the time in which no QEMU runs on them. It survives a reboot: like the
 * generation, it is stored beside an image, or in the node's state directory.
 *
 * A running primary stores the position of its activity log (activity-log.ts) in a second file, always in the state directory.
 * That takes the record's place if the primary ends without storing one.
 */
import { dirname, join } from "node:path";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import type { ComparisonReason } from "../../core/comparison-reason.ts";
import type { Generation } from "../../core/generation.ts";
import type { DirtyMap } from "../disks/dirty-map.ts";
import { readActivityFile } from "./activity-file.ts";
import { ChangeFile, type CleanStop, type StoredChanges, type StoredDiskChanges } from "./change-file.ts";
import { matchesStamp, type StampedVolume, type VolumeStamp } from "./volume-stamp.ts";

export type RecordedVolume = StampedVolume & {
  readonly id: string;
  readonly path: string;
  readonly isReadOnly: boolean;
  /** True if the disk does not outlive its pod, or the guest cannot write to it. */
  readonly isDisposable: boolean;
  /** Its content was found erased or replaced. A stamp misses that within the time that it allows for the last writes. */
  readonly isLost?: boolean;
};

/** A replica's positions, and its changes since then on each disk for which they are known. */
export type KnownChanges = {
  readonly positions: readonly ChangePosition[];
  readonly changed: ReadonlyMap<string, DirtyMap>;
  /** Why the changes of other disks are not known. */
  readonly doubts?: ReadonlyMap<string, ComparisonReason>;
  /** The VM's changes on those of the other disks that are still the recorded volumes. They explain what a comparison finds. */
  readonly unverified?: ReadonlyMap<string, DirtyMap>;
  /** The offsets of a standby's last writes that its disks no longer have (disks/last-writes.ts). */
  readonly missingWrites?: ReadonlyMap<string, readonly number[]>;
};

type Replica = Pick<EngineConfig, "guest" | "node" | "disks" | "stateDirectory">;

function pathOf({ guest, node, disks, stateDirectory }: Replica): string {
  const [image] = disks.flatMap((disk) => ("path" in disk && !disk.path.startsWith("/dev/") ? [disk.path] : []));
  return join(image === undefined ? join(stateDirectory, "changes") : dirname(image), `${guest}@${node}.changes`);
}

/** Copying sends everything over the link, so beyond this share of a disk a comparison is the cheaper way. */
const LOGGED_SHARE_MAX = 0.25;

type StoredVolume = {
  readonly stamp: VolumeStamp;
  readonly changed: DirtyMap | undefined;
  readonly unverified?: DirtyMap | undefined;
  readonly isTooLarge?: boolean;
};

/** Returns the volume's part of a record, with what its activity log adds. */
function findStored(
  { disks, loggedDisks = [] }: StoredChanges,
  { id, path }: RecordedVolume,
): StoredVolume | undefined {
  const stored = disks.find((disk) => disk.id === id);
  if (stored === undefined || !loggedDisks.includes(id)) {
    return stored;
  }
  const logged = readActivityFile(path, stored.bytes);
  if (logged === undefined || stored.changed === undefined) {
    return undefined;
  }
  const { marked, deadlineMs } = logged;
  const stamp = { ...stored.stamp, latestMs: Math.max(stored.stamp.latestMs, deadlineMs) };
  const isTooLarge = marked.dirtyCount > marked.granuleCount * LOGGED_SHARE_MAX;
  marked.union(stored.changed);
  return { stamp, changed: marked, isTooLarge };
}

/** Returns why the volume has to be compared; undefined if its recorded changes are enough. */
function findDoubt(
  stored: StoredVolume | undefined,
  volume: RecordedVolume,
  isVmOff: boolean,
): ComparisonReason | undefined {
  if (stored === undefined) {
    return "NoRecord";
  }
  if (volume.isLost === true || isSameVolume(stored.stamp, volume) === false) {
    return "Replaced";
  }
  if (!matchesStamp(volume, stored.stamp) || (volume.isDevice && isVmOff)) {
    return volume.isDevice ? "BlockDevice" : "Modified";
  }
  if (stored.changed === undefined) {
    return "NoRecord";
  }
  return stored.isTooLarge === true ? "TooManyChanges" : undefined;
}

/** Undefined if either has no ID. */
function isSameVolume({ volumeId }: VolumeStamp, volume: RecordedVolume): boolean | undefined {
  const id = volume.readVolumeId?.();
  return volumeId === undefined || id === undefined ? undefined : volumeId === id;
}

/** An image that was written while the VM was off has changes that a user has made on purpose, and that no record lists. */
function findUnverified(
  stored: StoredVolume | undefined,
  volume: RecordedVolume,
  { doubt, isVmOff }: { readonly doubt: ComparisonReason; readonly isVmOff: boolean },
): DirtyMap | undefined {
  const isEdited = doubt === "Replaced" || (doubt === "Modified" && isVmOff);
  return stored !== undefined && !isEdited && isSameVolume(stored.stamp, volume) === true
    ? (stored.changed ?? stored.unverified)
    : undefined;
}

const isAltered = (doubt: ComparisonReason, { isDisposable }: RecordedVolume): boolean =>
  (doubt === "Replaced" || doubt === "Modified") && !isDisposable;

export class VolumeChangeRecord {
  readonly #file: ChangeFile;
  readonly #activityFile: ChangeFile;
  readonly #generation: () => Generation | undefined;
  /** What the previous engine has left, until this one changes the volumes. */
  #found: StoredChanges | undefined;
  #activity: StoredChanges | undefined;
  #cleanStop: CleanStop | undefined;

  constructor(replica: Replica, generation: () => Generation | undefined, log: Log) {
    this.#file = new ChangeFile(pathOf(replica), log);
    const { stateDirectory, guest, node } = replica;
    this.#activityFile = new ChangeFile(join(stateDirectory, "changes", `${guest}@${node}.activity`), log);
    this.#generation = generation;
  }

  /** Until a QEMU is attached, the volumes have not been checked. */
  get cleanStop(): CleanStop | undefined {
    return this.#cleanStop;
  }

  /** Call it if a volume turns out to lack a write. */
  dropCleanStop(): void {
    this.#cleanStop = undefined;
  }

  /** True if the previous engine has stored its record after the last write to the volumes. */
  get isExact(): boolean {
    return this.#found?.isExact === true;
  }

  /** The last writes to a disk that the previous engine has stored. */
  readLastWrites(id: string): StoredDiskChanges["lastWrites"] {
    return this.#found?.disks.find((disk) => disk.id === id)?.lastWrites;
  }

  async load(generation: Generation | undefined): Promise<void> {
    this.#found = await this.#file.read(generation);
    this.#activity = await this.#activityFile.read(generation);
    this.#cleanStop = this.#found?.cleanStop;
  }

  /** Returns the part of the previous engine's record that is still true of these volumes. */
  verify(volumes: readonly RecordedVolume[], as: "primary" | "standby"): KnownChanges | undefined {
    const found = this.#found ?? this.#activity;
    if (found === undefined || (as === "primary" && !found.isExact)) {
      return undefined;
    }
    const changed = new Map<string, DirtyMap>();
    const doubts = new Map<string, ComparisonReason>();
    const unverified = new Map<string, DirtyMap>();
    const { isVmOff, positions } = found;
    for (const volume of volumes) {
      const stored = findStored(found, volume);
      const doubt = findDoubt(stored, volume, isVmOff);
      const map = doubt === undefined ? stored?.changed : findUnverified(stored, volume, { doubt, isVmOff });
      if (map !== undefined) {
        (doubt === undefined ? changed : unverified).set(volume.id, map);
      }
      if (doubt !== undefined) {
        doubts.set(volume.id, doubt);
        this.#cleanStop = isAltered(doubt, volume) ? undefined : this.#cleanStop;
      }
    }
    return { positions, changed, doubts, unverified };
  }

  /** Stores the previous engine's record and the log's position for the present generation, because they are still true. */
  async carryOver(): Promise<void> {
    const generation = this.#generation();
    await Promise.all([
      this.#found && this.#file.write(this.#found, generation),
      this.#activity && this.#activityFile.write(this.#activity, generation),
    ]);
  }

  /** Resolves with true when the record is durable. */
  async store(record: StoredChanges): Promise<boolean> {
    this.#found = undefined;
    if (this.#activity !== undefined) {
      void this.discardActivity();
    }
    const isStored = await this.#file.write(record, this.#generation());
    this.#cleanStop = isStored ? record.cleanStop : undefined;
    return isStored;
  }

  /** Call it before the volumes are changed in a way that the record does not cover. Never rejects. */
  async discard(): Promise<void> {
    this.#found = undefined;
    this.#cleanStop = undefined;
    await Promise.all([this.#file.remove(), this.discardActivity()]);
  }

  /** Resolves with true when the position of the activity log is durable. */
  storeActivity(activity: Pick<StoredChanges, "positions" | "disks" | "loggedDisks">): Promise<boolean> {
    this.#activity = { ...activity, isExact: true, isVmOff: false };
    return this.#activityFile.write(this.#activity, this.#generation());
  }

  /** Resolves with true when the position of the activity log is durably gone. */
  discardActivity(): Promise<boolean> {
    this.#activity = undefined;
    return this.#activityFile.remove();
  }
}
