/** Finds and reads the files of a replica's record (record-files.ts). The agent uses this too, so it loads no native code. */
import { createHash } from "node:crypto";
import { constants } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Failure, hasErrorCode, messageOf } from "../../../lib/failure.ts";
import { pinEntry } from "../../../platform/linux/pinned-path.ts";
import type { EngineConfig } from "../../core/assignment.ts";
import { aReplicaRecord, type ReplicaRecord } from "../../core/replica-record.ts";

export const REPLICA_SUFFIX = ".replica";
export const REPLICA_RECORD_BYTES_MAX = 256 * 1024;

export const isAbsenceError = (error: unknown): boolean =>
  ["ENOENT", "ENOTDIR", "ENAMETOOLONG"].some((code) => hasErrorCode(error, code));

class RecordFailure extends Failure<{ readonly code: "ReplicaRecordUnreadable"; readonly path: string }> {}

/** Distinguishes the sets of volumes that a VM has had on one node, such as a retired one and its successor. */
export function volumeSetOf({ qemu, disks: [first] }: Pick<EngineConfig, "qemu" | "disks">): string {
  const directory = first !== undefined && "path" in first ? dirname(first.path) : "";
  const place = qemu.tag === "pod" ? `${qemu.namespace}/${qemu.instance ?? ""}` : directory;
  return createHash("sha256").update(place).digest("hex").slice(0, 12);
}

export const nodeRecordPathOf = (
  { stateDirectory, guest, node }: Pick<EngineConfig, "stateDirectory" | "guest" | "node">,
  volumeSet: string,
): string => join(stateDirectory, "generations", `${guest}@${node}.${volumeSet}${REPLICA_SUFFIX}`);

export async function readReplicaRecord(name: string): Promise<ReplicaRecord | undefined> {
  try {
    return parseRecord(await pinEntry(name).useUntilSettled(readRegularFile));
  } catch (error) {
    if (isAbsenceError(error)) {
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
    if (!found.isFile() || found.size > REPLICA_RECORD_BYTES_MAX) {
      throw new Error(`it is not a regular file of at most ${REPLICA_RECORD_BYTES_MAX} bytes`);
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
