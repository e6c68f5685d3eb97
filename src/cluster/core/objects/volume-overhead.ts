/** How much to ask for, so that a disk fits into a volume with a file system. */

const MIB = 2 ** 20;
/** The share of a volume that a file system needs for itself. CDI uses the same figure. */
const FILE_SYSTEM_SHARE = 0.06;
/** Below half a gibibyte ext4 makes more inodes, and needs about a tenth. */
const SMALL_BYTES = 512 * MIB;
const ROOM_OF_SMALL_BYTES = 20 * MIB;

/** The size of a volume on whose file system a disk of `bytes` has room. */
export const addRoom = (bytes: number): number =>
  Math.ceil((bytes * (1 + FILE_SYSTEM_SHARE) + (bytes < SMALL_BYTES ? ROOM_OF_SMALL_BYTES : 0)) / MIB) * MIB;
