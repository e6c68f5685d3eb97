/**
 * Wire format between a guest's engines, with its limits and encoders. The decoder is in frame-decoder.ts.
 *
 * A connection carries frames one after another in both directions; a frame is a header and its payload. All numbers
 * are unsigned and little-endian.
 *
 *   offset  size  header
 *        0     2  magic, the letters "TW"
 *        2     1  PROTOCOL_VERSION; any other number ends the connection
 *        3     1  type, see below
 *        4     2  flags; bit 0, of pages only: the data is one zstd frame and `rawBytes` is present; all others 0
 *        6     2  bits 32..47 of the epoch
 *        8     4  bits 0..31 of the epoch
 *       12     4  length of the payload in bytes
 *
 *   type                epoch  payload
 *    1 message              0  JSON of a {@link Message}, UTF-8, see message-codec.ts
 *    2 pages             >= 0  u32 runCount, [u32 rawBytes,] u32 starts[runCount], u32 counts[runCount], page bytes
 *    3 zeroPages         >= 0  u32 runCount, u32 starts[runCount], u32 counts[runCount]
 *    4 diskWrite         >= 0  u8 disk, 7 zero bytes, u64 offset, data
 *    5 diskZero          >= 0  u8 disk, 7 zero bytes, u64 offset, u64 bytes
 *    6 deviceState        > 0  data
 *    7 epochEnd           > 0  u32 pageCount, u32 diskRecords, u64 bytes, u32 deviceStateBytes
 *    8 diskHashes           0  u8 disk, 3 zero bytes, u32 firstGranule, u32 count, 16 bytes per granule (from the standby)
 *    9 diskHashesWanted     0  u8 disk, 3 zero bytes, u32 granuleBytes
 *   10 diskHashesEnd        0  u8 disk, 3 zero bytes                                                    (from the standby)
 *   11 bulkEnd              0  nothing
 *   12 pageDeltas         > 0  u32 pageCount, u32 pages[pageCount], u64 masks[pageCount], 64 bytes per set bit
 *   13 stateDelta         > 0  u32 rawBytes, u32 masks[ceil(rawBytes / 2048)], 64 bytes per set bit
 *   14 verifyWanted       > 0  u32 area, u64 offset, u64 bytes
 *   15 verifyHashes       > 0  u32 area, u64 offset, 16 bytes per unit                                      (from the standby)
 *   16 recoveryPoint      > 0  the id of a point that the vault has, ASCII
 *   17 guestFreeze       >= 0  u8 index into `FREEZE_TAGS`, text in UTF-8
 *   24 diskGrow           > 0  as diskZero: the range that is added at the end of the disk
 *   25 diskTrim          >= 0  as diskZero, but the range may have any content afterwards
 *   26 diskBatch         >= 0  writes and flushes, see disk-records.ts
 *
 * The epoch is the one whose state the frame is part of; 0 is the bulk copy before the first. 32 bits would be used up
 * within a year at 200 checkpoints a second. A run is `counts[i]` guest pages from global page number `starts[i]`; page
 * bytes follow in the order of the runs, 4096 each. Runs may overlap: later data in the stream wins. A delta is
 * relative to the stream's previous content of that page or of the device state: bit i of a mask (the lowest is 0) means
 * that the i-th block of 64 bytes is included; blocks follow in the order of their bits. Device state has `rawBytes` as
 * before; its last block is padded with arbitrary bytes. `bytes` of
 * epochEnd is the sum of the payload lengths of the epoch's other frames, so that a standby detects a frame that its
 * primary never sent. Anything not described here is an error; unknown data is never skipped.
 *
 * A diskWrite to disk 254 replaces the UEFI variables, and one to disk 255 the permanent state of the TPM.
 *
 * bulkEnd: the disks are copied. All later disk frames of epoch 0 are the guest's writes and firmware changes in their order, so
 * the standby's volumes can boot wherever the stream ends. It is repeated after the memory. The standby returns each one when it
 * has applied everything before it.
 *
 * verifyWanted requests hashes of the standby's state at that epoch, and is not part of it. Area 0 is all memory pages, in
 * units of a page; area n is disk n - 1, in units of 64 KiB. The response starts at the same offset, with as many hashes as there
 * was time for before a later epoch changed the rest; at least one.
 *
 * recoveryPoint: the vault has a complete point of the disks at the end of that epoch. Either side sends it. It is not part of
 * the epoch either; replication/engine/journal/sender-role.ts describes its effect.
 * A standby also sends it before the vault has confirmed the point, with "?" in front of the id.
 *
 * guestFreeze: the guest's file systems are frozen for a recovery point; replication/core/journal/freeze.ts has the protocol.
 */
