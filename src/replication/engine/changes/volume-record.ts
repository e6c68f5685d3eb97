/**
 * The change record of a replica's volumes, for the time in which no QEMU runs on them. It survives a reboot: like the
 * generation, it is stored beside an image, or in the node's state directory.
 */
import { dirname, join } from "node:path";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import type { ChangePosition } from "../../core/change-position.ts";
import type { Generation } from "../../core/generation.ts";
import type { DirtyMap } from "../disks/dirty-map.ts";
import { ChangeFile, type CleanStop, type StoredChanges } from "./change-file.ts";
import { matchesStamp, type StampedVolume } from "./volume-stamp.ts";

export type RecordedVolume = StampedVolume & {
  readonly id: string;
  /** True if the disk does not outlive its pod, or the guest cannot write to it. */
  readonly isDisposable: boolean;
};

/** A replica's positions, and its changes since then on each disk for which they are known. */
export type KnownChanges = {
  readonly positions: readonly ChangePosition[];
  readonly changed: ReadonlyMap<string, DirtyMap>;
};

type Replica = Pick<EngineConfig, "guest" | "node" | "disks" | "stateDirectory">;

function pathOf({ guest, node, disks, stateDirectory }: Replica): string {
  const [image] = disks.flatMap((disk) => ("path" in disk && !disk.path.startsWith("/dev/") ? [disk.path] : []));
  return join(image === undefined ? join(stateDirectory, "changes") : dirname(image), `${guest}@${node}.changes`);
}

export class VolumeChangeRecord {
  readonly #file: ChangeFile;
  readonly #generation: () => Generation | undefined;
  /** What the previous engine has left, until this one changes the volumes. */
  #found: StoredChanges | undefined;
  #cleanStop: CleanStop | undefined;

  constructor(replica: Replica, generation: () => Generation | undefined, log: Log) {
    this.#file = new ChangeFile(pathOf(replica), log);
    this.#generation = generation;
  }

  /** Until a QEMU is attached, the volumes have not been checked. */
  get cleanStop(): CleanStop | undefined {
    return this.#cleanStop;
  }

  async load(generation: Generation | undefined): Promise<void> {
    this.#found = await this.#file.read(generation);
    this.#cleanStop = this.#found?.cleanStop;
  }

  /** Returns the part of the previous engine's record that is still true of these volumes. */
  verify(volumes: readonly RecordedVolume[], as: "primary" | "standby"): KnownChanges | undefined {
    const found = this.#found;
    if (found === undefined || (as === "primary" && !found.isExact)) {
      return undefined;
    }
    const changed = new Map<string, DirtyMap>();
    for (const volume of volumes) {
      const stored = found.disks.find(({ id }) => id === volume.id);
      if (stored === undefined || (volume.isDevice && as === "primary")) {
        continue;
      }
      if (!matchesStamp(volume, stored.stamp)) {
        this.#cleanStop = volume.isDisposable ? this.#cleanStop : undefined;
      } else if (stored.changed !== undefined && !(volume.isDevice && found.isVmOff)) {
        changed.set(volume.id, stored.changed);
      }
    }
    return { positions: found.positions, changed };
  }

  /** Stores the previous engine's record for the present generation, because the volumes are still as it describes them. */
  async carryOver(): Promise<void> {
    if (this.#found !== undefined) {
      await this.#file.write(this.#found, this.#generation());
    }
  }

  /** Resolves with true when the record is durable. */
  async store(record: StoredChanges): Promise<boolean> {
    this.#found = undefined;
    const isStored = await this.#file.write(record, this.#generation());
    this.#cleanStop = isStored ? record.cleanStop : undefined;
    return isStored;
  }

  /** Call it before the volumes are changed in a way that the record does not cover. Never rejects. */
  async discard(): Promise<void> {
    this.#found = undefined;
    this.#cleanStop = undefined;
    await this.#file.remove();
  }
}
