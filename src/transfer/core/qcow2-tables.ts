/** Parses the L1 and L2 tables of a qcow2 file (QEMU's docs/interop/qcow2.txt) that qcow2-header.ts has accepted. */
import { ImageFailure } from "./image-failure.ts";
import { DIRECTORY_BYTES_MAX, type Extent, type ImageLayout, listEntries, corruptImageError } from "./image-layout.ts";
import { inflate } from "./inflate.ts";

const COMPRESSION_TYPE_BIT = 8n;
const EXTENDED_L2_BIT = 16n;
const OFFSET_MASK = 0x00ff_ffff_ffff_fe00n;
const COPIED = 1n << 63n;
const COMPRESSED = 1n << 62n;
const ZEROS = 1n;
const SUBCLUSTERS = 32;
const SECTOR_BYTES = 512;

type Geometry = { readonly clusterBytes: number; readonly virtualBytes: number };

/** Throws an {@link ImageFailure}. */
export function parseQcow2Layout(head: Uint8Array, virtualBytes: number): ImageLayout {
  const header = new DataView(head.buffer, head.byteOffset, head.byteLength);
  const features = header.getUint32(4) === 3 ? header.getBigUint64(72) : 0n;
  if ((features & COMPRESSION_TYPE_BIT) !== 0n) {
    throw new ImageFailure(
      "FormatRefused",
      "it is compressed with zstd, which only `kubectl twinrun import` unpacks; use that, or convert it first: qemu-img convert -f qcow2 -O qcow2 FILE NEW.qcow2",
    );
  }
  const clusterBytes = 2 ** header.getUint32(20);
  const geometry = { clusterBytes, virtualBytes };
  const entryBytes = (features & EXTENDED_L2_BIT) === 0n ? 8 : 16;
  const count = clusterBytes / entryBytes;
  const tables = Math.ceil(virtualBytes / (count * clusterBytes));
  if (tables > header.getUint32(36) || 8 * tables > DIRECTORY_BYTES_MAX) {
    throw corruptImageError("its L1 table does not fit the size of its disk");
  }
  return {
    directory: { at: parseOffset(header.getBigUint64(40), 0n, geometry), bytes: 8 * tables },
    spanBytes: count * clusterBytes,
    tableBytes: clusterBytes,
    parseDirectory: (directory) =>
      Array.from({ length: tables }, (_, index) => parseOffset(directory.getBigUint64(8 * index), COPIED, geometry)),
    parseTable: (table, tableAt, range) =>
      listEntries(tableAt, count, clusterBytes, range).flatMap(({ index, at }) => {
        const entry = table.getBigUint64(index * entryBytes);
        if ((entry & COMPRESSED) !== 0n) {
          return [parseCompressed(entry, at, geometry)];
        }
        return entryBytes === 8
          ? parsePlain(entry, at, geometry)
          : parseSubclusters(entry, table.getBigUint64(index * entryBytes + 8), at, geometry);
      }),
  };
}

/** `flags` are the bits that may be set beside the offset. */
function parseOffset(entry: bigint, flags: bigint, { clusterBytes }: Geometry): number {
  const offset = Number(entry & OFFSET_MASK);
  if ((entry & ~(OFFSET_MASK | flags)) !== 0n || offset % clusterBytes !== 0) {
    throw corruptImageError("a table has an invalid cluster offset");
  }
  return offset;
}

function listPlain(at: number, fileAt: number, bytesMax: number, { virtualBytes }: Geometry): readonly Extent[] {
  const bytes = Math.min(bytesMax, virtualBytes - at);
  return bytes > 0 ? [{ at, bytes, stored: { at: fileAt, bytes } }] : [];
}

function parsePlain(entry: bigint, at: number, geometry: Geometry): readonly Extent[] {
  const fileAt = parseOffset(entry, COPIED | ZEROS, geometry);
  return fileAt === 0 || (entry & ZEROS) !== 0n ? [] : listPlain(at, fileAt, geometry.clusterBytes, geometry);
}

/** The low half of `bitmap` says which parts of the cluster are in the file, the high half which are zeros. */
function parseSubclusters(entry: bigint, bitmap: bigint, at: number, geometry: Geometry): readonly Extent[] {
  const fileAt = parseOffset(entry, COPIED | ZEROS, geometry);
  const [present, zeros] = [Number(bitmap & 0xffff_ffffn), Number(bitmap >> 32n)];
  if ((present & zeros) !== 0 || (fileAt === 0 && present !== 0)) {
    throw corruptImageError("a table has an inconsistent subcluster bitmap");
  }
  const bytes = geometry.clusterBytes / SUBCLUSTERS;
  return Array.from({ length: present === 0 ? 0 : SUBCLUSTERS }, (_, part) => part)
    .filter((part) => ((present >>> part) & 1) === 1)
    .flatMap((part) => listPlain(at + part * bytes, fileAt + part * bytes, bytes, geometry));
}

function parseCompressed(entry: bigint, at: number, { clusterBytes, virtualBytes }: Geometry): Extent {
  const offsetBits = 70 - Math.log2(clusterBytes);
  const fileAt = Number(BigInt.asUintN(offsetBits, entry));
  const sectors = Number(BigInt.asUintN(62, entry) >> BigInt(offsetBits)) + 1;
  return {
    at,
    bytes: Math.min(clusterBytes, virtualBytes - at),
    stored: { at: fileAt, bytes: sectors * SECTOR_BYTES - (fileAt % SECTOR_BYTES) },
    unpack: (stored) => {
      const content = new Uint8Array(clusterBytes);
      return content.subarray(0, inflate(stored, content));
    },
  };
}
