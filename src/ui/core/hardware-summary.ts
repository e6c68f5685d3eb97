/** One-line summary of a VM's CPUs, memory and devices. */
import type { HardwareStatus } from "../../api/hardware-spec.ts";
import { formatSize } from "../../lib/size.ts";

export function formatVmHardware({ cpus, memory = "?", disks = [], interfaces = [], cdDrive }: HardwareStatus): string {
  return [
    `${cpus} CPU${cpus === 1 ? "" : "s"}`,
    `${memory} of memory`,
    ...disks.map(({ name, bytes }) => `disk ${name}${bytes === undefined ? "" : ` (${formatSize(bytes)})`}`),
    ...(cdDrive?.claimName === undefined ? [] : [`CD ${cdDrive.claimName}`]),
    ...interfaces.map(({ name, network }) => `interface ${name} on ${network}`),
  ].join(", ");
}