import { assert } from "../../lib/assert.ts";
import { countSetBits } from "../../lib/bits.ts";
import { DISK_RECORD_BYTES, type DiskRecord } from "./disk-records.ts";
import { encodeMessageText } from "./message-codec.ts";
import { type Message, PROTOCOL_VERSION } from "./messages.ts";
import { FREEZE_REASON_MAX, type FreezeMessage } from "./journal/freeze.ts";

export const HEADER_BYTES = 16;
export const MAGIC = 0x5754;
export const FLAG_COMPRESSED = 1;
/** The unit of guest memory on the wire, whatever pages the host or the guest use. */
export const WIRE_PAGE_BYTES = 4096;
/** The unit of a delta: a cache line. */
export const WIRE_BLOCK_BYTES = 64;
/** Bytes covered by one 32-bit mask of a stateDelta. */
export const STATE_MASK_BYTES = 32 * WIRE_BLOCK_BYTES;
export const DISK_HASH_BYTES = 16;

export const FRAME_TYPES = {
  message: 1,
  pages: 2,
  zeroPages: 3,
  diskWrite: 4,
  diskZero: 5,
  deviceState: 6,
  epochEnd: 7,
  diskHashes: 8,
  diskHashesWanted: 9,
  diskHashesEnd: 10,
  bulkEnd: 11,
  pageDeltas: 12,
  stateDelta: 13,
  verifyWanted: 14,
  verifyHashes: 15,
  recoveryPoint: 16,
  guestFreeze: 17,
  diskGrow: 24,
  diskTrim: 25,
  diskBatch: 26,
} as const;
export type FrameTag = keyof typeof FRAME_TYPES;

// Senders split larger data, so a peer cannot make the other side reserve more memory than one of these limits.
export const MESSAGE_BYTES_MAX = 64 * 1024;
export const PAGES_PER_FRAME_MAX = 16 * 1024;
export const ZERO_RUNS_PER_FRAME_MAX = 128 * 1024;
export const DISK_WRITE_BYTES_MAX = 40 * 1024 * 1024;
const DISK_BATCH_BYTES_MAX = 4 * 1024 * 1024;
export const DEVICE_STATE_BYTES_MAX = 64 * 1024 * 1024;
export const DISK_HASHES_PER_FRAME_MAX = 64 * 1024;
export const VERIFIED_UNITS_MAX = 16 * 1024;
export const POINT_ID_BYTES_MAX = 256;
export const FREEZE_TAGS = ["freeze", "thaw", "frozen", "thawed"] as const;

