/** The volumes of a QEMU that hold a VM's data and outlive that QEMU. */
import { readProcText } from "../../../platform/linux/linux-process.ts";
import { FIRMWARE_PARTS, type FirmwareFiles, type FirmwarePart } from "../../../platform/qemu/firmware-files.ts";
import type { DiskAssignment, FoundGuest } from "../../core/assignment.ts";
import { FIRMWARE_VOLUMES } from "../../core/volume-loss.ts";
import { findMachineDisk } from "../disks/resolved-disks.ts";
import type { Guest } from "../guest/guest.ts";

export type ReplicaVolume = { readonly name: string; readonly path: string; readonly kind: "disk" | FirmwarePart };
type QemuProcess = Pick<FoundGuest, "pid" | "qemuRoot">;

export function listVolumes(guest: Guest, assigned: readonly DiskAssignment[]): readonly ReplicaVolume[] {
  const isOfPod = (id: string): boolean =>
    assigned.some((disk) => disk.id === id && "isOfPod" in disk && disk.isOfPod === true);
  const disks = guest.disks
    .filter((disk) => !isOfPod(disk.id) && findMachineDisk(guest.machine, disk)?.isReadOnly !== true)
    .map(({ id, path }): ReplicaVolume => ({ name: id, path, kind: "disk" }));
  return [...disks, ...listFirmwareVolumes(guest.firmware?.files ?? {}, guest.found)];
}

/** `qemu` is undefined on a plain host where none runs. */
export function listFirmwareVolumes(files: FirmwareFiles, qemu: QemuProcess | undefined): readonly ReplicaVolume[] {
  return FIRMWARE_PARTS.flatMap((kind): ReplicaVolume[] => {
    const path = files[kind];
    const isVolume = path !== undefined && (qemu === undefined || isPersistent(qemu, path));
    return isVolume ? [{ name: FIRMWARE_VOLUMES[kind], path, kind }] : [];
  });
}

/** KubeVirt mounts a claim at the directories nvram and swtpm, each only if that part of the firmware state is persistent. */
function isPersistent({ pid, qemuRoot }: QemuProcess, path: string): boolean {
  if (qemuRoot === "/") {
    return true;
  }
  const mountPoints = (readProcText(`/proc/${pid}/mountinfo`) ?? "")
    .split("\n")
    .map((line) => line.split(" ")[4] ?? "");
  return mountPoints.some((point) => /\/(?:nvram|swtpm)$/.test(point) && path.startsWith(`${qemuRoot}${point}/`));
}
