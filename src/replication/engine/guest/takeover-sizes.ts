/**
 * Disk sizes after a takeover. A device is notified if its image has grown since QEMU started.
 *
 * In a half-finished growth the standby's block device is the larger one. QEMU would give the VM all of it, and the other replica
 * would no longer fit, so that disk is limited to the size that the VM knows.
 */
import { limitDiskSize } from "../../../platform/qemu/size-limit.ts";
import { notifyResizedDisks } from "../../../platform/qemu/standby.ts";
import type { Log } from "../../../platform/telemetry/log.ts";
import { findMachineDisk } from "../disks/resolved-disks.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";
import type { Guest } from "./guest.ts";

/** Call it once the VM runs: only then has QEMU measured its disks again. Resolves with the ids of the limited ones. */
export async function applyDiskSizes(guest: Guest, disks: readonly StandbyDisk[], log: Log): Promise<string[]> {
  const limited: string[] = [];
  // The disks are closed right after this call.
  disks.forEach((disk) => disk.refreshSize());
  for (const [index, resolved] of guest.disks.entries()) {
    const [disk, inQemu] = [disks[index], findMachineDisk(guest.machine, resolved)];
    if (disk === undefined || resolved.isReadOnly) {
      continue;
    }
    const { id, bytes, guestBytes = bytes } = disk;
    try {
      if (disk.isDevice && bytes > guestBytes && inQemu !== undefined) {
        await limitDiskSize(guest.qmp, inQemu, guestBytes);
        limited.push(id);
      } else if (bytes !== inQemu?.bytes) {
        await notifyResizedDisks(guest.qmp, [{ node: inQemu?.node ?? resolved.device, bytes }]);
      }
    } catch (error) {
      log.warn({ error, disk: id }, "cannot give a disk's device its size");
    }
  }
  return limited;
}
