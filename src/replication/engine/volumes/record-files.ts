/**
 * The files of a replica's record (replication/core/replica-record.ts): IMAGE.replica beside each image, and one in the node's
 * state directory. A pod can change its directories at any time, so no link is followed there.
 */
import type { Stats } from "node:fs";
import { lstat, mkdir, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { messageOf } from "../../../lib/failure.ts";
import { syncPath, TEMPORARY_SUFFIX } from "../../../platform/linux/atomic-file.ts";
import { pinEntry } from "../../../platform/linux/pinned-path.ts";
import { replaceReservedFile } from "../../../platform/memory/reserved-file.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import type { ReplicaRecord } from "../../core/replica-record.ts";
import {
  isAbsenceError,
  nodeRecordPathOf,
  readReplicaRecord,
  REPLICA_RECORD_BYTES_MAX,
  REPLICA_SUFFIX,
} from "./record-reader.ts";
import { restoredPathOf } from "./restored-marker.ts";

export type Replica = Pick<EngineConfig, "guest" | "node" | "disks" | "qemu" | "stateDirectory">;
type Image = { readonly name: string; readonly path: string };

/** For each volume, and once for the rest of the record. An entry with all its samples is smaller. */
const RESERVED_BYTES = 4096;

export class RecordFiles {
  readonly #nodePath: string;
  readonly #restoredPath: string;

  constructor(replica: Omit<Replica, "disks" | "qemu">, volumeSet: string) {
    this.#restoredPath = restoredPathOf(replica);
    this.#nodePath = nodeRecordPathOf(replica, volumeSet);
  }

  readOnNode(): Promise<ReplicaRecord | undefined> {
    return readReplicaRecord(this.#nodePath);
  }

  readBeside(imagePath: string): Promise<ReplicaRecord | undefined> {
    return readReplicaRecord(imagePath + REPLICA_SUFFIX);
  }

  /** The node's readable records of other VMs, and of this VM's other sets of volumes. */
  async readOthers(): Promise<readonly ReplicaRecord[]> {
    const directory = dirname(this.#nodePath);
    const paths = (await readdir(directory).catch(() => [])).map((name) => join(directory, name));
    const others = paths.filter((path) => path.endsWith(REPLICA_SUFFIX) && path !== this.#nodePath);
    const records = await Promise.all(others.map((path) => readReplicaRecord(path).catch(() => undefined)));
    return records.filter((record) => record !== undefined);
  }

  /** When an administrator has declared the volumes restored; see restored-volumes.ts. */
  async readRestoredAtMs(): Promise<number | undefined> {
    return (await stat(this.#restoredPath).catch(() => undefined))?.mtimeMs;
  }

  async clearRestored(): Promise<void> {
    if ((await this.readRestoredAtMs()) !== undefined) {
      await rm(this.#restoredPath, { force: true });
      await syncPath(dirname(this.#restoredPath));
    }
  }

  /**
   * Resolves when at least one copy is durable, and no older one takes precedence. The node's copy is written only once no older one
   * remains beside an image, so an image with an older copy than the node's has been reverted.
   */
  async write(record: ReplicaRecord, images: readonly Image[]): Promise<void> {
    const results = await Promise.allSettled(
      images.map(({ name, path }) => replaceOrRemove(path, { ...record, image: name })),
    );
    const errors = results.map((result) => {
      if (result.status === "rejected") {
        throw result.reason;
      }
      return result.value;
    });
    try {
      await this.#writeOnNode(record);
    } catch (cause) {
      if (!errors.includes(undefined)) {
        throw new Error([...errors, `${this.#nodePath}: ${messageOf(cause)}`].join("; "), { cause });
      }
      // Only a record without volumes takes precedence over those beside the images.
      const older = await this.readOnNode();
      await (older !== undefined && older.volumes === undefined ? removeDurably(this.#nodePath) : undefined);
    }
  }

  async #writeOnNode(record: ReplicaRecord): Promise<void> {
    const directory = dirname(this.#nodePath);
    if ((await mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined) {
      await syncPath(dirname(directory));
    }
    const reservedBytes = Math.min(REPLICA_RECORD_BYTES_MAX, RESERVED_BYTES * (1 + (record.volumes?.length ?? 0)));
    await replaceReservedFile(this.#nodePath, `${JSON.stringify(record)}\n`, reservedBytes);
  }
}

/** Undefined if the entry is absent. Rejects if that is unknown, as after an I/O error. */
const statEntry = (path: string): Promise<Stats | undefined> =>
  lstat(path).catch((error: unknown) => {
    if (isAbsenceError(error)) {
      return undefined;
    }
    throw error;
  });

/** Syncs even if the file is absent, because the sync of an earlier removal may have failed. */
async function removeDurably(path: string): Promise<void> {
  if ((await statEntry(path)) !== undefined) {
    await rm(path);
  }
  await syncPath(dirname(path));
}

/** Returns why the record beside an image could not be written, as on a full volume. Rejects if an older one may remain. */
function replaceOrRemove(imageName: string, record: ReplicaRecord): Promise<string | undefined> {
  return pinEntry(imageName).useUntilSettled(async (imagePath) => {
    const path = imagePath + REPLICA_SUFFIX;
    if ((await statEntry(path)) === undefined) {
      await lstat(imagePath); // Rejects if the volume was unmounted, with the image and its older record.
    }
    const temporary = path + TEMPORARY_SUFFIX;
    try {
      await rm(temporary, { force: true });
      // Programs that clone or back up a volume read all its files, and do not run as root.
      await writeFile(temporary, `${JSON.stringify(record)}\n`, { flag: "wx", mode: 0o644, flush: true });
      await rename(temporary, path);
      await syncPath(dirname(path));
      return undefined;
    } catch (error) {
      await removeDurably(path);
      return `${imageName}${REPLICA_SUFFIX}: ${messageOf(error)}`;
    }
  });
}
