/**
 * Where the content of a disk is in its image. qcow2 and VMDK are alike in this: a directory names tables, and a table names the
 * clusters of its stretch of the disk. What no table names is zeros.
 */
import { ImageFailure } from "./image-failure.ts";

export type FileRange = { readonly at: number; readonly bytes: number };

/** `bytes` of the disk from `at` on, which stand in the file at `stored`. */
export type Extent = FileRange & {
  /** Where it is packed, the range may reach further than the packed bytes, and beyond the end of the file. */
  readonly stored: FileRange;
  /** Makes the content of the stored bytes; undefined where they are the content. Throws Damaged. */
  readonly unpack?: (stored: Uint8Array) => Uint8Array;
};

export type ImageLayout = {
  readonly directory: FileRange;
  /** How much of the disk a table covers. */
  readonly spanBytes: number;
  readonly tableBytes: number;
  /** The place of each table in the file; 0 where there is none. */
  parseDirectory(directory: DataView): readonly number[];
  /** The extents of the table that begins at `tableAt` of the disk, as far as they touch the range `wanted` of the disk. */
  parseTable(table: DataView, tableAt: number, wanted: FileRange): readonly Extent[];
};

/** QEMU's own limit for the directory of a qcow2 file. */
export const DIRECTORY_BYTES_MAX = 32 * 2 ** 20;

export const refuseDamaged = (why: string): ImageFailure =>
  new ImageFailure("Damaged", `it is cut off or damaged: ${why}; fetch it again, or repair a copy of it`);

/** The entries of a table that touch `wanted`, each with its place in the disk. */
export function listEntries(
  tableAt: number,
  count: number,
  clusterBytes: number,
  wanted: FileRange,
): readonly { readonly index: number; readonly at: number }[] {
  const first = Math.max(0, Math.floor((wanted.at - tableAt) / clusterBytes));
  const end = Math.min(count, Math.ceil((wanted.at + wanted.bytes - tableAt) / clusterBytes));
  return Array.from({ length: Math.max(0, end - first) }, (_, step) => ({
    index: first + step,
    at: tableAt + (first + step) * clusterBytes,
  }));
}
