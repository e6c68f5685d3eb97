/**
 * The cache record: which disks had their write cache off when a device state was saved. It is stored inside the state, so it
 * belongs to exactly that checkpoint, and travels with it to a standby, a snapshot or a vault.
 *
 * It takes the last 60 bytes of QEMU's section `globalstate`. They are padding, which QEMU saves as zeros and ignores when it loads
 * them. So every QEMU and every release loads such a state. The record is 15 big-endian u32, filled from the end, because QEMU
 * takes its new fields from the start of the padding:
 *
 *   14       "WC1" and the number of write-through disks. 15 means more than fit
 *   13 to 0  the FNV-1a hash of each such disk's device name, as in `query-block`
 *
 * ../memory/shim/write-cache.c writes the same format.
 */
import { CACHE_RECORD_BYTES } from "../memory/shim-layout.ts";

/** The section's name, instance and version. A u32 and 100 bytes follow. */
const SECTION = Buffer.from("\x0bglobalstate\0\0\0\0\0\0\0\x01", "latin1");
const RECORD_END = SECTION.length + 4 + 100;
const MAGIC = 0x574331;
const DISKS_MAX = CACHE_RECORD_BYTES / 4 - 1;

export function hashDeviceName(name: string): number {
  return Buffer.from(name).reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193) >>> 0, 0x811c9dc5);
}

export function encodeCacheRecord(writeThrough: readonly string[]): Buffer {
  const record = Buffer.alloc(CACHE_RECORD_BYTES);
  record.writeUInt32BE(MAGIC * 256 + Math.min(writeThrough.length, DISKS_MAX + 1), 4 * DISKS_MAX);
  for (const [index, name] of writeThrough.slice(0, DISKS_MAX).entries()) {
    record.writeUInt32BE(hashDeviceName(name), 4 * (DISKS_MAX - 1 - index));
  }
  return record;
}

function findRecord(state: Buffer): Buffer | undefined {
  const at = state.length < RECORD_END ? -1 : state.lastIndexOf(SECTION, state.length - RECORD_END);
  return at < 0 ? undefined : state.subarray(at + RECORD_END - CACHE_RECORD_BYTES, at + RECORD_END);
}

/** Returns the bytes of `state` that take a record. Undefined if it has one already, or if this QEMU leaves no space. */
export function findCacheRecordSpace(state: Buffer): Buffer | undefined {
  const space = findRecord(state);
  return space?.every((byte) => byte === 0) === true ? space : undefined;
}

/** Returns the hashes of the write-through disks. Undefined if the state has no complete record. */
export function readCacheRecord(state: Buffer): readonly number[] | undefined {
  const record = findRecord(state);
  const header = record?.readUInt32BE(4 * DISKS_MAX) ?? 0;
  const count = header & 0xff;
  return record === undefined || header >>> 8 !== MAGIC || count > DISKS_MAX
    ? undefined
    : Array.from({ length: count }, (_, index) => record.readUInt32BE(4 * (DISKS_MAX - 1 - index)));
}
