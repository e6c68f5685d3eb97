/** The disks of a recovery source, and the check whether the changed blocks that an earlier engine recorded are still valid. */
import type { FoundGuest } from "../../core/assignment.ts";
import type { LoggedDisk } from "../../core/journal/source-port.ts";
import { areUnmodified } from "../../../platform/linux/file-stamp.ts";
import type { DiskOwnership } from "./changed-blocks-file.ts";

export type SourceDisks = {
  readonly disks: readonly LoggedDisk[];
  /** The QEMU that writes to the disks directly; null if only engines do. */
  readonly writer: string | null;
  /** The writer before this engine started; also null if that QEMU was seen to end cleanly. */
  readonly writerBefore: string | null;
  /** On a standby, the QEMU that waits with the disks open. */
  readonly standby?: string | undefined;
  /** Resolves when all writes that this side has received are on the disks. */
  readonly settle: () => Promise<void>;
  /** On a primary, reports the writes that have completed for the VM without this engine. */
  readonly drain?: (() => void) | undefined;
};

export type WrittenRun = { readonly disk: number; readonly offset: number; readonly bytes: number };

/** Calls `mark` for each write that the engine missed. Resolves once it sees writes again; with false if some stay unknown. */
export type UnmirroredWriteScan = (mark: (run: WrittenRun) => void) => Promise<boolean>;

/** Returns a name for a QEMU process that no later QEMU will have. */
export const qemuIdOf = ({ pid, startTime }: FoundGuest): string => `${pid}/${startTime}`;

/**
 * Checks that an earlier engine's marks cover all changes. While no QEMU has the disks, a restore or fsck may modify them.
 */
export function areMarksComplete(found: DiskOwnership, { disks, writer, writerBefore, standby }: SourceDisks): boolean {
  if (found.writer !== null || writerBefore !== null) {
    return found.writer === writerBefore;
  }
  const isSameQemu = typeof found.standby === "string" && found.standby === (standby ?? writer);
  return isSameQemu || areUnmodified(disks, found.stamps);
}

export const encodeDiskLayout = ({ disks }: SourceDisks): string =>
  JSON.stringify(disks.map(({ id, bytes }) => [id, bytes]));

export const listDiskBytes = ({ disks }: SourceDisks): readonly number[] => disks.map(({ bytes }) => bytes);

/**
 * True if the same QEMU has the same disks, and none is smaller. Between two QEMUs, a failback or a user may have rewritten the disks
 * and the stored marks.
 */
export const continuesDisks = (before: SourceDisks, after: SourceDisks): boolean =>
  (before.writer ?? before.standby) === (after.writer ?? after.standby) &&
  before.disks.length === after.disks.length &&
  before.disks.every(({ id, bytes }, index) => after.disks[index]?.id === id && after.disks[index].bytes >= bytes);
