/** Version-specific behaviour of QEMU as a migration source, including the versions that are unsafe to migrate from. */
export type QemuVersion = { readonly major: number; readonly minor: number };

export type SourceFacts = {
  readonly version: QemuVersion;
  readonly commandLine: string;
  /** Whether QEMU runs the guest without KVM. */
  readonly isEmulated: boolean;
};

/** Added in 8.1. Releases after 10 may count these messages per device, and fail on an unexpected one. */
export const supportsSwitchoverAck = ({ major, minor }: QemuVersion): boolean =>
  (major === 8 && minor >= 1) || major === 9 || major === 10;

/**
 * Before 9.0 QEMU's emulation keeps its fast path for writing to a page whose dirty bit a migration has cleared
 * (`cpu_physical_memory_sync_dirty_bitmap`). The target then gets the old content of that page, without any error.
 */
const missesWrites = ({ version, isEmulated }: SourceFacts): boolean => isEmulated && version.major < 9;

/** Without the configuration section QEMU 10.0 fails an assertion when it completes the stream (qobject/json-writer.c). */
const abortsOnCompletion = ({ commandLine }: SourceFacts): boolean =>
  /send-configuration=(off|false|no?)\b/.test(commandLine);

/** Lists user-facing reasons why a migration is unsafe although QEMU would start it. */
export function listBlockers(source: SourceFacts): readonly string[] {
  const { major, minor } = source.version;
  const missing = `QEMU ${major}.${minor} without KVM misses writes to memory in a migration, which is fixed in 9.0`;
  const aborting = "its QEMU was started with migration.send-configuration=off, with which a migration would crash it";
  return [...(missesWrites(source) ? [missing] : []), ...(abortsOnCompletion(source) ? [aborting] : [])];
}
