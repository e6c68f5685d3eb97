/** The virtual hardware that a disk's content needs, as far as its partitions show. */
import { findPartitionsEnd, type PartitionTable, type SectorBytes } from "./partition-table.ts";
import { hasBytes, hasDiskSignature } from "./raw-disk.ts";

export type DiskTraits = {
  /** UEFI can boot the disk, and a BIOS cannot. */
  readonly needsEfi: boolean;
  /** False for a disk with nothing but data. */
  readonly mayBoot: boolean;
  readonly isWindows: boolean;
  readonly sectorBytes: SectorBytes;
};

/** The first bytes of partitions, by their offset on the disk. */
export type PartitionHeads = ReadonlyMap<number, Uint8Array>;

const EFI_SYSTEM = ["c12a7328-f81f-11d2-ba4b-00a0c93ec93b", "ef"];
/** GRUB's BIOS boot partition, and FreeBSD's. */
const BIOS_BOOT = ["21686148-6449-6e6f-744e-656564454649", "83bd6b9d-7f41-11dc-be0b-001560b84f0f"];
/** Only Windows creates these: the reserved partition, the recovery environment, and dynamic disks. */
const WINDOWS_ONLY = [
  ...["e3c9e316-0b5c-4db8-817d-f92df00215ae", "de94bba4-06d1-4d40-a16a-bfd50179d6ac"],
  ...["af9b60a0-1431-4f62-bc68-3311714a69ad", "27", "42"],
];
/** Older Linux installers used this type too, so its file system decides. */
const BASIC_DATA = "ebd0a0a2-b9e5-4433-87c0-68b6b72699c7";
const MBR_NTFS = "07";
/** These belong to no operating system: FAT, and the extended partitions of an MBR. */
const NEUTRAL = [...EFI_SYSTEM, "06", "0b", "0c", "0e", "05", "0f"];
const PROBED_PARTITIONS_MAX = 4;

/** The offsets on the disk whose content {@link findDiskTraits} needs. */
export function listProbeOffsets(table: PartitionTable, diskBytes: number): readonly number[] {
  const { scheme, partitions, sectorBytes } = table;
  if (scheme === "gpt") {
    const basic = partitions.filter(({ type }) => type === BASIC_DATA).slice(0, PROBED_PARTITIONS_MAX);
    return basic.map(({ firstSector }) => firstSector * sectorBytes);
  }
  const mayHaveLargeSectors = findPartitionsEnd({ ...table, sectorBytes: 4096 }) <= diskBytes;
  return mayHaveLargeSectors ? partitions.flatMap(({ firstSector }) => [firstSector * 512, firstSector * 4096]) : [];
}

export function findDiskTraits(table: PartitionTable, heads: PartitionHeads): DiskTraits {
  const isWindows = hasType(table, WINDOWS_ONLY) || hasWindowsVolume(table, heads);
  // Windows writes its boot code to every disk, but that needs an active partition.
  const mayBootWithBios = bootsWithBios(table) && (table.hasActivePartition || !isWindows || hasType(table, BIOS_BOOT));
  return {
    mayBoot: hasType(table, EFI_SYSTEM) || mayBootWithBios,
    needsEfi: hasType(table, EFI_SYSTEM) && !bootsWithBios(table),
    isWindows,
    sectorBytes: table.scheme === "gpt" ? table.sectorBytes : findMbrSectorBytes(table, heads),
  };
}

const hasType = ({ partitions }: PartitionTable, types: readonly string[]): boolean =>
  partitions.some(({ type }) => types.includes(type));

/** Boot code alone proves nothing on a GPT, because Windows and parted write it to every disk. */
const bootsWithBios = (table: PartitionTable): boolean =>
  table.hasBootCode && (table.scheme === "mbr" || table.hasActivePartition || hasType(table, BIOS_BOOT));

/** NTFS beside the partitions of another system only holds data, unless it is the active partition. */
function hasWindowsVolume({ partitions, sectorBytes }: PartitionTable, heads: PartitionHeads): boolean {
  const ntfs = partitions.filter(({ type, firstSector }) => {
    const head = heads.get(firstSector * sectorBytes) ?? new Uint8Array(0);
    const isNtfs = hasBytes(head, 3, "NTFS    ") || hasBytes(head, 3, "-FVE-FS-"); // BitLocker
    return type === MBR_NTFS || (type === BASIC_DATA && isNtfs);
  });
  const isAlone = partitions.every((partition) => ntfs.includes(partition) || NEUTRAL.includes(partition.type));
  return ntfs.some(({ isActive }) => isActive || isAlone);
}

/** The partitions begin where the file systems are. */
function findMbrSectorBytes({ partitions }: PartitionTable, heads: PartitionHeads): SectorBytes {
  const fits = (sectorBytes: SectorBytes): boolean =>
    partitions.some(({ firstSector }) => hasDiskSignature(heads.get(firstSector * sectorBytes) ?? new Uint8Array(0)));
  return fits(4096) && !fits(512) ? 4096 : 512;
}
