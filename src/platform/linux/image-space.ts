/**
 * Free space check for sparse images. One that is larger than its volume would run out of space before the VM's disk is full.
 */
import { statfsSync, statSync } from "node:fs";

const STAT_BLOCK_BYTES = 512;

/** The size to which the image at `path` may grow. Like KubeVirt, it counts the image's own blocks and free ones. */
export function readImageCapacity(path: string): number {
  const { size, blocks } = statSync(path);
  const volume = statfsSync(path);
  // Some FUSE file systems report no size.
  return volume.blocks === 0
    ? Number.MAX_SAFE_INTEGER
    : Math.max(size, blocks * STAT_BLOCK_BYTES + volume.bavail * volume.bsize);
}

/** Returns why the image at `path` must not grow to `bytes`. */
export function findSpaceShortage(path: string, bytes: number): string | undefined {
  const usableBytes = readImageCapacity(path);
  return bytes <= usableBytes
    ? undefined
    : `the VM's disk has ${bytes} bytes, and the volume has space for only ${usableBytes}`;
}
