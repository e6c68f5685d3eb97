/** Applies the disk frames of a session to the standby's disks. */
import { payloadMemory } from "../../../platform/memory/payload-memory.ts";
import type { DiskRecord } from "../../core/disk-records.ts";
import type { Frame } from "../../core/frames.ts";
import type { DiskWriteWatcher } from "../disks/disk-write-watcher.ts";
import type { StandbyDisk } from "../disks/standby-disk.ts";

/** A frame or a record that changes a disk. */
export type SessionDiskFrame =
  Extract<Frame, { tag: "diskZero" | "diskTrim" | "diskGrow" }> | Extract<DiskRecord, { tag: "diskWrite" }>;

export type SessionDiskStep = SessionDiskFrame | DiskRecord;

/** Returns the steps of a frame. The writes of a batch share its buffer, and each of them releases it. */
export function listDiskSteps(
  frame: SessionDiskFrame | Extract<Frame, { tag: "diskBatch" }>,
): readonly SessionDiskStep[] {
  if (frame.tag !== "diskBatch") {
    return [frame];
  }
  const writes = frame.records.filter((record) => record.tag === "diskWrite");
  if (writes[0] !== undefined) {
    payloadMemory.share(writes[0].data, writes.length);
  }
  return frame.records;
}

/** A write beyond the end would enlarge an image without a limit, and fill the node's storage. */
function checkRange(frame: SessionDiskFrame, disk: StandbyDisk): void {
  const end = frame.offset + (frame.tag === "diskWrite" ? frame.data.length : frame.bytes);
  if (frame.tag !== "diskGrow" && end > Math.max(disk.bytes, disk.offeredBytes)) {
    throw new RangeError(`the primary has sent a write up to byte ${end} of disk ${disk.id}, which has ${disk.bytes}`);
  }
}

/** Throws if the frame lies outside of the disk. */
export function applyDiskFrame(
  frame: SessionDiskFrame,
  disk: StandbyDisk,
  watcher: DiskWriteWatcher | undefined,
): void {
  checkRange(frame, disk);
  // The new part of a growing disk arrives before it belongs to the guest, and so to a recovery point.
  const notified = frame.offset < (disk.guestBytes ?? Infinity) ? watcher : undefined;
  switch (frame.tag) {
    case "diskGrow":
      disk.extend(frame.offset + frame.bytes);
      disk.guestBytes = frame.offset + frame.bytes;
      watcher?.growDisk?.(frame.disk, disk.guestBytes);
      return;
    case "diskZero":
      notified?.zeroDisk(frame.disk, frame.offset, frame.bytes);
      disk.zero(frame.offset, frame.bytes);
      return;
    case "diskTrim":
      notified?.zeroDisk(frame.disk, frame.offset, frame.bytes); // Zeros take no space in a recovery point.
      disk.trim(frame.offset, frame.bytes);
      return;
    case "diskWrite":
      notified?.writeDisk(frame.disk, frame.offset, frame.data);
      disk.write(frame.offset, Buffer.from(frame.data.buffer, frame.data.byteOffset, frame.data.byteLength));
  }
}
