/**
 * Opens the volumes of a pod whose QEMU has never run, so that a courier can restore them to a recovery point.
 *
 * The courier gets each as /proc/AGENT/fd/N. A failback may take hours and reopens disks repeatedly. By then the pod's
 * own path could lead elsewhere, because the guest's owner controls the directory and the pid may have been reused.
 *
 * The courier writes as root and the pod is untrusted, so a volume must be something that its QEMU has open.
 */
import { closeSync, fstatSync } from "node:fs";
import { findDisk, parseFilename } from "../../lib/qemu-disks.ts";
import { queryMonitor } from "../../platform/qemu/qmp-query.ts";
import { resolveInRoot, walkInRoot } from "../../platform/linux/pinned-path.ts";
import type { DiskAssignment, FoundGuest } from "../../replication/core/assignment.ts";
import type { PodFailbackSpec } from "../core/wire/pod-failback.ts";
import { isAlive } from "../../platform/linux/linux-process.ts";
import { isOpenIn } from "../../platform/linux/pod-descriptors.ts";

export type PodVolumes = Omit<PodFailbackSpec, "point"> & {
  /** The same disks under the pod's own paths, which have to be pinned for each use. */
  readonly inPod: PodFailbackSpec["disks"];
  readonly close: () => void;
};

/** An entry of QEMU's `query-block`. */
type BlockEntry = {
  readonly qdev?: string;
  readonly inserted?: { readonly file: string; readonly ro?: boolean; readonly "node-name"?: string };
};

/** The response takes a few KiB per disk. */
const DISKS_QUERY = {
  execute: "query-block",
  id: "disks",
  timeoutMs: 30_000,
  receivedBytesMax: 4 * 1024 * 1024,
} as const;

/** Rejects with a user-facing message if a volume cannot be opened. */
export async function openPodVolumes(qemu: FoundGuest, assigned: readonly DiskAssignment[]): Promise<PodVolumes> {
  const entries = ((await queryMonitor(qemu.qmpPath, DISKS_QUERY)) ?? []) as readonly BlockEntry[];
  const podDisks = assigned.flatMap((disk) => ("device" in disk ? [disk] : []));
  const isSkipped = ({ isOfPod, isOriginal, device }: (typeof podDisks)[number]): boolean =>
    isOfPod === true || isOriginal === true || findDisk(entries, device)?.inserted?.ro === true;
  const fds: number[] = [];
  const close = (): void => {
    for (const fd of fds.splice(0)) {
      closeSync(fd);
    }
  };
  try {
    const files = podDisks
      .filter((disk) => !isSkipped(disk))
      .map(({ id, device }) => ({ id, device, path: findFile(entries, id, device) }));
    const disks = files.map(({ id, device, path }) => {
      const { fd } = walkInRoot(qemu.qemuRoot, path);
      fds.push(fd);
      if (!isDiskOf(qemu, fd)) {
        throw new Error(`disk ${id} is not a file or block device that the VM's QEMU has open: delete its pod`);
      }
      return { id, path: `/proc/${process.pid}/fd/${fd}`, node: findDisk(entries, device)?.inserted?.["node-name"] };
    });
    const inPod = files.map(({ id, path }) => ({ id, path: resolveInRoot(qemu.qemuRoot, path) }));
    return { disks, inPod, afresh: podDisks.filter(isSkipped).map(({ id }) => id), close };
  } catch (error) {
    close();
    throw error;
  }
}

function isDiskOf(qemu: FoundGuest, fd: number): boolean {
  const stats = fstatSync(fd);
  return (stats.isFile() || stats.isBlockDevice()) && isOpenIn(qemu.pid, `/proc/self/fd/${fd}`) && isAlive(qemu);
}

function findFile(entries: readonly BlockEntry[], id: string, device: string): string {
  const path = parseFilename(findDisk(entries, device)?.inserted?.file ?? "");
  if (path === undefined) {
    throw new Error(`disk ${id} is not a file or block device in the VM's pod: use a raw volume for it`);
  }
  return path;
}
