/**
 * Raw conversion of replicated disks that have another format: the qcow2 images in which KubeVirt keeps
 * disks that live in the pod.
 *
 * The raw image, PATH.twinrun, is a sparse file beside the original, with the same owner. On a primary it gets the
 * disk's content before the guest runs (that could not be done safely later); on a standby it gets it from the primary.
 * A disk that an earlier engine of this QEMU has converted is left alone; a conversion during which an engine died is
 * repeated.
 */
import { constants } from "node:fs";
import { open, stat, statfs, unlink } from "node:fs/promises";
import { basename, dirname } from "node:path";
import { hasErrorCode, messageOf } from "../../../lib/failure.ts";
import { findDisk, parseFilename } from "../../../lib/qemu-disks.ts";
import { pinEntry, pinFile } from "../../../platform/linux/pinned-path.ts";
import type { DiskAssignment } from "../../core/assignment.ts";
import type { Machine, MachineDisk } from "../../../platform/qemu/machine.ts";
import type { QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { addRawNode, copyToRawNode, removeRawNode, swapRawNode } from "../../../platform/qemu/raw-node.ts";

/** Progress callback of a disk's conversion. */
export type RawConversionProgress = (id: string, percent: number) => void;

export type RawConversionResult = {
  /** True if a disk's file has changed since QEMU was queried. */
  readonly isChanged: boolean;
  /** A user-facing message for each disk that could not be converted. */
  readonly failed: readonly string[];
};

type Context = {
  readonly qmp: QmpClient;
  readonly machine: Machine;
  readonly files: { own(path: string): string };
  readonly onProgress: RawConversionProgress;
};

type Candidate = { readonly id: string; readonly index: number; readonly device: string; readonly disk: MachineDisk };

const SUFFIX = ".twinrun";

/** Converts one disk after the other. A failure is returned, not thrown: the guest still runs, unprotected. */
export async function convertDisksToRaw(
  assignments: readonly DiskAssignment[],
  context: Context,
): Promise<RawConversionResult> {
  const candidates = assignments.flatMap((assigned, index) => listCandidates(assigned, index, context.machine));
  const failed: string[] = [];
  for (const candidate of candidates) {
    try {
      await convertToRaw(candidate, context);
    } catch (error) {
      const reason = messageOf(error);
      failed.push(
        `disk ${candidate.id} lives in the pod and could not be converted to raw: ${reason}${await formatFreeSpace(candidate, context)}`,
      );
    }
  }
  return { isChanged: candidates.length > failed.length, failed };
}

function listCandidates(assigned: DiskAssignment, index: number, machine: Machine): readonly Candidate[] {
  if (!("device" in assigned) || assigned.isOfPod !== true) {
    return [];
  }
  const disk = findDisk(machine.disks, assigned.device);
  return disk?.driver === "qcow2" && !disk.isReadOnly
    ? [{ id: assigned.id, device: assigned.device, index, disk }]
    : [];
}

async function convertToRaw({ id, index, device, disk }: Candidate, context: Context): Promise<void> {
  const { qmp, machine, files, onProgress } = context;
  const path = `${pathOf(disk)}${SUFFIX}`;
  if (machine.runState === "running" || machine.runState === "suspended") {
    throw new Error("the VM is already running; stop and start it");
  }
  await removeRawNode(qmp, index);
  // A link in the image's place is replaced, not followed.
  const ownPath = `${files.own(dirname(path))}/${basename(path)}`;
  await createWithSameOwner(files.own(pathOf(disk)), ownPath, disk.bytes);
  try {
    await addRawNode(qmp, { index, path, isDirect: disk.isDirect });
    if (machine.runState === "inmigrate") {
      await swapRawNode(qmp, { index, device });
      return;
    }
    onProgress(id, 0);
    await copyToRawNode(qmp, { index, node: disk.node }, (percent) => {
      onProgress(id, percent);
    });
  } catch (error) {
    await removeRawNode(qmp, index).catch(() => undefined);
    await pinEntry(ownPath).useUntilSettled(removeImage);
    throw error;
  }
}

const pathOf = ({ path }: MachineDisk): string => parseFilename(path) ?? path;

/** Unlike `removeEntry` it does not block the event loop, because a large file takes long to remove. */
async function removeImage(entry: string): Promise<void> {
  await unlink(entry).catch((error: unknown) => {
    if (!hasErrorCode(error, "ENOENT")) {
      throw error;
    }
  });
}

async function createWithSameOwner(referencePath: string, path: string, bytes: number): Promise<void> {
  const { O_CREAT, O_EXCL, O_NOFOLLOW, O_RDWR } = constants;
  const { uid, gid } = await pinFile(referencePath).useUntilSettled((pinned) => stat(pinned));
  const file = await pinEntry(path).useUntilSettled(async (entry) => {
    await removeImage(entry);
    return open(entry, O_RDWR | O_CREAT | O_EXCL | O_NOFOLLOW, 0o640);
  });
  try {
    await file.truncate(bytes);
    await file.chown(uid, gid);
  } finally {
    await file.close();
  }
}

/** Describes the disk's size and the free space for an error message; empty if they cannot be read. */
async function formatFreeSpace({ disk }: Candidate, { files }: Context): Promise<string> {
  try {
    const { bavail, bsize } = await pinFile(files.own(dirname(pathOf(disk)))).useUntilSettled((pinned) =>
      statfs(pinned),
    );
    const [size, free] = [disk.bytes, bavail * bsize].map((bytes) => Math.round(bytes / 2 ** 20));
    return `; it holds up to ${size} MiB, the pod's storage has space for ${free}: free some on the node, or use a volume (PVC)`;
  } catch {
    return "";
  }
}
