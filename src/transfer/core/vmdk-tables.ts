/** The tables of a VMDK (VMware's "Virtual Disk Format", sparse extent), whose header vmdk-header.ts has accepted. */
import { DIRECTORY_BYTES_MAX, type Extent, type ImageLayout, listEntries, corruptImageError } from "./image-layout.ts";
import { inflateZlib } from "./inflate.ts";
import { hasBytes } from "./raw-disk.ts";

const SECTOR_BYTES = 512;
/** A VMDK that was written as a stream ends in a marker, a second header that says where the directory is, and another marker. */
export const VMDK_END_BYTES = 3 * SECTOR_BYTES;
const DIRECTORY_AT_END = 2n ** 64n - 1n;
const HAS_ZERO_GRAINS = 4;
const HAS_MARKERS = 2 ** 17;
const MARKER_BYTES = 12;
const GRAIN_BYTES_MAX = 2 * 2 ** 20;
const ENTRIES_MAX = 512;

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);

/** `end` is the last {@link VMDK_END_BYTES} of the file. Throws an ImageFailure. */
export function parseVmdkLayout(head: Uint8Array, end: Uint8Array, virtualBytes: number): ImageLayout {
  const header = chooseHeader(head, end);
  const flags = header.getUint32(8, true);
  const grainBytes = Number(header.getBigUint64(20, true)) * SECTOR_BYTES;
  const count = header.getUint32(44, true);
  const tables = Math.ceil(virtualBytes / (count * grainBytes));
  if (grainBytes > GRAIN_BYTES_MAX || count > ENTRIES_MAX || 4 * tables > DIRECTORY_BYTES_MAX) {
    throw corruptImageError("its header has invalid grain or table sizes");
  }
  const isCompressed = header.getUint16(77, true) === 1;
  const hasMarkers = (flags & HAS_MARKERS) !== 0;
  const describeGrain = (at: number, sector: number): Extent => {
    const bytes = Math.min(grainBytes, virtualBytes - at);
    // Only its marker has the length of a compressed grain, and incompressible data grows slightly.
    const stored = { at: sector * SECTOR_BYTES, bytes: isCompressed ? 2 * grainBytes : bytes };
    const unpack = (compressed: Uint8Array): Uint8Array => {
      const content = new Uint8Array(grainBytes);
      return content.subarray(0, inflateZlib(compressed.subarray(hasMarkers ? MARKER_BYTES : 0), content));
    };
    return { at, bytes, stored, ...(isCompressed ? { unpack } : {}) };
  };
  const sectorMin = (flags & HAS_ZERO_GRAINS) === 0 ? 1 : 2;
  return {
    directory: { at: Number(header.getBigUint64(56, true)) * SECTOR_BYTES, bytes: 4 * tables },
    spanBytes: count * grainBytes,
    tableBytes: 4 * count,
    parseDirectory: (directory) =>
      Array.from({ length: tables }, (_, index) => directory.getUint32(4 * index, true) * SECTOR_BYTES),
    parseTable: (table, tableAt, range) =>
      listEntries(tableAt, count, grainBytes, range).flatMap(({ index, at }) => {
        const sector = table.getUint32(4 * index, true);
        return sector < sectorMin ? [] : [describeGrain(at, sector)];
      }),
  };
}

function chooseHeader(head: Uint8Array, end: Uint8Array): DataView {
  const header = viewOf(head);
  if (header.getBigUint64(56, true) !== DIRECTORY_AT_END) {
    return header;
  }
  if (end.length < VMDK_END_BYTES || !hasBytes(end, SECTOR_BYTES, "KDMV")) {
    throw corruptImageError("the footer that says where its tables are is missing");
  }
  const footer = viewOf(end.subarray(SECTOR_BYTES));
  if (footer.getBigUint64(12, true) !== header.getBigUint64(12, true)) {
    throw corruptImageError("its header and its footer give different sizes");
  }
  return footer;
}
