/**
 * Free space check for sparse images. One that is larger than its volume would run out of space before the VM's disk is full.
 */
import { statfsSync, statSync } from "node:fs";

const STAT_BLOCK_BYTES = 512;

/** Returns why the image at `path` must not grow to `bytes`. Like KubeVirt, it counts the image's own blocks and free ones. */
export function findSpaceShortage(path: string, bytes: number): string | undefined {
  const { size, blocks } = statSync(path);
  if (bytes <= size) {
    return undefined;
  }
  const volume = statfsSync(path);
  const usableBytes = blocks * STAT_BLOCK_BYTES + volume.bavail * volume.bsize;
  // Some FUSE file systems report no size.
  return bytes <= usableBytes || volume.blocks === 0
    ? undefined
    : `the VM's disk has ${bytes} bytes, and the volume has space for only ${usableBytes}`;
}