/** Shortest and longest payload of each type. */
export const PAYLOAD_LIMITS: Readonly<Record<FrameTag, { readonly minBytes: number; readonly maxBytes: number }>> = {
  message: { minBytes: 2, maxBytes: MESSAGE_BYTES_MAX },
  pages: { minBytes: 4 + 8 + 1, maxBytes: 8 + PAGES_PER_FRAME_MAX * (8 + WIRE_PAGE_BYTES) },
  zeroPages: { minBytes: 4 + 8, maxBytes: 4 + 8 * ZERO_RUNS_PER_FRAME_MAX },
  diskWrite: { minBytes: 16 + 1, maxBytes: 16 + DISK_WRITE_BYTES_MAX },
  diskZero: { minBytes: 24, maxBytes: 24 },
  diskTrim: { minBytes: 24, maxBytes: 24 },
  diskBatch: { minBytes: DISK_RECORD_BYTES, maxBytes: DISK_BATCH_BYTES_MAX },
  diskGrow: { minBytes: 24, maxBytes: 24 },
  deviceState: { minBytes: 1, maxBytes: DEVICE_STATE_BYTES_MAX },
  epochEnd: { minBytes: 20, maxBytes: 20 },
  diskHashes: { minBytes: 12 + DISK_HASH_BYTES, maxBytes: 12 + DISK_HASHES_PER_FRAME_MAX * DISK_HASH_BYTES },
  diskHashesWanted: { minBytes: 8, maxBytes: 8 },
  diskHashesEnd: { minBytes: 4, maxBytes: 4 },
  bulkEnd: { minBytes: 0, maxBytes: 0 },
  pageDeltas: {
    minBytes: 4 + 12 + WIRE_BLOCK_BYTES,
    maxBytes: 4 + PAGES_PER_FRAME_MAX * (12 + WIRE_PAGE_BYTES),
  },
  stateDelta: {
    minBytes: 4 + 4,
    maxBytes: 4 + (DEVICE_STATE_BYTES_MAX / STATE_MASK_BYTES) * 4 + DEVICE_STATE_BYTES_MAX,
  },
  verifyWanted: { minBytes: 20, maxBytes: 20 },
  verifyHashes: { minBytes: 12 + DISK_HASH_BYTES, maxBytes: 12 + VERIFIED_UNITS_MAX * DISK_HASH_BYTES },
  recoveryPoint: { minBytes: 1, maxBytes: POINT_ID_BYTES_MAX },
  guestFreeze: { minBytes: 1, maxBytes: 1 + 4 * FREEZE_REASON_MAX },
};

const IN_ANY_EPOCH: ReadonlySet<FrameTag> = new Set<FrameTag>([
  "pages",
  "zeroPages",
  "diskWrite",
  "diskZero",
  "diskTrim",
  "diskBatch",
  "guestFreeze",
]);
const IN_NUMBERED_EPOCH: ReadonlySet<FrameTag> = new Set<FrameTag>([
  "deviceState",
  "epochEnd",
  "diskGrow",
  "pageDeltas",
  "stateDelta",
  "verifyWanted",
  "verifyHashes",
  "recoveryPoint",
]);

export function isEpochAllowed(tag: FrameTag, epoch: number): boolean {
  return IN_ANY_EPOCH.has(tag) || epoch > 0 === IN_NUMBERED_EPOCH.has(tag);
}

/** Runs of pages: `counts[i]` pages from `starts[i]`. Both have the same length. */
export type RunTable = { readonly starts: Uint32Array; readonly counts: Uint32Array };

export type EpochTotals = {
  /** Pages in pages, zeroPages and pageDeltas frames. */
  readonly pageCount: number;
  /** Number of diskWrite, diskZero, diskTrim and diskGrow frames, and of the records in diskBatch frames. */
  readonly diskRecords: number;
  /** Sum of `payloadBytes` of the epoch's frames without epochEnd. */
  readonly bytes: number;
  /** The size of the full device state, even if only a delta was sent. */
  readonly deviceStateBytes: number;
};

/** Changed blocks of pages; a page has two masks, the lower 32 blocks first. */
export type PageDeltas = { readonly pages: Uint32Array; readonly masks: Uint32Array; readonly data: Uint8Array };

/** Changed blocks of a device state of `rawBytes` bytes. */
export type StateDelta = { readonly rawBytes: number; readonly masks: Uint32Array; readonly data: Uint8Array };

/** Verification areas: the guest's memory, or one of its disks ({@link areaOfDisk}). */
export const MEMORY_AREA = 0;
export const WIRE_GRANULE_BYTES = 64 * 1024;
export const areaOfDisk = (disk: number): number => disk + 1;
/** Bytes covered by one verification hash. The last hash of a disk may cover fewer. */
export const verifiedUnitBytes = (area: number): number =>
  area === MEMORY_AREA ? WIRE_PAGE_BYTES : WIRE_GRANULE_BYTES;

