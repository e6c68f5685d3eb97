/** The machine layout of a QEMU, as the replicas compare it (replication/core/machine-layout.ts). */
import { countModels, type Machine } from "../../../platform/qemu/machine.ts";
import { hasTscScaling, isTscConfigured } from "../../../platform/qemu/machine-cpu.ts";
import type { MachineLayout } from "../../core/messages.ts";

/** The layout without disks. */
export function readLayout(pid: number, machine: Machine): MachineLayout {
  const { qemuVersion, type, ramBlocks, devices, cpu, vcpus: count } = machine;
  return {
    qemuVersion,
    machine: type,
    ramBlocks: ramBlocks.filter(({ isConstant }) => !isConstant).map(({ name, bytes }) => ({ name, bytes })),
    disks: [],
    devices: countModels(devices),
    ...(cpu && { cpu: { ...cpu, count, isTscConfigured: isTscConfigured(pid), hasTscScaling: hasTscScaling() } }),
  };
}
