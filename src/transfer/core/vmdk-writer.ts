/**
 * Writes a stream-optimized VMDK: header and descriptor, compressed grains with a table after each 32 MiB of the disk,
 * then the directory and footer. Each grain records its position, so grains can be compressed in any order and joined
 * later.
 */
import { WRITTEN_CLUSTER_BYTES } from "./qcow2-writer.ts";

const SECTOR_BYTES = 512;
const GRAIN_SECTORS = WRITTEN_CLUSTER_BYTES / SECTOR_BYTES;
const TABLE_ENTRIES = 512;
const START_SECTORS = 128;
const DESCRIPTOR_SECTORS = 20;
const MARKERS = { end: 0, table: 1, directory: 2, footer: 3 } as const;

const countSectors = (bytes: number): number => Math.ceil(bytes / SECTOR_BYTES);

/** `compressed` is the zlib-compressed content of the grain. */
export function encodeGrain(grain: number, compressed: Uint8Array): Uint8Array {
  const stored = new Uint8Array(countSectors(12 + compressed.length) * SECTOR_BYTES);
  const marker = new DataView(stored.buffer);
  marker.setBigUint64(0, BigInt(grain * GRAIN_SECTORS), true);
  marker.setUint32(8, compressed.length, true);
  stored.set(compressed, 12);
  return stored;
}

/** Some clusters of a disk as they are stored, one after another in `content`. */
export type StoredClusters<Content> = {
  /** The number of the first cluster. */
  readonly first: number;
  /** The bytes that each cluster takes in `content`; 0 for one that is zeros and left out. */
  readonly sizes: readonly number[];
  readonly content: Content;
};

/** Lists the parts of the file. `runs` come from {@link encodeGrain} in ascending order, and none may span two tables. */
export function listVmdkParts<Content>(
  virtualBytes: number,
  runs: readonly StoredClusters<Content>[],
): readonly (Uint8Array | Content)[] {
  const capacity = countSectors(virtualBytes);
  const start = new Uint8Array(START_SECTORS * SECTOR_BYTES);
  start.set(encodeHeader(capacity, -1));
  start.set(new TextEncoder().encode(formatDescriptor(capacity)), SECTOR_BYTES);
  const parts: (Uint8Array | Content)[] = [start];
  const directory = new DataView(
    new ArrayBuffer(countSectors(4 * Math.ceil(capacity / GRAIN_SECTORS / TABLE_ENTRIES)) * SECTOR_BYTES),
  );
  let sector = START_SECTORS;
  /** Returns the sector at which `content` starts. */
  const addMarked = (type: number, content: Uint8Array): number => {
    const marker = new DataView(new ArrayBuffer(SECTOR_BYTES));
    marker.setBigUint64(0, BigInt(content.length / SECTOR_BYTES), true);
    marker.setUint32(12, type, true);
    parts.push(new Uint8Array(marker.buffer), content);
    const at = sector + 1;
    sector = at + content.length / SECTOR_BYTES;
    return at;
  };
  for (const [index, tableRuns] of Map.groupBy(runs, ({ first }) => Math.floor(first / TABLE_ENTRIES))) {
    const table = new DataView(new ArrayBuffer(4 * TABLE_ENTRIES));
    for (const { first, sizes, content } of tableRuns) {
      parts.push(content);
      for (const [step, bytes] of sizes.entries()) {
        table.setUint32(4 * ((first + step) % TABLE_ENTRIES), bytes === 0 ? 0 : sector, true);
        sector += bytes / SECTOR_BYTES;
      }
    }
    directory.setUint32(4 * index, addMarked(MARKERS.table, new Uint8Array(table.buffer)), true);
  }
  const directoryAt = addMarked(MARKERS.directory, new Uint8Array(directory.buffer));
  addMarked(MARKERS.footer, encodeHeader(capacity, directoryAt));
  addMarked(MARKERS.end, new Uint8Array(0));
  return parts;
}

/** A `directoryAt` of -1 says that the footer has it. */
function encodeHeader(capacity: number, directoryAt: number): Uint8Array {
  const bytes = new Uint8Array(SECTOR_BYTES);
  const header = new DataView(bytes.buffer);
  bytes.set(new TextEncoder().encode("KDMV"));
  header.setUint32(4, 3, true);
  header.setUint32(8, 0x30001, true); // Flags: compressed grains, markers, and a valid newline test.
  header.setBigUint64(12, BigInt(capacity), true);
  header.setBigUint64(20, BigInt(GRAIN_SECTORS), true);
  header.setBigUint64(28, 1n, true);
  header.setBigUint64(36, BigInt(DESCRIPTOR_SECTORS), true);
  header.setUint32(44, TABLE_ENTRIES, true);
  header.setBigInt64(56, BigInt(directoryAt), true);
  header.setBigUint64(64, BigInt(START_SECTORS), true);
  bytes.set(new TextEncoder().encode("\n \r\n"), 73);
  header.setUint16(77, 1, true); // deflate
  return bytes;
}

const formatDescriptor = (capacity: number): string => `# Disk DescriptorFile
version=1
CID=7e5b80a7
parentCID=ffffffff
createType="streamOptimized"

# Extent description
RW ${capacity} SPARSE "disk.vmdk"

# The Disk Data Base
#DDB

ddb.virtualHWVersion = "4"
ddb.geometry.cylinders = "${Math.floor(capacity / (255 * 63))}"
ddb.geometry.heads = "255"
ddb.geometry.sectors = "63"
ddb.adapterType = "lsilogic"
ddb.toolsVersion = "2147483647"
`;