/** A part of an area, which begins at the start of a unit. */
export type VerifiedPart = { readonly area: number; readonly offset: number; readonly bytes: number };

/** Bytes that may be compressed; `rawBytes` is their length without compression. */
export type WireData = { readonly data: Uint8Array; readonly compressed: boolean; readonly rawBytes: number };

export type DiskRange = { readonly disk: number; readonly offset: number; readonly bytes: number };

export type Frame =
  | { readonly tag: "message"; readonly message: Message }
  | ({ readonly tag: "pages"; readonly epoch: number; readonly payloadBytes: number } & RunTable & WireData)
  | ({ readonly tag: "zeroPages"; readonly epoch: number; readonly payloadBytes: number } & RunTable)
  | {
      readonly tag: "diskWrite";
      readonly epoch: number;
      readonly payloadBytes: number;
      readonly disk: number;
      readonly offset: number;
      readonly data: Uint8Array;
    }
  | {
      readonly tag: "diskBatch";
      readonly epoch: number;
      readonly payloadBytes: number;
      readonly records: readonly DiskRecord[];
    }
  | ({ readonly tag: "diskZero"; readonly epoch: number; readonly payloadBytes: number } & DiskRange)
  | ({ readonly tag: "diskTrim"; readonly epoch: number; readonly payloadBytes: number } & DiskRange)
  | ({ readonly tag: "diskGrow"; readonly epoch: number; readonly payloadBytes: number } & DiskRange)
  | ({ readonly tag: "deviceState"; readonly epoch: number; readonly payloadBytes: number } & WireData)
  | ({ readonly tag: "epochEnd"; readonly epoch: number } & EpochTotals)
  | {
      readonly tag: "diskHashes";
      readonly disk: number;
      readonly firstGranule: number;
      readonly count: number;
      /** One hash of DISK_HASH_BYTES for each granule. */
      readonly hashes: Uint8Array;
    }
  | { readonly tag: "diskHashesWanted"; readonly disk: number; readonly granuleBytes: number }
  | { readonly tag: "diskHashesEnd"; readonly disk: number }
  | { readonly tag: "bulkEnd" }
  | ({ readonly tag: "pageDeltas"; readonly epoch: number; readonly payloadBytes: number } & PageDeltas)
  | ({ readonly tag: "stateDelta"; readonly epoch: number; readonly payloadBytes: number } & StateDelta)
  | ({ readonly tag: "verifyWanted"; readonly epoch: number } & VerifiedPart)
  | {
      readonly tag: "verifyHashes";
      readonly epoch: number;
      readonly area: number;
      readonly offset: number;
      /** One hash of DISK_HASH_BYTES for each unit. */
      readonly hashes: Uint8Array;
    }
  | { readonly tag: "recoveryPoint"; readonly epoch: number; readonly id: string }
  | { readonly tag: "guestFreeze"; readonly message: FreezeMessage };

/** Arrays to be sent in order. They reference the caller's data, which must not change until it is sent. */
export type FrameParts = readonly Uint8Array[];

export const EPOCH_MAX = 2 ** 48 - 1;

/** Returns a frame's length without the header, as epochEnd counts it. */
export function payloadBytesOf(parts: FrameParts): number {
  let bytes = -HEADER_BYTES;
  for (const part of parts) {
    bytes += part.byteLength;
  }
  return bytes;
}

export function encodeMessage(message: Message): FrameParts {
  const text = encodeMessageText(message);
  // One array: a small frame in two parts costs more in the send queue than the copy does here.
  const head = encodeHead({ tag: "message", epoch: 0, bodyBytes: text.byteLength });
  head.set(text, HEADER_BYTES);
  return [head];
}

