/**
 * Disk records: the VM's writes and flushes in their order, as the shim's write ring and a diskBatch frame contain them. Numbers are
 * unsigned and little-endian.
 *
 *   offset  size
 *        0     1  disk
 *        1     1  type: 1 write, 2 flush, 3 flush that the epoch's acknowledgement waits for
 *        2     2  zero
 *        4     4  length of the data that follows; 0 for a flush
 *        8     8  offset of a write. In the ring, a flush has the number of requests on the mirror's socket that it covers
 *
 * A flush means that the earlier writes to its disk are durable before any later write to any disk is applied.
 */
export const DISK_RECORD_BYTES = 16;
const TYPE = { write: 1, flush: 2, awaitedFlush: 3 } as const;

export type DiskRecord =
  | { readonly tag: "diskWrite"; readonly disk: number; readonly offset: number; readonly data: Uint8Array }
  | {
      readonly tag: "diskFlush";
      readonly disk: number;
      readonly isAwaited: boolean;
      readonly socketRequests: number;
    };

/** Parsed records, whose data are views of `bytes`. */
export type DiskBatch = { readonly bytes: Uint8Array; readonly records: readonly DiskRecord[] };

/** Undefined if `bytes` is not a list of whole, valid records. */
export function parseDiskRecords(bytes: Uint8Array): readonly DiskRecord[] | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const records: DiskRecord[] = [];
  let at = 0;
  while (at + DISK_RECORD_BYTES <= bytes.length) {
    const disk = view.getUint8(at);
    const type = view.getUint32(at, true) >>> 8;
    const length = view.getUint32(at + 4, true);
    const offset = view.getUint32(at + 8, true) + view.getUint32(at + 12, true) * 2 ** 32;
    const dataAt = at + DISK_RECORD_BYTES;
    at = dataAt + length;
    if (at > bytes.length || !Number.isSafeInteger(offset + length)) {
      return undefined;
    }
    if (type === TYPE.write && length > 0) {
      const data = new Uint8Array(bytes.buffer, bytes.byteOffset + dataAt, length);
      records.push({ tag: "diskWrite", disk, offset, data });
    } else if ((type === TYPE.flush || type === TYPE.awaitedFlush) && length === 0) {
      records.push({ tag: "diskFlush", disk, isAwaited: type === TYPE.awaitedFlush, socketRequests: offset });
    } else {
      return undefined;
    }
  }
  return at === bytes.length ? records : undefined;
}

export function createFlushBatch(disks: readonly number[]): DiskBatch {
  const bytes = new Uint8Array(disks.length * DISK_RECORD_BYTES);
  disks.forEach((disk, index) => bytes.set([disk, TYPE.flush], index * DISK_RECORD_BYTES));
  return { bytes, records: disks.map((disk) => ({ tag: "diskFlush", disk, isAwaited: false, socketRequests: 0 })) };
}

/** Sets the type of every flush in the batch's bytes. */
export function markFlushes({ bytes, records }: DiskBatch, areAwaited: boolean): void {
  let at = 0;
  for (const record of records) {
    if (record.tag === "diskFlush") {
      bytes[at + 1] = areAwaited ? TYPE.awaitedFlush : TYPE.flush;
    }
    at += DISK_RECORD_BYTES + (record.tag === "diskWrite" ? record.data.length : 0);
  }
}
