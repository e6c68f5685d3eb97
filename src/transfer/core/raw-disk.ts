/**
 * Raw disk detection. A raw disk has no header, so it is recognized by the signature of a partition table or file system.
 */
import { ImageFailure } from "./image-failure.ts";
import { formatImageBytes } from "./image-limits.ts";
import { findPartitionsEnd, parsePartitionTable } from "./partition-table.ts";

/** Where the first volume descriptor of a CD or DVD begins. */
const DESCRIPTOR_AT = 32_768;
const CD_SECTOR_BYTES = 2_048;
/** ISO 9660, and UDF without it. */
const CD_SIGNATURES = ["CD001", "BEA01"].map((magic) => ({ at: DESCRIPTOR_AT + 1, magic }));
const SIGNATURES: readonly { readonly at: number; readonly magic: string }[] = [
  { at: 510, magic: "\x55\xaa" }, // The boot sector of a PC, FAT or NTFS.
  ...[512, 4096].map((at) => ({ at, magic: "EFI PART" })),
  { at: 1080, magic: "\x53\xef" }, // ext2 to ext4
  { at: 0, magic: "XFSB" },
  ...[0, 512, 1024, 1536].map((at) => ({ at, magic: "LABELONE" })), // LVM
  { at: 4096, magic: "\xfc\x4e\x2b\xa9" }, // Linux software RAID
  { at: 4086, magic: "SWAPSPACE2" },
  { at: 1024, magic: "\x10\x20\xf5\xf2" }, // F2FS
  { at: 1024, magic: "\xe2\xe1\xf5\xe0" }, // EROFS
  { at: 0, magic: "hsqs" }, // SquashFS
  { at: 512, magic: "\x57\x45\x56\x82" }, // The disk label of the BSDs.
  ...CD_SIGNATURES,
];
/** A file with one of these extensions that begins with zeros is part of an image, not an empty disk. */
const NON_RAW_EXTENSION = /[.](vmdk|qcow2?|vhdx?|vdi|ova|ovf|iso)$/i;

export function hasBytes(bytes: Uint8Array, at: number, magic: string): boolean {
  return (
    bytes.length >= at + magic.length &&
    Array.from(magic).every((letter, index) => bytes[at + index] === letter.charCodeAt(0))
  );
}

/**
 * Most Linux installers also have a partition table. A disk to which one was written retains the descriptor even after it is
 * partitioned again, but is much larger than the volume that the descriptor states.
 */
export function isCdImage(head: Uint8Array, fileBytes: number): boolean {
  if (
    head.length < DESCRIPTOR_AT + CD_SECTOR_BYTES ||
    !CD_SIGNATURES.some(({ at, magic }) => hasBytes(head, at, magic))
  ) {
    return false;
  }
  const volumeBytes = new DataView(head.buffer, head.byteOffset).getUint32(DESCRIPTOR_AT + 80, true) * CD_SECTOR_BYTES;
  return !hasBytes(head, 510, "\x55\xaa") || fileBytes <= 2 * volumeBytes + 16 * 2 ** 20;
}

/** Whether a disk or a partition begins with a known partition table or file system. */
export const hasDiskSignature = (head: Uint8Array): boolean =>
  SIGNATURES.some(({ at, magic }) => hasBytes(head, at, magic));

/** Throws an {@link ImageFailure} unless the file begins like a disk and is as long as its partitions. */
export function assertRawDisk(head: Uint8Array, fileBytes: number, name: string): void {
  const isEmpty = head.every((byte) => byte === 0) && !NON_RAW_EXTENSION.test(name);
  if (!isEmpty && !hasDiskSignature(head)) {
    throw new ImageFailure(
      "FormatRefused",
      "its format is not recognized, and it does not begin like a disk; if it is a raw disk, add --format raw",
    ).withSubcode("NoSignature");
  }
  const end = findPartitionsEnd(parsePartitionTable(head));
  if (end > fileBytes) {
    throw new ImageFailure(
      "Damaged",
      `its partitions reach to ${formatImageBytes(end)}, and the file has ${formatImageBytes(fileBytes)}: it is truncated, or one of several ` +
        "parts; fetch or join the complete file, or add --format raw if this is intended",
    ).withSubcode("Partitions");
  }
}

export const isUdfOnly = (head: Uint8Array): boolean => hasBytes(head, DESCRIPTOR_AT + 1, "BEA01");

/** Throws an {@link ImageFailure} if the file is shorter than its file system. */
export function assertVolumeFits(volumeBytes: number, fileBytes: number): void {
  if (volumeBytes > fileBytes) {
    throw new ImageFailure(
      "Damaged",
      `its file system has ${formatImageBytes(volumeBytes)}, and the last ${formatImageBytes(volumeBytes - fileBytes)} are missing: ` +
        "it is truncated; fetch the complete file, or add --format raw if this is intended",
    ).withSubcode("Volume");
  }
}

/** The size that a file system at the start of the file states; zero if there is none, or it is unknown. */
export function readVolumeBytes(head: Uint8Array): number {
  const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
  if (head.length >= DESCRIPTOR_AT + 132 && hasBytes(head, DESCRIPTOR_AT, "\x01CD001")) {
    return view.getUint32(DESCRIPTOR_AT + 80, true) * view.getUint16(DESCRIPTOR_AT + 128, true);
  }
  if (head.length < 2_048) {
    return 0;
  }
  // A partitioned disk may still have the superblock of an earlier use.
  if (hasBytes(head, 510, "\x55\xaa")) {
    const isNtfs = hasBytes(head, 3, "NTFS    ") && parsePartitionTable(head).partitions.length === 0;
    return isNtfs ? Number(view.getBigUint64(40, true)) * view.getUint16(11, true) : 0;
  }
  if (hasBytes(head, 0, "XFSB")) {
    return Number(view.getBigUint64(8)) * view.getUint32(4);
  }
  return hasBytes(head, 1080, "\x53\xef") ? view.getUint32(1028, true) * 2 ** (10 + view.getUint32(1048, true)) : 0;
}