/** `rawBytes` is given when `data` is compressed. */
export function encodePages(epoch: number, runs: RunTable, data: Uint8Array, rawBytes?: number): FrameParts {
  const tableAt = rawBytes === undefined ? 4 : 8;
  const bodyBytes = tableAt + 8 * runs.starts.length;
  const head = encodeHead({ tag: "pages", epoch, bodyBytes, data, compressed: rawBytes !== undefined });
  if (rawBytes !== undefined) {
    viewOf(head).setUint32(HEADER_BYTES + 4, rawBytes, true);
  }
  assert(runs.starts.length <= PAGES_PER_FRAME_MAX, `${runs.starts.length} runs in one pages frame`);
  const pages = writeRuns(head, tableAt, runs);
  assert(pages * WIRE_PAGE_BYTES === (rawBytes ?? data.byteLength), "page bytes fit their runs");
  assert(pages <= PAGES_PER_FRAME_MAX, `${pages} pages in one frame`);
  return [head, data];
}

export function encodeZeroPages(epoch: number, runs: RunTable): FrameParts {
  const head = encodeHead({ tag: "zeroPages", epoch, bodyBytes: 4 + 8 * runs.starts.length });
  writeRuns(head, 4, runs);
  return [head];
}

export function encodeDiskWrite(epoch: number, disk: number, offset: number, data: Uint8Array): FrameParts {
  assert(Number.isSafeInteger(offset + 16 + data.byteLength), `a disk write at ${offset}`);
  const head = encodeHead({ tag: "diskWrite", epoch, bodyBytes: 16, data });
  const view = viewOf(head);
  writeDisk(view, disk);
  writeUint64(view, HEADER_BYTES + 8, offset);
  return [head, data];
}

export function encodeDiskBatch(epoch: number, records: Uint8Array): FrameParts {
  return [encodeHead({ tag: "diskBatch", epoch, bodyBytes: 0, data: records }), records];
}

export function encodeDiskZero(epoch: number, disk: number, offset: number, bytes: number): FrameParts {
  return encodeDiskRange("diskZero", epoch, { disk, offset, bytes });
}

export function encodeDiskRange(
  tag: "diskZero" | "diskTrim" | "diskGrow",
  epoch: number,
  range: DiskRange,
): FrameParts {
  const { disk, offset, bytes } = range;
  assert(bytes > 0 && Number.isSafeInteger(offset + bytes), `${bytes} bytes of zeros at ${offset}`);
  const head = encodeHead({ tag, epoch, bodyBytes: 24 });
  const view = viewOf(head);
  writeDisk(view, disk);
  writeUint64(view, HEADER_BYTES + 8, offset);
  writeUint64(view, HEADER_BYTES + 16, bytes);
  return [head];
}

export function encodeDeviceState(epoch: number, data: Uint8Array): FrameParts {
  assert(data.byteLength <= DEVICE_STATE_BYTES_MAX, `${data.byteLength} bytes of device state`);
  return [encodeHead({ tag: "deviceState", epoch, bodyBytes: 0, data }), data];
}

export function encodeEpochEnd(epoch: number, totals: EpochTotals): FrameParts {
  const head = encodeHead({ tag: "epochEnd", epoch, bodyBytes: 20 });
  const view = viewOf(head);
  writeUint32(view, HEADER_BYTES, totals.pageCount);
  writeUint32(view, HEADER_BYTES + 4, totals.diskRecords);
  writeUint64(view, HEADER_BYTES + 8, totals.bytes);
  writeUint32(view, HEADER_BYTES + 16, totals.deviceStateBytes);
  return [head];
}

