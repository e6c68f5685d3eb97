/** Open-file check for a QEMU process. Paths are not enough: a volume may have been replaced under the same name. */
import { type BigIntStats, fstatSync, readdirSync, statSync } from "node:fs";

/** Checks whether process `pid` has the same file or block device open as the local `fd`. */
export function hasOpen(pid: number, fd: number): boolean {
  const expected = identify(fstatSync(fd, { bigint: true }));
  const descriptors = `/proc/${pid.toString()}/fd`;
  return readdirSync(descriptors).some((each) => {
    try {
      return identify(statSync(`${descriptors}/${each}`, { bigint: true })) === expected;
    } catch {
      return false; // Closed meanwhile.
    }
  });
}

/**
 * Identifies a block device by its device number, because it has a different inode in each place where it can be
 * opened.
 */
const identify = (stats: BigIntStats): string =>
  stats.isBlockDevice() ? `device ${stats.rdev.toString()}` : `${stats.dev.toString()} ${stats.ino.toString()}`;
