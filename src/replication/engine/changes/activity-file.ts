/**
 * The file of an image's activity log (activity-log.ts), which QEMU's shim writes too (platform/memory/shim/activity-log.c).
 *
 *   0      a line with the format's name and version, and the size of the disk
 *   512    i64, little-endian: a time shortly after QEMU's last write to the image, in nanoseconds of the wall clock
 *   4096   two tables of one byte per extent. An extent is marked unless both have CLEAN, so damage can only add marks.
 *
 * All of it is allocated at the start, so a mark needs neither free space nor the file system's journal.
 */
import { constants, type Stats } from "node:fs";
import { type FileHandle, open, rm } from "node:fs/promises";
import { readPinned } from "../../../platform/linux/pinned-files.ts";
import { pinEntry } from "../../../platform/linux/pinned-path.ts";
import { ACTIVITY_EXTENTS } from "../../../platform/memory/activity-slots.ts";
import { DirtyMap } from "../disks/dirty-map.ts";
import { writeAll } from "../disks/write-all.ts";

const DEADLINE_OFFSET = 512;
const TABLES_OFFSET = 4096;
const FILE_BYTES = TABLES_OFFSET + 2 * ACTIVITY_EXTENTS;
const CLEAN = 0xc5;
const EXTENT_SHIFT_MIN = 18;

export type LoggedActivity = {
  readonly marked: DirtyMap;
  /** A write to the image after this time was not logged. */
  readonly deadlineMs: number;
};

export const activityPathOf = (imagePath: string): string => `${imagePath}.activity`;
const headingOf = (diskBytes: number): string => `twinrun activity log 1 ${diskBytes}\n`;

/** An extent has 2 to this power of bytes. */
export const extentShiftOf = (diskBytes: number): number =>
  Math.max(EXTENT_SHIFT_MIN, Math.ceil(Math.log2(diskBytes / ACTIVITY_EXTENTS)));

/** Replaces the image's log with one in which everything is marked. Whoever may write to the image may write to it. */
export function createActivityFile(imagePath: string, image: Stats, diskBytes: number): Promise<FileHandle> {
  const { O_CREAT, O_DSYNC, O_EXCL, O_NOFOLLOW, O_WRONLY } = constants;
  return pinEntry(activityPathOf(imagePath)).useUntilSettled(async (entry) => {
    await rm(entry, { force: true });
    const file = await open(entry, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_DSYNC, 0o600);
    try {
      const content = Buffer.alloc(FILE_BYTES);
      content.write(headingOf(diskBytes));
      await writeAll(file, content, 0);
      await file.chmod(image.mode & 0o666);
      await file.chown(image.uid, image.gid);
      await file.sync();
      return file;
    } catch (error) {
      await file.close();
      throw error;
    }
  });
}

export const removeActivityFile = (imagePath: string): Promise<void> =>
  pinEntry(activityPathOf(imagePath)).useUntilSettled((entry) => rm(entry, { force: true }));

/** Durably replaces the table of a generation with one that has only these marks. */
export function writeActivityTable(file: FileHandle, generation: number, extents: readonly number[]): Promise<void> {
  const table = Buffer.alloc(ACTIVITY_EXTENTS, CLEAN);
  extents.forEach((extent) => (table[extent] = 0));
  return writeAll(file, table, TABLES_OFFSET + (generation % 2) * ACTIVITY_EXTENTS);
}

/** Undefined if the image has no complete log for a disk of this size. */
export function readActivityFile(imagePath: string, diskBytes: number): LoggedActivity | undefined {
  let content: Buffer;
  try {
    content = readPinned(activityPathOf(imagePath), FILE_BYTES);
  } catch {
    return undefined;
  }
  if (
    content.length !== FILE_BYTES ||
    !content.toString("latin1", 0, DEADLINE_OFFSET).startsWith(headingOf(diskBytes))
  ) {
    return undefined;
  }
  const [marked, extentBytes] = [new DirtyMap(diskBytes), 2 ** extentShiftOf(diskBytes)];
  for (let at = TABLES_OFFSET; at < FILE_BYTES; at += 1) {
    if (content[at] !== CLEAN) {
      marked.mark(((at - TABLES_OFFSET) % ACTIVITY_EXTENTS) * extentBytes, extentBytes);
    }
  }
  return { marked, deadlineMs: Number(content.readBigInt64LE(DEADLINE_OFFSET)) / 1e6 };
}
