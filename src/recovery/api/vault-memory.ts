/** Memory budget of a vault. It is an estimate of the peak, because a storage daemon reaches that only when it reads all points. */
import { encodeSize, formatSize } from "../../lib/size.ts";

export type VaultMemory = { readonly disksCount: number; readonly neededBytes: number; readonly limitBytes: number };

const MIB = 2 ** 20;
const PROCESS_BYTES = 200 * MIB;
const DISK_BYTES = 100 * MIB;
/** The alert TwinrunVaultMemoryLow has the same threshold. */
const WARNING_SHARE = 0.9;
/** The recommended limit allows for growth. */
const HEADROOM = 1.25;

export const estimateVaultMemory = (disksCount: number, limitBytes: number): VaultMemory => ({
  disksCount,
  neededBytes: PROCESS_BYTES + disksCount * DISK_BYTES,
  limitBytes,
});

export const formatVaultMemory = ({ disksCount, neededBytes, limitBytes }: VaultMemory): string =>
  `the vault needs up to ${formatSize(neededBytes)} of memory for ${disksCount} ${disksCount === 1 ? "disk" : "disks"}, and has ${formatSize(limitBytes)}`;

/** Undefined while there is enough memory. */
export function findVaultMemoryRemedy({ neededBytes, limitBytes }: VaultMemory): string | undefined {
  return neededBytes > WARNING_SHARE * limitBytes
    ? `give it ${encodeSize(neededBytes * HEADROOM)} (in the chart: vault.resources.limits.memory), or it may be killed`
    : undefined;
}
