/** Partition tables: the GPT (UEFI specification, chapter 5) for both sector sizes, and the primary entries of an MBR. */

export type Partition = {
  /** A type GUID in lower case, or the two hexadecimal digits of an MBR's type. */
  readonly type: string;
  readonly firstSector: number;
  readonly endSector: number;
  /** Marked for the boot code of the MBR. */
  readonly isActive: boolean;
};

export type PartitionTable = {
  readonly scheme: "gpt" | "mbr";
  /** An MBR does not state it, and has the usual one here. */
  readonly sectorBytes: SectorBytes;
  readonly partitions: readonly Partition[];
  /** Whether the MBR has code, and an active partition. That may be one of a hybrid MBR, which repeats some of the GPT. */
  readonly hasBootCode: boolean;
  readonly hasActivePartition: boolean;
};

export const SECTOR_SIZES = [512, 4096] as const;
export type SectorBytes = (typeof SECTOR_SIZES)[number];

const GPT_SIGNATURE = 0x5452415020494645n; // "EFI PART"
const GPT_HEADER_BYTES = 92;
const GPT_ENTRY_BYTES_MIN = 128;
const LEGACY_BIOS_BOOTABLE = 4;
const BOOT_CODE_BYTES = 440;
const MBR_ENTRIES_AT = [446, 462, 478, 494];
const MBR_ACTIVE = 0x80;
const PROTECTIVE_TYPE = "ee";

/** Lists only the entries within `head`, the start of a disk. A missing or invalid table has none. */
export function parsePartitionTable(head: Uint8Array): PartitionTable {
  const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
  const entries = parseMbr(view);
  const primary = entries.filter(({ type }) => type !== PROTECTIVE_TYPE);
  // A disk that was partitioned again with an MBR may retain its GPT, which nothing reads without the protective entry.
  const isMbrOnly = primary.length > 0 && primary.length === entries.length;
  const sectorBytes = SECTOR_SIZES.find(
    (at) => !isMbrOnly && head.length >= at + GPT_HEADER_BYTES && view.getBigUint64(at, true) === GPT_SIGNATURE,
  );
  const partitions = sectorBytes === undefined ? primary : parseGpt(view, sectorBytes);
  return {
    scheme: sectorBytes === undefined ? "mbr" : "gpt",
    sectorBytes: sectorBytes ?? 512,
    partitions,
    hasBootCode: head.subarray(0, BOOT_CODE_BYTES).some((byte) => byte !== 0),
    hasActivePartition: [...primary, ...partitions].some(({ isActive }) => isActive),
  };
}

/** The smallest size of a disk that has all of the partitions. */
export const findPartitionsEnd = ({ partitions, sectorBytes }: PartitionTable): number =>
  Math.max(0, ...partitions.map(({ endSector }) => endSector)) * sectorBytes;

function parseMbr(view: DataView): readonly Partition[] {
  // A file system without partitions has boot code where the table would be.
  const isTable =
    view.byteLength >= 512 &&
    view.getUint16(510) === 0x55aa &&
    MBR_ENTRIES_AT.every((at) => [0, MBR_ACTIVE].includes(view.getUint8(at)));
  return (isTable ? MBR_ENTRIES_AT : [])
    .filter((at) => view.getUint8(at + 4) !== 0)
    .map((at) => ({
      type: formatHex(view, at, [4]),
      firstSector: view.getUint32(at + 8, true),
      endSector: view.getUint32(at + 8, true) + view.getUint32(at + 12, true),
      isActive: view.getUint8(at) === MBR_ACTIVE,
    }));
}

function parseGpt(view: DataView, sectorBytes: number): readonly Partition[] {
  const tableAt = Number(view.getBigUint64(sectorBytes + 72, true)) * sectorBytes;
  const [count, bytes] = [view.getUint32(sectorBytes + 80, true), view.getUint32(sectorBytes + 84, true)];
  const readable = bytes < GPT_ENTRY_BYTES_MIN ? 0 : Math.min(count, Math.floor((view.byteLength - tableAt) / bytes));
  return Array.from({ length: Math.max(0, readable) }, (_, index) => tableAt + index * bytes)
    .map((at) => ({
      type: GUID_GROUPS.map((group) => formatHex(view, at, group)).join("-"),
      firstSector: Number(view.getBigUint64(at + 32, true)),
      endSector: Number(view.getBigUint64(at + 40, true)) + 1,
      isActive: (view.getUint8(at + 48) & LEGACY_BIOS_BOOTABLE) !== 0,
    }))
    .filter(({ type }) => /[^-0]/.test(type));
}

/** The first three groups of a GUID are little-endian. */
const GUID_GROUPS = [
  [3, 2, 1, 0],
  [5, 4],
  [7, 6],
  [8, 9],
  [10, 11, 12, 13, 14, 15],
];

const formatHex = (view: DataView, at: number, offsets: readonly number[]): string =>
  offsets
    .map((offset) =>
      view
        .getUint8(at + offset)
        .toString(16)
        .padStart(2, "0"),
    )
    .join("");
