/**
 * Volume stamps: the evidence that nothing else has written to an image since a change record was stored.
 *
 * An image has a file stamp (platform/linux/file-stamp.ts). A block device records no writes, so its stamp has only an identity.
 */
import { fstatSync, type Stats } from "node:fs";
import { open } from "node:fs/promises";
import { stampImage } from "../../../platform/linux/file-stamp.ts";
import type { OpenedDisk } from "../../../platform/memory/block-device.ts";

export type VolumeStamp = {
  readonly identity: string;
  /** The last write was made between these two times. */
  readonly earliestMs: number;
  readonly latestMs: number;
  /** The volume's ID in the replica record. Release 0.4.0 stored none. */
  readonly volumeId?: string | undefined;
};

export type StampedVolume = Pick<OpenedDisk, "file" | "isDevice"> & {
  readonly isInPod: boolean;
  /** Identifies the QEMU that has a block device open. Before that, the device may have been refilled or exchanged unnoticed. */
  readonly deviceIdentity: string | undefined;
  /** Returns the volume's ID in the replica record, which a restore and the refill of a lost volume change. */
  readonly readVolumeId?: () => string | undefined;
};

function stampOf({ isDevice, isInPod, deviceIdentity }: StampedVolume, stats: Stats): VolumeStamp {
  if (isDevice) {
    return { identity: deviceIdentity ?? "", earliestMs: 0, latestMs: 0 };
  }
  const { identity, writtenAtMs } = stampImage(stats, isInPod);
  return { identity, earliestMs: writtenAtMs, latestMs: writtenAtMs };
}

/**
 * Returns the stamp once it and all earlier writes are durable. The volume is opened again, because a write error is reported
 * once to each descriptor, and the writer must not miss it.
 */
export async function syncAndStamp(volume: StampedVolume): Promise<VolumeStamp> {
  const file = await open(`/proc/self/fd/${volume.file.fd}`, "r");
  try {
    const stats = await file.stat();
    await file.sync();
    return { ...stampOf(volume, stats), volumeId: volume.readVolumeId?.() };
  } finally {
    await file.close();
  }
}

export function matchesStamp(volume: StampedVolume, stamp: VolumeStamp): boolean {
  const { identity, latestMs: writtenAtMs } = stampOf(volume, fstatSync(volume.file.fd));
  return (
    identity !== "" && identity === stamp.identity && writtenAtMs >= stamp.earliestMs && writtenAtMs <= stamp.latestMs
  );
}
