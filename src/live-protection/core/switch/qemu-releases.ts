/** How the releases of QEMU differ as the source of a migration, and which of them would harm their guest in one. */
export type QemuVersion = { readonly major: number; readonly minor: number };

export type SourceFacts = {
  readonly version: QemuVersion;
  readonly commandLine: string;
  /** Whether QEMU runs the guest without KVM. */
  readonly isEmulated: boolean;
};

/** It came with 8.1. Releases after 10 may count these messages by their devices, and then fail on one that no device owes. */
export const takesSwitchoverAck = ({ major, minor }: QemuVersion): boolean =>
  (major === 8 && minor >= 1) || major === 9 || major === 10;

/**
 * Before 9.0 QEMU's emulation keeps its fast path for writing to a page whose dirty bit a migration has cleared
 * (`cpu_physical_memory_sync_dirty_bitmap`). The target then gets the old content of that page, and nothing tells of it.
 */
const missesWrites = ({ version, isEmulated }: SourceFacts): boolean => isEmulated && version.major < 9;

/** Without the configuration section QEMU 10.0 fails an assertion when it completes the stream (qobject/json-writer.c). */
const abortsInTheEnd = ({ commandLine }: SourceFacts): boolean =>
  /send-configuration=(off|false|no?)\b/.test(commandLine);

/** Why this QEMU must not migrate its guest although it would begin to, in words for the guest's owner. */
export function listBlockers(source: SourceFacts): readonly string[] {
  const { major, minor } = source.version;
  const missing = `QEMU ${major}.${minor} without KVM misses writes to memory in a migration, which 9.0 has mended`;
  const aborting = "its QEMU was started with migration.send-configuration=off, with which a migration would end it";
  return [...(missesWrites(source) ? [missing] : []), ...(abortsInTheEnd(source) ? [aborting] : [])];
}
