/** Whether a waiting standby's disks are still those of the checkpoint that the previous engine has left in its QEMU. */
import type { StandbyPosition } from "../../core/messages.ts";
import type { StandbyRecords } from "../disks/disk-permits.ts";

/**
 * A resync from that checkpoint compares nothing, and the disks may have been rewritten in place. An older image may come with its
 * own record. A device has no modification time, so only its last writes show that it was reverted.
 */
export const areDisksAt = (held: StandbyPosition, { positions, disks }: StandbyRecords): boolean =>
  positions.some(({ session, epoch }) => session === held.session && epoch >= held.epoch) &&
  disks.every(({ doubt, missingWrites = [] }) => doubt === null && missingWrites.length === 0);
