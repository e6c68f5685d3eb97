/** Disk resolution: maps assigned disks to QEMU's block nodes, and to paths that this process can open. */
import { findDisk, parseFilename } from "../../../lib/qemu-disks.ts";
import type { DiskAssignment } from "../../core/assignment.ts";
import type { Machine, MachineDisk } from "../../../platform/qemu/machine.ts";

export type ResolvedDisk = {
  /** The name by which both engines know the disk. */
  readonly id: string;
  /** The disk's name in QEMU's block commands; may differ between the sides. */
  readonly device: string;
  /** The disk's path for this process. In a pod it has to be pinned for each use (platform/linux/pinned-path.ts). */
  readonly path: string;
  /** The guest only reads the disk, so its content is copied once and not mirrored. */
  readonly isReadOnly: boolean;
  /** A standby must not write to it; see {@link DiskAssignment}. */
  readonly isOriginal?: boolean | undefined;
  /** The disk has no fixed size: the standby's disk takes the size of the primary's. */
  readonly isResizable: boolean;
  /** The size that QEMU reported when the engine attached; undefined on a plain host. */
  readonly bytesInQemu: number | undefined;
};

export type DiskResolution = {
  readonly disks: readonly ResolvedDisk[];
  /** A user-facing message for each disk that could not be resolved. */
  readonly missing: readonly string[];
};

/**
 * Finds the assigned disks in QEMU. `files.own` turns a path of QEMU's into one that this process can open.
 *
 * An image file in a pod has whatever length KubeVirt gave it: an existing file is enlarged to nine tenths of its
 * claim, a new one is as long as the claim. So the files of the two sides differ in length, and either may be the
 * longer one.
 */
export function resolveDisks(
  assigned: readonly DiskAssignment[],
  machine: { readonly disks: readonly MachineDisk[] },
  files: { own(path: string): string; isFile(ownPath: string): boolean; isDisk(ownPath: string): boolean },
): DiskResolution {
  const disks: ResolvedDisk[] = [];
  const missing: string[] = [];
  for (const disk of assigned) {
    if ("path" in disk) {
      const common = { isReadOnly: false, isResizable: false, bytesInQemu: undefined };
      disks.push({ id: disk.id, device: disk.id, path: disk.path, ...common });
      continue;
    }
    const { id, device, isOfPod = false } = disk;
    const found = findDisk(machine.disks, device);
    const path = found === undefined ? undefined : parseFilename(found.path);
    if (found === undefined || path === undefined) {
      missing.push(
        found === undefined
          ? `disk ${id} is not in QEMU (no device ${device} with a medium): name the disks that the VM has`
          : `disk ${id} is neither a file nor a block device (${found.path}): give the VM a raw volume`,
      );
      continue;
    }
    const { isReadOnly, bytes } = found;
    const ownPath = files.own(path);
    if (!files.isDisk(ownPath)) {
      missing.push(`disk ${id} (${path}) is not a file or block device that QEMU has open: restart the VM`);
      continue;
    }
    disks.push({
      id,
      device: found.node,
      path: ownPath,
      isReadOnly,
      isOriginal: disk.isOriginal,
      isResizable: isOfPod || files.isFile(ownPath),
      bytesInQemu: bytes,
    });
  }
  return { disks, missing };
}

/** QEMU's view of the disk when the engine attached. */
export const findMachineDisk = ({ disks }: Machine, resolved: ResolvedDisk): MachineDisk | undefined =>
  disks.find(({ device, node }) => resolved.device === device || resolved.device === node);

/**
 * The largest disk that a waiting QEMU can take over. A SCSI disk rejects requests beyond the size that it had at QEMU's start
 * until the guest asks for its capacity, which a resumed guest has no reason to do first.
 */
export function findSizeLimit(machine: Machine, resolved: ResolvedDisk): number {
  const disk = findMachineDisk(machine, resolved);
  const isScsi = ({ qdev }: MachineDisk): boolean =>
    machine.devices.some(({ path, model }) => model === "scsi-hd" && (path === qdev || path.endsWith(`/${qdev}`)));
  return disk !== undefined && isScsi(disk) ? disk.bytes : Infinity;
}