/** `hashes` has DISK_HASH_BYTES for each granule from `firstGranule` on. */
export function encodeDiskHashes(disk: number, firstGranule: number, hashes: Uint8Array): FrameParts {
  assert(hashes.byteLength % DISK_HASH_BYTES === 0, "whole hashes");
  const head = encodeHead({ tag: "diskHashes", epoch: 0, bodyBytes: 12, data: hashes });
  const view = viewOf(head);
  const count = hashes.byteLength / DISK_HASH_BYTES;
  assert(firstGranule + count <= 2 ** 32, `${count} hashes from granule ${firstGranule}`);
  writeDisk(view, disk);
  writeUint32(view, HEADER_BYTES + 4, firstGranule);
  writeUint32(view, HEADER_BYTES + 8, count);
  return [head, hashes];
}

export function encodeDiskHashesRequest(disk: number, granuleBytes: number): FrameParts {
  assert(granuleBytes > 0, "a granule has a size");
  const head = encodeHead({ tag: "diskHashesWanted", epoch: 0, bodyBytes: 8 });
  const view = viewOf(head);
  writeDisk(view, disk);
  writeUint32(view, HEADER_BYTES + 4, granuleBytes);
  return [head];
}

export function encodeDiskHashesEnd(disk: number): FrameParts {
  const head = encodeHead({ tag: "diskHashesEnd", epoch: 0, bodyBytes: 4 });
  writeDisk(viewOf(head), disk);
  return [head];
}

export const encodeBulkEnd = (): FrameParts => [encodeHead({ tag: "bulkEnd", epoch: 0, bodyBytes: 0 })];

export function encodeVerifyRequest(epoch: number, { area, offset, bytes }: VerifiedPart): FrameParts {
  const unitBytes = verifiedUnitBytes(area);
  assert(offset % unitBytes === 0 && bytes > 0 && bytes <= VERIFIED_UNITS_MAX * unitBytes, `${bytes} from ${offset}`);
  const head = encodeHead({ tag: "verifyWanted", epoch, bodyBytes: 20 });
  const view = viewOf(head);
  writeUint32(view, HEADER_BYTES, area);
  writeUint64(view, HEADER_BYTES + 4, offset);
  writeUint64(view, HEADER_BYTES + 12, bytes);
  return [head];
}

export function encodeVerifyHashes(
  epoch: number,
  { area, offset }: Pick<VerifiedPart, "area" | "offset">,
  hashes: Uint8Array,
): FrameParts {
  assert(hashes.byteLength > 0 && hashes.byteLength % DISK_HASH_BYTES === 0, "whole hashes");
  const head = encodeHead({ tag: "verifyHashes", epoch, bodyBytes: 12, data: hashes });
  const view = viewOf(head);
  writeUint32(view, HEADER_BYTES, area);
  writeUint64(view, HEADER_BYTES + 4, offset);
  return [head, hashes];
}

/** `id` consists of printable ASCII characters. */
export function encodeRecoveryPoint(epoch: number, id: string): FrameParts {
  const data = new TextEncoder().encode(id);
  return [encodeHead({ tag: "recoveryPoint", epoch, bodyBytes: 0, data }), data];
}

export function encodeGuestFreeze(message: FreezeMessage): FrameParts {
  const why = message.tag === "thawed" ? message.why.slice(0, FREEZE_REASON_MAX) : "";
  const data = new Uint8Array([FREEZE_TAGS.indexOf(message.tag), ...new TextEncoder().encode(why)]);
  return [encodeHead({ tag: "guestFreeze", epoch: message.epoch, bodyBytes: 0, data }), data];
}

export function encodePageDeltas(epoch: number, { pages, masks, data }: PageDeltas): FrameParts {
  const count = pages.length;
  assert(count > 0 && count <= PAGES_PER_FRAME_MAX && masks.length === 2 * count, `deltas of ${count} pages`);
  assert(data.byteLength === WIRE_BLOCK_BYTES * countSetBits(masks), "the blocks are those of the masks");
  const head = encodeHead({ tag: "pageDeltas", epoch, bodyBytes: 4 + 12 * count, data });
  viewOf(head).setUint32(HEADER_BYTES, count, true);
  const table = new Uint32Array(head.buffer, HEADER_BYTES + 4, 3 * count);
  table.set(pages);
  table.set(masks, count);
  return [head, data];
}

