/**
 * Encodes the header and all tables of a qcow2 file (version 3). The data clusters follow, so they need not be moved or
 * read again.
 */

/** The size of a cluster of the qcow2 files, and of a grain of the VMDKs, that are written here. */
export const WRITTEN_CLUSTER_BYTES = 64 * 1024;
const TABLE_ENTRIES = WRITTEN_CLUSTER_BYTES / 8;
const REFCOUNTS_PER_CLUSTER = WRITTEN_CLUSTER_BYTES / 2;
const COPIED = 1n << 63n;

/** `present` lists the clusters that follow in the file, in ascending order. */
export function encodeQcow2Start(virtualBytes: number, present: readonly number[]): Uint8Array {
  const tables = [...new Set(present.map((cluster) => Math.floor(cluster / TABLE_ENTRIES)))];
  const directoryEntries = Math.ceil(virtualBytes / WRITTEN_CLUSTER_BYTES / TABLE_ENTRIES);
  const refcountTableAt = 1 + Math.ceil(directoryEntries / TABLE_ENTRIES);
  const others = refcountTableAt + tables.length + present.length;
  // The refcount blocks must also cover themselves.
  let refcountBlocks = 0;
  while (refcountBlocks * REFCOUNTS_PER_CLUSTER < others + refcountBlocks + Math.ceil(refcountBlocks / TABLE_ENTRIES)) {
    refcountBlocks += 1;
  }
  const refcountBlocksAt = refcountTableAt + Math.ceil(refcountBlocks / TABLE_ENTRIES);
  const tablesAt = refcountBlocksAt + refcountBlocks;
  const contentAt = tablesAt + tables.length;
  const start = new DataView(new ArrayBuffer(contentAt * WRITTEN_CLUSTER_BYTES));
  const offsetOf = (cluster: number): bigint => BigInt(cluster * WRITTEN_CLUSTER_BYTES);
  const putEntry = (tableAt: number, index: number, entry: bigint): void => {
    start.setBigUint64(tableAt * WRITTEN_CLUSTER_BYTES + 8 * index, entry);
  };
  start.setUint32(0, 0x514649fb); // QFI\xfb
  start.setUint32(4, 3);
  start.setUint32(20, Math.log2(WRITTEN_CLUSTER_BYTES));
  start.setBigUint64(24, BigInt(Math.ceil(virtualBytes / 512) * 512));
  start.setUint32(36, directoryEntries);
  start.setBigUint64(40, offsetOf(1));
  start.setBigUint64(48, offsetOf(refcountTableAt));
  start.setUint32(56, refcountBlocksAt - refcountTableAt);
  start.setUint32(96, 4); // A refcount has 2^4 bits.
  start.setUint32(100, 104); // The length of the header.
  for (let index = 0; index < refcountBlocks; index += 1) {
    putEntry(refcountTableAt, index, offsetOf(refcountBlocksAt + index));
  }
  for (let cluster = 0; cluster < contentAt + present.length; cluster += 1) {
    start.setUint16(refcountBlocksAt * WRITTEN_CLUSTER_BYTES + 2 * cluster, 1);
  }
  const positions = new Map(tables.map((table, index) => [table, tablesAt + index]));
  for (const [table, position] of positions) {
    putEntry(1, table, offsetOf(position) | COPIED);
  }
  for (const [index, cluster] of present.entries()) {
    putEntry(
      positions.get(Math.floor(cluster / TABLE_ENTRIES)) ?? 0,
      cluster % TABLE_ENTRIES,
      offsetOf(contentAt + index) | COPIED,
    );
  }
  return new Uint8Array(start.buffer);
}
