/**
 * Open descriptors of a pod's process. QEMU names its disks, and Twinrun opens them as root. So a disk must be a file that QEMU
 * could open with its own permissions, which an open descriptor proves.
 */
import { opendirSync, statSync } from "node:fs";
import { Failure } from "../../lib/failure.ts";
import { readLink, readProcText } from "./linux-process.ts";
import { findPodPid, O_PATH, type Pin, pinFile } from "./pinned-path.ts";

class DiskNotOpen extends Failure<{ readonly code: "DiskNotOpen" }> {}

/** A pod can open a million descriptors. Those of disks and of the shim are among QEMU's first. */
const DESCRIPTORS_MAX = 8_192;

/** The descriptors with that link text, as /proc/PID/fd/N. Only links are read, because a stat on a disk that hangs would block. */
export function listDescriptors(pid: number, link: string): readonly string[] {
  const paths: string[] = [];
  const directory = opendirSync(`/proc/${pid}/fd`);
  try {
    for (
      let entry = directory.readSync();
      entry !== null && paths.length < DESCRIPTORS_MAX;
      entry = directory.readSync()
    ) {
      paths.push(`/proc/${pid}/fd/${entry.name}`);
    }
  } finally {
    directory.closeSync();
  }
  return paths.filter((path) => readLink(path) === link);
}

/**
 * Reads the file's identity and the open flags in one read, so that the process cannot swap the descriptor in between.
 * fdinfo has the inode since Linux 5.14.
 */
function readDescriptor(path: string): { readonly file: string; readonly isOpen: boolean } {
  const info = readProcText(path.replace("/fd/", "/fdinfo/")) ?? "";
  const flags = /^flags:\s+([0-7]+)$/m.exec(info)?.[1];
  return {
    file: info.match(/^(mnt_id|ino):.*$/gm)?.join() ?? "",
    isOpen: flags !== undefined && (Number.parseInt(flags, 8) & O_PATH) === 0,
  };
}

/** Whether process `pid` has opened the file behind `pinned`, which is /proc/self/fd/N. */
export function isOpenIn(pid: number, pinned: string): boolean {
  const own = readDescriptor(pinned);
  const isListed = (): boolean =>
    listDescriptors(pid, readLink(pinned) ?? "")
      .map(readDescriptor)
      .some(({ file, isOpen }) => isOpen && file === own.file);
  // QEMU reopens a disk when it becomes writable, and one listing can miss both descriptors.
  return isListed() || isListed();
}

/** As {@link pinFile}, but in a pod it refuses a file that the pod's QEMU has not opened. */
export function pinDisk(name: string): Pin {
  const pin = pinFile(name);
  const pid = findPodPid(name);
  try {
    if (pid !== undefined && !isOpenIn(pid, pin.path)) {
      throw new DiskNotOpen({ code: "DiskNotOpen" }, `${name} is not the file that QEMU has open: restart the VM`);
    }
  } catch (error) {
    pin.close();
    throw error;
  }
  return pin;
}

/** Whether {@link pinDisk} accepts the name, and it leads to a regular file or a block device. */
export function isOpenDisk(name: string): boolean {
  try {
    const stats = pinDisk(name).use((path) => statSync(path));
    return stats.isFile() || stats.isBlockDevice();
  } catch {
    return false;
  }
}
