/** File system overhead to add when sizing a volume for a disk image. */

const MIB = 2 ** 20;
/** The share of a volume that a file system needs for itself. CDI uses the same value. */
const FILE_SYSTEM_SHARE = 0.06;
/** Below half a gibibyte ext4 allocates more inodes, and needs about a tenth. */
const SMALL_BYTES = 512 * MIB;
const SMALL_VOLUME_EXTRA_BYTES = 20 * MIB;

/** Returns the volume size needed for a disk image of `bytes`. */
export const addFileSystemOverhead = (bytes: number): number =>
  Math.ceil((bytes * (1 + FILE_SYSTEM_SHARE) + (bytes < SMALL_BYTES ? SMALL_VOLUME_EXTRA_BYTES : 0)) / MIB) * MIB;

/** The share of a claim that any usual file system has left for an image, also after it has grown. */
const IMAGE_SHARE = 0.9;

/** The request of a claim on which a disk can grow to `bytes`. */
export const claimBytesFor = (bytes: number, volumeMode: string | undefined): number =>
  volumeMode === "Block" ? bytes : Math.max(addFileSystemOverhead(bytes), Math.ceil(bytes / IMAGE_SHARE / MIB) * MIB);

/** The inverse of {@link claimBytesFor}: the largest disk for which a claim of `bytes` need not be expanded. */
export function diskBytesFor(bytes: number, volumeMode: string | undefined): number {
  const claimMebibytes = Math.floor(bytes / MIB);
  const afterOverhead = (claimMebibytes - SMALL_VOLUME_EXTRA_BYTES / MIB) / (1 + FILE_SYSTEM_SHARE);
  const fitting = volumeMode === "Block" ? claimMebibytes : Math.min(claimMebibytes * IMAGE_SHARE, afterOverhead);
  return Math.max(0, Math.floor(fitting)) * MIB;
}

/** Each new pod enlarges an image to this share of its claim, or of its file system if that is smaller. With CDI it is 0.94. */
const KUBEVIRT_SHARE = 0.945;

/** The request of a claim in which KubeVirt does not enlarge a disk of `bytes`. Its file system may be too small for the disk. */
export const tightClaimBytesFor = (bytes: number, volumeMode: string | undefined): number =>
  volumeMode === "Block" ? bytes : Math.ceil(bytes / MIB / KUBEVIRT_SHARE) * MIB;

/** The inverse of {@link tightClaimBytesFor}. */
export const tightDiskBytesFor = (bytes: number, volumeMode: string | undefined): number =>
  Math.floor(Math.floor(bytes / MIB) * (volumeMode === "Block" ? 1 : KUBEVIRT_SHARE)) * MIB;

export const encodeMebibytes = (bytes: number): string => `${Math.ceil(bytes / MIB)}Mi`;
