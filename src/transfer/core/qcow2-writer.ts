/**
 * Encodes the header and all tables of a qcow2 file (version 3). The data clusters follow, so they need not be moved or
 * read again.
 */

/** The size of a cluster of the qcow2 files, and of a grain of the VMDKs, that are written here. */
export const WRITTEN_CLUSTER_BYTES = 64 * 1024;
const TABLE_ENTRIES = WRITTEN_CLUSTER_BYTES / 8;
const COUNTS_PER_CLUSTER = WRITTEN_CLUSTER_BYTES / 2;
const COPIED = 1n << 63n;

/** `present` lists the clusters that follow in the file, in ascending order. */
export function encodeQcow2Start(virtualBytes: number, present: readonly number[]): Uint8Array {
  const tables = [...new Set(present.map((cluster) => Math.floor(cluster / TABLE_ENTRIES)))];
  const directoryEntries = Math.ceil(virtualBytes / WRITTEN_CLUSTER_BYTES / TABLE_ENTRIES);
  const countTableAt = 1 + Math.ceil(directoryEntries / TABLE_ENTRIES);
  const others = countTableAt + tables.length + present.length;
  // The refcount blocks must also cover themselves.
  let counts = 0;
  while (counts * COUNTS_PER_CLUSTER < others + counts + Math.ceil(counts / TABLE_ENTRIES)) {
    counts += 1;
  }
  const countsAt = countTableAt + Math.ceil(counts / TABLE_ENTRIES);
  const tablesAt = countsAt + counts;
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
  start.setBigUint64(48, offsetOf(countTableAt));
  start.setUint32(56, countsAt - countTableAt);
  start.setUint32(96, 4); // A refcount has 2^4 bits.
  start.setUint32(100, 104); // The length of the header.
  for (let index = 0; index < counts; index += 1) {
    putEntry(countTableAt, index, offsetOf(countsAt + index));
  }
  for (let cluster = 0; cluster < contentAt + present.length; cluster += 1) {
    start.setUint16(countsAt * WRITTEN_CLUSTER_BYTES + 2 * cluster, 1);
  }
  const places = new Map(tables.map((table, index) => [table, tablesAt + index]));
  for (const [table, place] of places) {
    putEntry(1, table, offsetOf(place) | COPIED);
  }
  for (const [index, cluster] of present.entries()) {
    putEntry(
      places.get(Math.floor(cluster / TABLE_ENTRIES)) ?? 0,
      cluster % TABLE_ENTRIES,
      offsetOf(contentAt + index) | COPIED,
    );
  }
  return new Uint8Array(start.buffer);
}