export function encodeStateDelta(epoch: number, { rawBytes, masks, data }: StateDelta): FrameParts {
  assert(rawBytes > 0 && rawBytes <= DEVICE_STATE_BYTES_MAX, `${rawBytes} bytes of device state`);
  assert(masks.length === Math.ceil(rawBytes / STATE_MASK_BYTES), `${masks.length} masks for ${rawBytes} bytes`);
  assert(data.byteLength === WIRE_BLOCK_BYTES * countSetBits(masks), "the blocks are those of the masks");
  const head = encodeHead({ tag: "stateDelta", epoch, bodyBytes: 4 + 4 * masks.length, data });
  viewOf(head).setUint32(HEADER_BYTES, rawBytes, true);
  new Uint32Array(head.buffer, HEADER_BYTES + 4, masks.length).set(masks);
  return [head, data];
}

type Head = {
  readonly tag: FrameTag;
  readonly epoch: number;
  /** Payload bytes that go into the head's own array. */
  readonly bodyBytes: number;
  /** Payload that follows it uncopied. */
  readonly data?: Uint8Array;
  readonly compressed?: boolean;
};

/** Returns an array with the header and space for the body. A length over the limit is a bug in the caller. */
function encodeHead({ tag, epoch, bodyBytes, data, compressed = false }: Head): Uint8Array {
  const length = bodyBytes + (data?.byteLength ?? 0);
  const { minBytes, maxBytes } = PAYLOAD_LIMITS[tag];
  assert(length >= minBytes && length <= maxBytes, `a ${tag} frame of ${length} bytes`);
  assert(Number.isInteger(epoch) && epoch >= 0 && epoch <= EPOCH_MAX, `epoch ${epoch}`);
  assert(isEpochAllowed(tag, epoch), `a ${tag} frame of epoch ${epoch}`);
  const head = new Uint8Array(HEADER_BYTES + bodyBytes);
  const view = viewOf(head);
  view.setUint16(0, MAGIC, true);
  view.setUint8(2, PROTOCOL_VERSION);
  view.setUint8(3, FRAME_TYPES[tag]);
  view.setUint16(4, compressed ? FLAG_COMPRESSED : 0, true);
  view.setUint16(6, Math.floor(epoch / 2 ** 32), true);
  view.setUint32(8, epoch % 2 ** 32, true);
  view.setUint32(12, length, true);
  return head;
}

/** Writes the count and the table, and returns the number of pages. */
function writeRuns(head: Uint8Array, tableAt: number, { starts, counts }: RunTable): number {
  const runCount = starts.length;
  assert(counts.length === runCount, "starts and counts belong together");
  viewOf(head).setUint32(HEADER_BYTES, runCount, true);
  // Typed arrays use the CPU's byte order; only little-endian hosts are supported.
  const table = new Uint32Array(head.buffer, HEADER_BYTES + tableAt, 2 * runCount);
  table.set(starts);
  table.set(counts, runCount);
  let pages = 0;
  for (let run = 0; run < runCount; run += 1) {
    const count = counts[run] ?? 0;
    assert(count > 0 && (starts[run] ?? 0) + count <= 2 ** 32, "a run has pages, and none past the last number");
    pages += count;
  }
  return pages;
}

function writeDisk(view: DataView, disk: number): void {
  assert(Number.isInteger(disk) && disk >= 0 && disk <= 0xff, `disk number ${disk}`);
  view.setUint8(HEADER_BYTES, disk);
}

function writeUint32(view: DataView, at: number, value: number): void {
  assert(Number.isInteger(value) && value >= 0 && value < 2 ** 32, `${value} in 32 bits`);
  view.setUint32(at, value, true);
}

function writeUint64(view: DataView, at: number, value: number): void {
  assert(Number.isSafeInteger(value) && value >= 0, `${value} is a safe integer`);
  view.setUint32(at, value % 2 ** 32, true);
  view.setUint32(at + 4, Math.floor(value / 2 ** 32), true);
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
