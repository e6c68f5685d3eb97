/**
 * Extension of a pod's image to the size that its disk has in a recovery point. KubeVirt enlarges an image to most of its claim at
 * each start, so a VM that has run on another claim, as after a recovery, can have a larger disk although nobody has resized it.
 */
import { statSync } from "node:fs";
import { readImageCapacity } from "../../platform/linux/image-space.ts";
import { queryMonitor } from "../../platform/qemu/qmp-query.ts";
import type { FailbackTarget } from "../../replication/core/journal/recovery-spec.ts";
import { roundUpToSectors } from "./disk-shipping.ts";

type Disk = FailbackTarget["disks"][number];

const RESIZE_QUERY = { execute: "block_resize", id: "resize", timeoutMs: 30_000, receivedBytesMax: 65_536 } as const;

/** Returns the size to which a disk can be extended; 0 for a block device or a host's file, whose size the standby's must match. */
export const readExtensionLimit = ({ path, node }: Disk): number =>
  node !== undefined && statSync(path).isFile() ? readImageCapacity(path) : 0;

/**
 * Extends a shorter image if its volume has the space; the caller checks the resulting size. QEMU does it, because the VM may boot
 * in this QEMU, which has measured its disks already.
 */
export async function extendPodImage(disk: Disk, bytes: number, qmpPath: string | undefined): Promise<void> {
  if (
    qmpPath !== undefined &&
    bytes <= readExtensionLimit(disk) &&
    bytes > roundUpToSectors(statSync(disk.path).size)
  ) {
    await queryMonitor(qmpPath, { ...RESIZE_QUERY, arguments: { "node-name": disk.node, size: bytes } });
  }
}
