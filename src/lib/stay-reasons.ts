/** Why a guest stayed in its ordinary instance when it was to be protected live; migrators tell it, and GuestPairs show it. */
export const STAY_REASONS = [
  /** Somebody has called the migration off. */
  "CalledOff",
  /** The node has no QEMU of the instance, or it has ended. */
  "SourceNotFound",
  /** The quorum's record gives the guest to another node. */
  "OwnedElsewhere",
  /** QEMU cannot migrate this guest, or is busy with another migration. */
  "MigrationBlocked",
  /** The target's machine is not the one that runs. */
  "MachineDiffers",
  /** The guest changes its memory faster than the link carries. */
  "MemoryTooBusy",
  /** The guest writes to its disks faster than the link carries. */
  "DisksTooBusy",
  /** The target's QEMU, its agent or the link to it has failed. */
  "TargetLost",
  /** The source's agent was restarted, or a command to QEMU or the quorum failed. */
  "Interrupted",
] as const;

export type StayReason = (typeof STAY_REASONS)[number];
