/**
 * The files of a replica's record (replication/core/replica-record.ts): IMAGE.replica beside each image, and one in the node's
 * state directory. A pod can change its directories at any time, so no link is followed there.
 */
import { createHash } from "node:crypto";
import { constants, mkdirSync, writeFileSync } from "node:fs";
import { mkdir, open, readdir, rename, rm, stat, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Failure, hasErrorCode, messageOf } from "../../../lib/failure.ts";
import { syncPath, syncPathSync, TEMPORARY_SUFFIX } from "../../../platform/linux/atomic-file.ts";
import { pinEntry } from "../../../platform/linux/pinned-path.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import { aReplicaRecord, type ReplicaRecord } from "../../core/replica-record.ts";

export type Replica = Pick<EngineConfig, "guest" | "node" | "disks" | "qemu" | "stateDirectory">;
type Image = { readonly name: string; readonly path: string };

const SUFFIX = ".replica";
const FILE_BYTES_MAX = 256 * 1024;

class RecordFailure extends Failure<{ readonly code: "ReplicaRecordUnreadable"; readonly path: string }> {}

/** Distinguishes the sets of volumes that a VM has had on one node, such as a retired one and its successor. */
export function volumeSetOf({ qemu, disks: [first] }: Pick<Replica, "qemu" | "disks">): string {
  const directory = first !== undefined && "path" in first ? dirname(first.path) : "";
  const place = qemu.tag === "pod" ? `${qemu.namespace}/${qemu.instance ?? ""}` : directory;
  return createHash("sha256").update(place).digest("hex").slice(0, 12);
}

const restoredPathOf = ({ stateDirectory, guest, node }: Omit<Replica, "disks" | "qemu">): string =>
  join(stateDirectory, "generations", `${guest}@${node}.restored`);

/** Declares that a restore has replaced the content of a replica's volumes, so that the next engine accepts them as they are. */
export function markRestored(replica: Omit<Replica, "disks" | "qemu">, log: Log): void {
  const path = restoredPathOf(replica);
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    writeFileSync(path, "", { mode: 0o600 });
    syncPathSync(dirname(path));
  } catch (error) {
    log.error({ error, path }, "cannot record that the volumes were restored, so they may not be recognized");
  }
}

export class RecordFiles {
  readonly #nodePath: string;
  readonly #restoredPath: string;

  constructor(replica: Omit<Replica, "disks" | "qemu">, volumeSet: string) {
    this.#restoredPath = restoredPathOf(replica);
    this.#nodePath = join(dirname(this.#restoredPath), `${replica.guest}@${replica.node}.${volumeSet}${SUFFIX}`);
  }

  readOnNode(): Promise<ReplicaRecord | undefined> {
    return readRecord(this.#nodePath);
  }

  readBeside(imagePath: string): Promise<ReplicaRecord | undefined> {
    return readRecord(imagePath + SUFFIX);
  }

  /** The node's readable records of other VMs, and of this VM's other sets of volumes. */
  async readOthers(): Promise<readonly ReplicaRecord[]> {
    const directory = dirname(this.#nodePath);
    const paths = (await readdir(directory).catch(() => [])).map((name) => join(directory, name));
    const others = paths.filter((path) => path.endsWith(SUFFIX) && path !== this.#nodePath);
    const records = await Promise.all(others.map((path) => readRecord(path).catch(() => undefined)));
    return records.filter((record) => record !== undefined);
  }

  async isRestored(): Promise<boolean> {
    return (await stat(this.#restoredPath).catch(() => undefined)) !== undefined;
  }

  async clearRestored(): Promise<void> {
    if (await this.isRestored()) {
      await rm(this.#restoredPath);
      await syncPath(dirname(this.#restoredPath));
    }
  }

  /**
   * Resolves when at least one copy is durable, and no older one remains. The node's copy is written last, so an image with an
   * older copy than the node's has been restored.
   */
  async write(record: ReplicaRecord, images: readonly Image[]): Promise<void> {
    const results = await Promise.allSettled(
      images.map(({ name, path }) => replaceOrRemove(path + SUFFIX, { ...record, image: name })),
    );
    const errors = results.map((result) => {
      if (result.status === "rejected") {
        throw result.reason;
      }
      return result.value;
    });
    await mkdir(dirname(this.#nodePath), { recursive: true, mode: 0o700 }).catch(() => undefined);
    errors.push(await replaceOrRemove(this.#nodePath, record));
    if (!errors.includes(undefined)) {
      throw new Error(errors.join("; "));
    }
  }
}

/** Returns why the file could not be written, as on a full volume. Rejects if an older file remains. */
function replaceOrRemove(name: string, record: ReplicaRecord): Promise<string | undefined> {
  return pinEntry(name).useUntilSettled(async (path) => {
    const temporary = path + TEMPORARY_SUFFIX;
    try {
      await rm(temporary, { force: true });
      // Programs that clone or back up a volume read all its files, and do not run as root.
      await writeFile(temporary, `${JSON.stringify(record)}\n`, { flag: "wx", mode: 0o644, flush: true });
      await rename(temporary, path);
      await syncPath(dirname(path));
      return undefined;
    } catch (error) {
      if ((await stat(path).catch(() => undefined)) !== undefined) {
        await rm(path);
        await syncPath(dirname(path));
      }
      return `${name}: ${messageOf(error)}`;
    }
  });
}

async function readRecord(name: string): Promise<ReplicaRecord | undefined> {
  try {
    return parseRecord(await pinEntry(name).useUntilSettled(readRegularFile));
  } catch (error) {
    if (["ENOENT", "ENOTDIR", "ENAMETOOLONG"].some((code) => hasErrorCode(error, code))) {
      return undefined;
    }
    const message = `${name} cannot be read (${messageOf(error)}): repair the volume, or remove the file`;
    throw new RecordFailure({ code: "ReplicaRecordUnreadable", path: name }, message, { cause: error });
  }
}

async function readRegularFile(path: string): Promise<string> {
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
  try {
    const found = await file.stat();
    if (!found.isFile() || found.size > FILE_BYTES_MAX) {
      throw new Error(`it is not a regular file of at most ${FILE_BYTES_MAX} bytes`);
    }
    const { buffer, bytesRead } = await file.read(Buffer.alloc(found.size), 0, found.size, 0);
    return buffer.toString("utf8", 0, bytesRead);
  } finally {
    await file.close();
  }
}

function parseRecord(text: string): ReplicaRecord {
  try {
    return aReplicaRecord(JSON.parse(text), "record");
  } catch (cause) {
    throw new Error("it is not a replica record of version 1", { cause });
  }
}
