/**
 * Reasons why a live protection was aborted and the VM stayed in its VMI. Migrators report them, and GuestPairs show them.
 */
export const MIGRATION_ABORT_REASONS = [
  /** The migration was cancelled. */
  "CalledOff",
  /** The VMI's QEMU is not on this node, or has exited. */
  "SourceNotFound",
  /** The quorum record names another node as the owner. */
  "OwnedElsewhere",
  /** QEMU cannot migrate this guest, or is busy with another migration. */
  "MigrationBlocked",
  /** The target's virtual hardware differs from the source's. */
  "MachineDiffers",
  /** The VM dirties memory faster than the link can transfer it. */
  "MemoryTooBusy",
  /** The VM's disk write rate exceeds the link's bandwidth. */
  "DisksTooBusy",
  /** The target's QEMU, its agent or the link to it has failed. */
  "TargetLost",
  /** The source's agent was restarted, or a command to QEMU or the quorum failed. */
  "Interrupted",
] as const;

export type MigrationAbortReason = (typeof MIGRATION_ABORT_REASONS)[number];
