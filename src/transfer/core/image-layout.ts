/**
 * Two-level block mapping shared by qcow2 and VMDK: a directory points to tables, and each table points to the clusters
 * of one range of the disk. Unmapped clusters are zeros.
 */
import { ImageFailure } from "./image-failure.ts";

export type FileRange = { readonly at: number; readonly bytes: number };

/** A range of the disk, and its location in the file. */
export type Extent = FileRange & {
  /** For compressed data the range may extend past the compressed bytes, and past the end of the file. */
  readonly stored: FileRange;
  /** Decompresses the stored bytes; undefined if they are uncompressed. Throws Damaged. */
  readonly unpack?: (stored: Uint8Array) => Uint8Array;
};

export type ImageLayout = {
  readonly directory: FileRange;
  /** How much of the disk a table covers. */
  readonly spanBytes: number;
  readonly tableBytes: number;
  /** Returns each table's file offset; 0 if it is unallocated. */
  parseDirectory(directory: DataView): readonly number[];
  /** Returns the extents that overlap `range`, from the table that maps the disk from offset `tableAt`. */
  parseTable(table: DataView, tableAt: number, range: FileRange): readonly Extent[];
};

/** QEMU's own limit for the directory of a qcow2 file. */
export const DIRECTORY_BYTES_MAX = 32 * 2 ** 20;

export const corruptImageError = (reason: string): ImageFailure =>
  new ImageFailure("Damaged", `it is truncated or damaged: ${reason}; fetch it again, or repair a copy of it`);

/** The entries of a table that touch `range`, each with its disk offset. */
export function listEntries(
  tableAt: number,
  count: number,
  clusterBytes: number,
  range: FileRange,
): readonly { readonly index: number; readonly at: number }[] {
  const first = Math.max(0, Math.floor((range.at - tableAt) / clusterBytes));
  const end = Math.min(count, Math.ceil((range.at + range.bytes - tableAt) / clusterBytes));
  return Array.from({ length: Math.max(0, end - first) }, (_, step) => ({
    index: first + step,
    at: tableAt + (first + step) * clusterBytes,
  }));
}
