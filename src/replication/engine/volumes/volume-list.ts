/** The volumes of a QEMU that hold a VM's data and outlive that QEMU. */
import { readProcText } from "../../../platform/linux/linux-process.ts";
import { FIRMWARE_PARTS, type FirmwarePart } from "../../../platform/qemu/firmware-files.ts";
import type { DiskAssignment, FoundGuest } from "../../core/assignment.ts";
import { FIRMWARE_VOLUMES } from "../../core/volume-loss.ts";
import { findMachineDisk } from "../disks/resolved-disks.ts";
import type { Guest } from "../guest/guest.ts";

export type ReplicaVolume = { readonly name: string; readonly path: string; readonly kind: "disk" | FirmwarePart };

export function listVolumes(guest: Guest, assigned: readonly DiskAssignment[]): readonly ReplicaVolume[] {
  const isOfPod = (id: string): boolean =>
    assigned.some((disk) => disk.id === id && "isOfPod" in disk && disk.isOfPod === true);
  const disks = guest.disks
    .filter((disk) => !isOfPod(disk.id) && findMachineDisk(guest.machine, disk)?.isReadOnly !== true)
    .map(({ id, path }): ReplicaVolume => ({ name: id, path, kind: "disk" }));
  const firmware = FIRMWARE_PARTS.flatMap((kind): ReplicaVolume[] => {
    const path = guest.firmware?.files[kind];
    return path !== undefined && isPersistent(guest.found, path) ? [{ name: FIRMWARE_VOLUMES[kind], path, kind }] : [];
  });
  return [...disks, ...firmware];
}

/** KubeVirt mounts a claim at the directories nvram and swtpm, each only if that part of the firmware state is persistent. */
function isPersistent({ pid, qemuRoot }: FoundGuest, path: string): boolean {
  if (qemuRoot === "/") {
    return true;
  }
  const mountPoints = (readProcText(`/proc/${pid}/mountinfo`) ?? "")
    .split("\n")
    .map((line) => line.split(" ")[4] ?? "");
  return mountPoints.some((point) => /\/(?:nvram|swtpm)$/.test(point) && path.startsWith(`${qemuRoot}${point}/`));
}
