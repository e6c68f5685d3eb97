/**
 * Machine compatibility check between primary and standby. It finds what the load of a device state does not check, such as
 * CPU features, memory and surplus devices, before anything is copied.
 */
import { findCpuDifference } from "./cpu-layout.ts";
import type { MachineLayout, RefusalCode } from "./messages.ts";
import type { QuorumRecord } from "./quorum-record.ts";

export type LayoutRefusal = { readonly code: RefusalCode; readonly message: string };

/** Returns the first difference and its fix, or undefined if the standby can run the guest. */
export function compareLayouts(
  primary: MachineLayout,
  standby: MachineLayout,
  record: QuorumRecord | null = null,
): LayoutRefusal | undefined {
  if (primary.machine !== standby.machine) {
    const difference = `machine type is ${primary.machine} on the primary and ${standby.machine} on the standby`;
    return { code: "MachineMismatch", message: `${difference}: start both with the same versioned machine type` };
  }
  return (
    compareVersions(primary, standby) ??
    compareCpus(primary, standby) ??
    compareRam(primary, standby) ??
    compareDevices(primary, standby) ??
    compareDisks(primary, standby) ??
    findLargerDisk(primary, standby, record)
  );
}

/** As in a live migration, a QEMU loads the state of an older one. A newer one may save more at any later checkpoint. */
function compareVersions(primary: MachineLayout, standby: MachineLayout): LayoutRefusal | undefined {
  const order = standby.qemuVersion.localeCompare(primary.qemuVersion, "en", { numeric: true });
  if (order >= 0) {
    return undefined;
  }
  const difference = `QEMU is ${primary.qemuVersion} on the primary and ${standby.qemuVersion} on the standby`;
  const fix = "a VM cannot move to an older QEMU; upgrade the standby's, or restart the VM";
  return { code: "MachineMismatch", message: `${difference}: ${fix}` };
}

function compareCpus(primary: MachineLayout, standby: MachineLayout): LayoutRefusal | undefined {
  const message = primary.cpu && standby.cpu && findCpuDifference(primary.cpu, standby.cpu);
  return message === undefined ? undefined : { code: "MachineMismatch", message };
}

/** QEMU's versions list the blocks in different orders. The standby adopts the primary's. */
function compareRam(primary: MachineLayout, standby: MachineLayout): LayoutRefusal | undefined {
  const bytesOf = ({ ramBlocks }: MachineLayout, name: string): string =>
    ramBlocks.find((block) => block.name === name)?.bytes.toString() ?? "no";
  const name = [...primary.ramBlocks, ...standby.ramBlocks].find(
    (block) => bytesOf(primary, block.name) !== bytesOf(standby, block.name),
  )?.name;
  if (name === undefined) {
    return undefined;
  }
  const difference = `RAM block ${name} has ${bytesOf(primary, name)} bytes on the primary and ${bytesOf(standby, name)} on the standby`;
  return { code: "RamMismatch", message: `${difference}: give both replicas the same memory and devices` };
}

/** Devices differ after a hot-plug or unplug, or if the two sides were started differently. */
function compareDevices(primary: MachineLayout, standby: MachineLayout): LayoutRefusal | undefined {
  const countOf = ({ devices }: MachineLayout, deviceModel: string): number =>
    devices.find(({ model }) => model === deviceModel)?.count ?? 0;
  const mismatch = [...primary.devices, ...standby.devices].find(
    ({ model }) => countOf(primary, model) !== countOf(standby, model),
  );
  if (mismatch === undefined) {
    return undefined;
  }
  const [primaryCount, standbyCount] = [countOf(primary, mismatch.model), countOf(standby, mismatch.model)];
  const difference = `the VM has ${primaryCount.toString()} ${mismatch.model} devices and the standby ${standbyCount.toString()}`;
  const fix = "hot-plugging is not supported: undo the change, or restart the VM";
  return { code: "MachineMismatch", message: `${difference}; ${fix}` };
}

function compareDisks(primary: MachineLayout, standby: MachineLayout): LayoutRefusal | undefined {
  for (const disk of primary.disks) {
    const standbyDisk = standby.disks.find((candidate) => candidate.id === disk.id);
    if (standbyDisk === undefined) {
      return { code: "DiskTooSmall", message: `the standby has no disk ${disk.id}: add it to its assignment` };
    }
    if (standbyDisk.bytes !== null && standbyDisk.bytes < (disk.bytes ?? 0)) {
      const difference = `disk ${disk.id} has ${String(disk.bytes)} bytes, the standby's only ${standbyDisk.bytes.toString()}`;
      return { code: "DiskTooSmall", message: `${difference}: enlarge the standby's volume` };
    }
  }
  return findUnreplicatedDisk(primary, standby);
}

/** Writes to an unreplicated disk would be lost with the primary, without warning. */
function findUnreplicatedDisk(primary: MachineLayout, standby: MachineLayout): LayoutRefusal | undefined {
  const unreplicated = standby.disks.find(({ id }) => !primary.disks.some((disk) => disk.id === id));
  return unreplicated === undefined
    ? undefined
    : {
        code: "MachineMismatch",
        message: `the primary does not copy disk ${unreplicated.id}, which the standby has: assign both the same disks`,
      };
}

/**
 * Refuses a larger standby disk: after a failover the VM would use all of it, and no longer fit the smaller one. Only a
 * pair that has never been in sync is refused: for one that was protected, one more failover is better than none.
 */
function findLargerDisk(
  primary: MachineLayout,
  standby: MachineLayout,
  record: QuorumRecord | null,
): LayoutRefusal | undefined {
  const isNewPair = record?.term === 1 && record.epoch === 0;
  const standbyBytes = (id: string): number => standby.disks.find((disk) => disk.id === id)?.bytes ?? 0;
  const disk = primary.disks.find(({ id, bytes }) => bytes !== null && bytes < standbyBytes(id));
  if (!isNewPair || disk === undefined) {
    return undefined;
  }
  const sizes = `disk ${disk.id} has ${String(disk.bytes)} bytes and the standby's ${standbyBytes(disk.id)}`;
  const fix = "give the standby a volume of the same size, or enlarge the primary's to match and restart the VM";
  return { code: "DiskTooSmall", message: `${sizes}, so the VM could not move back after a failover: ${fix}` };
}
