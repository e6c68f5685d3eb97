/** Whether a waiting standby's disks are still those of the checkpoint that the previous engine has left in its QEMU. */
import type { StandbyPosition } from "../../core/messages.ts";
import type { StandbyRecords } from "../disks/disk-permits.ts";

/**
 * A resync from that checkpoint compares nothing, and the disks may have been rewritten in place. An older image may come with its
 * own record.
 */
export const areDisksAt = (held: StandbyPosition, { positions, disks }: StandbyRecords): boolean =>
  positions.some(({ session, epoch }) => session === held.session && epoch >= held.epoch) &&
  disks.every(({ doubt }) => doubt === null);
