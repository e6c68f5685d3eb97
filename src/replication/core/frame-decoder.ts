/**
 * Stream decoder for the frames of frames.ts.
 *
 * Every length is checked against its type's limit before allocation. Invalid bytes throw a Failure, and every later
 * push throws the same one, because the stream cannot be resynchronized. Earlier frames in the same chunk are lost too,
 * which a sender must expect for anything unacknowledged.
 *
 * Returned payloads stay valid indefinitely, because the standby retains them until their epoch is applied. The decoder
 * therefore owns the chunks: a payload that lies within one chunk and fills a quarter of it is a view, and any other is
 * copied once. A smaller view would pin the chunk: a 512-byte disk write would retain a 64 KiB read. A fully copied
 * chunk is freed immediately: a GiB arrives in 65,536 of them, and garbage-collecting them takes a quarter of the CPU
 * time of receiving.
 */
import { present } from "../../lib/assert.ts";
import { countSetBits } from "../../lib/bits.ts";
import { Failure } from "../../lib/failure.ts";
import { parseDiskRecords } from "./disk-records.ts";
import {
  DEVICE_STATE_BYTES_MAX,
  DISK_HASH_BYTES,
  FLAG_COMPRESSED,
  FREEZE_TAGS,
  type Frame,
  FRAME_TYPES,
  type FrameTag,
  HEADER_BYTES,
  isEpochAllowed,
  MAGIC,
  PAGES_PER_FRAME_MAX,
  PAYLOAD_LIMITS,
  type RunTable,
  STATE_MASK_BYTES,
  VERIFIED_UNITS_MAX,
  verifiedUnitBytes,
  WIRE_BLOCK_BYTES,
  WIRE_PAGE_BYTES,
} from "./frames.ts";
import { parseMessageText } from "./message-codec.ts";
import { PROTOCOL_VERSION } from "./messages.ts";

type FrameFailureDetail =
  /** A different protocol, or a desynchronized stream. */
  | { readonly code: "BadMagic"; readonly found: number }
  | { readonly code: "UnsupportedVersion"; readonly theirs: number; readonly ours: number }
  | { readonly code: "UnknownFrame"; readonly type: number }
  | { readonly code: "FrameTooLong"; readonly frame: FrameTag; readonly bytes: number; readonly limitBytes: number }
  | { readonly code: "BadFrame"; readonly frame: FrameTag; readonly problem: string };

/** An invalid frame. (A message frame with invalid JSON is a MessageFailure.) */
class FrameFailure extends Failure<FrameFailureDetail> {}

type Header = {
  readonly tag: FrameTag;
  readonly compressed: boolean;
  readonly epoch: number;
  readonly length: number;
};

/** A payload and its memory; `owned` if that memory is not shared. */
type Payload = {
  readonly header: Header;
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly owned: boolean;
};

export class FrameDecoder {
  /** Buffer for a header that spans chunks. */
  readonly #headerBuffer = new Uint8Array(HEADER_BYTES);
  #headerFilled = 0;
  /** State of a payload that spans chunks. */
  #header: Header | undefined;
  #payload = EMPTY;
  #payloadFilled = 0;
  #failure: unknown;
  readonly #allocate: (bytes: number) => Uint8Array<ArrayBuffer>;

  /**
   * `allocate` provides memory for payloads that span chunks. It must return exactly the requested length, possibly as
   * a view of a larger buffer, and need not zero it.
   */
  constructor(allocate: (bytes: number) => Uint8Array<ArrayBuffer> = (bytes) => new Uint8Array(bytes)) {
    this.#allocate = allocate;
  }

  /** The frames that end in `chunk`, in order. The decoder now owns the chunk: it must not change, and may be freed. */
  push(chunk: Uint8Array): readonly Frame[] {
    if (this.#failure !== undefined) {
      throw this.#failure as Error;
    }
    const frames: Frame[] = [];
    try {
      this.#decodeChunk(chunk, frames);
    } catch (error) {
      this.#failure = error;
      this.#payload = EMPTY;
      throw error;
    }
    if (frames.length === 0 && chunk.length === chunk.buffer.byteLength) {
      freeMemory(chunk);
    }
    return frames;
  }

  #decodeChunk(chunk: Uint8Array, frames: Frame[]): void {
    const view = new DataView(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    let at = 0;
    for (;;) {
      if (this.#header !== undefined) {
        at = this.#fillPayload(chunk, at, frames);
      }
      if (at === chunk.length) {
        return;
      }
      let header: Header;
      if (this.#headerFilled === 0 && chunk.length - at >= HEADER_BYTES) {
        header = decodeHeader(view, at);
        at += HEADER_BYTES;
      } else {
        at = this.#fillHeader(chunk, at);
        if (this.#headerFilled < HEADER_BYTES) {
          return;
        }
        this.#headerFilled = 0;
        header = decodeHeader(new DataView(this.#headerBuffer.buffer), 0);
      }
      if (chunk.length - at >= header.length) {
        frames.push(decodePayload(slicePayload(header, chunk, at)));
        at += header.length;
      } else {
        this.#header = header;
        this.#payload = this.#allocate(header.length);
        this.#payloadFilled = 0;
      }
    }
  }

  /** Copies header bytes and returns the offset of the rest. */
  #fillHeader(chunk: Uint8Array, at: number): number {
    const end = Math.min(chunk.length, at + HEADER_BYTES - this.#headerFilled);
    this.#headerBuffer.set(chunk.subarray(at, end), this.#headerFilled);
    this.#headerFilled += end - at;
    return end;
  }

  /** Copies payload bytes, adds the frame once it is complete, and returns the offset of the rest. */
  #fillPayload(chunk: Uint8Array, at: number, frames: Frame[]): number {
    const payload = this.#payload;
    const end = Math.min(chunk.length, at + payload.length - this.#payloadFilled);
    payload.set(at === 0 && end === chunk.length ? chunk : chunk.subarray(at, end), this.#payloadFilled);
    this.#payloadFilled += end - at;
    if (this.#payloadFilled === payload.length) {
      const header = present(this.#header, "a payload has a header");
      this.#header = undefined;
      this.#payload = EMPTY;
      const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
      frames.push(decodePayload({ header, bytes: payload, view, owned: true }));
    }
    return end;
  }
}

const EMPTY = new Uint8Array(0);

/** Frees the buffer at once; its length is 0 afterwards. */
function freeMemory({ buffer }: Uint8Array): void {
  if (buffer instanceof ArrayBuffer) {
    buffer.transfer(0);
  }
}

const TAG_OF = new Map<number, FrameTag>(
  (Object.keys(FRAME_TYPES) as FrameTag[]).map((tag) => [FRAME_TYPES[tag], tag]),
);

function decodeHeader(view: DataView, at: number): Header {
  const magic = view.getUint16(at, true);
  if (magic !== MAGIC) {
    const message = "the peer does not speak Twinrun's protocol here: check that the port is a Twinrun engine's";
    throw new FrameFailure({ code: "BadMagic", found: magic }, message);
  }
  const theirs = view.getUint8(at + 2);
  if (theirs !== PROTOCOL_VERSION) {
    const message = `the peer speaks protocol version ${theirs}, this replica ${PROTOCOL_VERSION}: run the same release of Twinrun on both nodes`;
    throw new FrameFailure({ code: "UnsupportedVersion", theirs, ours: PROTOCOL_VERSION }, message);
  }
  const type = view.getUint8(at + 3);
  const tag = TAG_OF.get(type);
  if (tag === undefined) {
    const message = `the peer sent a frame of the unknown type ${type}: run the same release of Twinrun on both nodes`;
    throw new FrameFailure({ code: "UnknownFrame", type }, message);
  }
  const flags = view.getUint16(at + 4, true);
  const epoch = view.getUint16(at + 6, true) * 2 ** 32 + view.getUint32(at + 8, true);
  const header = { tag, compressed: flags === FLAG_COMPRESSED, epoch, length: view.getUint32(at + 12, true) };
  checkLength(header);
  if (flags !== 0 && !(header.compressed && tag === "pages")) {
    throw malformedFrame(tag, `flags ${flags}`);
  }
  if (!isEpochAllowed(tag, epoch)) {
    throw malformedFrame(tag, `epoch ${epoch}`);
  }
  return header;
}

function checkLength({ tag, length }: Header): void {
  const { minBytes, maxBytes } = PAYLOAD_LIMITS[tag];
  if (length > maxBytes) {
    const message = `the peer sent a ${tag} frame of ${length} bytes, more than ${maxBytes}: run the same release of Twinrun on both nodes`;
    throw new FrameFailure({ code: "FrameTooLong", frame: tag, bytes: length, limitBytes: maxBytes }, message);
  }
  if (length < minBytes) {
    throw malformedFrame(tag, `${length} bytes are too few`);
  }
}

function malformedFrame(frame: FrameTag, problem: string): FrameFailure {
  const message = `the peer sent a ${frame} frame that is malformed (${problem}): this is a bug, please report it`;
  return new FrameFailure({ code: "BadFrame", frame, problem }, message);
}

function slicePayload(header: Header, chunk: Uint8Array, at: number): Payload {
  const { length } = header;
  // Not subarray: a Buffer's would be a Buffer again, with other semantics of slice.
  const bytes = new Uint8Array(chunk.buffer, chunk.byteOffset + at, length);
  const view = new DataView(chunk.buffer, bytes.byteOffset, length);
  return { header, bytes, view, owned: 4 * length >= chunk.buffer.byteLength };
}

const DECODERS: Readonly<Record<FrameTag, (payload: Payload) => Frame>> = {
  message: ({ bytes }) => ({ tag: "message", message: parseMessageText(bytes) }),
  pages: decodePages,
  zeroPages: decodeZeroPages,
  diskWrite: decodeDiskWrite,
  diskBatch: decodeDiskBatch,
  diskZero: decodeDiskZero,
  diskTrim: (payload) => ({ ...decodeDiskZero(payload), tag: "diskTrim" }),
  diskGrow: (payload) => ({ ...decodeDiskZero(payload), tag: "diskGrow" }),
  deviceState: decodeDeviceState,
  epochEnd: decodeEpochEnd,
  diskHashes: decodeDiskHashes,
  diskHashesWanted: decodeDiskHashesRequest,
  diskHashesEnd: (payload) => ({ tag: "diskHashesEnd", disk: readDisk(payload, 4) }),
  bulkEnd: () => ({ tag: "bulkEnd" }),
  pageDeltas: decodePageDeltas,
  stateDelta: decodeStateDelta,
  verifyWanted: decodeVerifyRequest,
  verifyHashes: decodeVerifyHashes,
  recoveryPoint: decodeRecoveryPoint,
  guestFreeze: decodeGuestFreeze,
};

function decodePayload(payload: Payload): Frame {
  return DECODERS[payload.header.tag](payload);
}

function decodePages(payload: Payload): Frame {
  const { header, view } = payload;
  const { tag, compressed, epoch, length } = header;
  const runCount = view.getUint32(0, true);
  const tableAt = compressed ? 8 : 4;
  const dataAt = tableAt + 8 * runCount;
  if (runCount === 0 || dataAt >= length) {
    throw malformedFrame(tag, `${runCount} runs`);
  }
  const rawBytes = compressed ? view.getUint32(4, true) : length - dataAt;
  const runs = readRuns(payload, tableAt, runCount);
  const pages = countPages(runs, tag);
  if (pages > PAGES_PER_FRAME_MAX) {
    throw malformedFrame(tag, `${pages} pages`);
  }
  if (pages * WIRE_PAGE_BYTES !== rawBytes) {
    throw malformedFrame(tag, `${pages} pages with ${rawBytes} bytes`);
  }
  return {
    tag: "pages",
    epoch,
    payloadBytes: length,
    ...runs,
    data: retainPayload(payload, dataAt),
    compressed,
    rawBytes,
  };
}

function decodeZeroPages(payload: Payload): Frame {
  const { header, view } = payload;
  const { epoch, length } = header;
  const runCount = view.getUint32(0, true);
  if (length !== 4 + 8 * runCount) {
    throw malformedFrame("zeroPages", `${runCount} runs in ${length} bytes`);
  }
  const runs = readRuns(payload, 4, runCount);
  countPages(runs, "zeroPages");
  return { tag: "zeroPages", epoch, payloadBytes: length, ...runs };
}

function decodeDiskWrite(payload: Payload): Frame {
  const { header, view } = payload;
  const { tag, epoch, length } = header;
  const disk = readDisk(payload, 8);
  const offset = readUint64(view, 8);
  if (!Number.isSafeInteger(offset + length)) {
    throw malformedFrame(tag, `offset ${offset}`);
  }
  return { tag: "diskWrite", epoch, payloadBytes: length, disk, offset, data: retainPayload(payload, 16) };
}

function decodeDiskBatch(payload: Payload): Frame {
  const { tag, epoch, length } = payload.header;
  const records = parseDiskRecords(retainPayload(payload, 0));
  if (records === undefined) {
    throw malformedFrame(tag, "an invalid record");
  }
  return { tag: "diskBatch", epoch, payloadBytes: length, records };
}

function decodeDiskZero(payload: Payload): Extract<Frame, { tag: "diskZero" }> {
  const { header, view } = payload;
  const { tag, epoch, length } = header;
  const disk = readDisk(payload, 8);
  const offset = readUint64(view, 8);
  const bytes = readUint64(view, 16);
  if (bytes === 0 || !Number.isSafeInteger(offset + bytes)) {
    throw malformedFrame(tag, `offset ${offset}, ${bytes} bytes`);
  }
  return { tag: "diskZero", epoch, payloadBytes: length, disk, offset, bytes };
}

function decodeDeviceState(payload: Payload): Frame {
  const { epoch, length } = payload.header;
  const data = retainPayload(payload, 0);
  return { tag: "deviceState", epoch, payloadBytes: length, data, compressed: false, rawBytes: length };
}

function decodeEpochEnd({ header, view }: Payload): Frame {
  const bytes = readUint64(view, 8);
  if (!Number.isSafeInteger(bytes)) {
    throw malformedFrame(header.tag, `${bytes} bytes`);
  }
  return {
    tag: "epochEnd",
    epoch: header.epoch,
    pageCount: view.getUint32(0, true),
    diskRecords: view.getUint32(4, true),
    bytes,
    deviceStateBytes: view.getUint32(16, true),
  };
}

function decodeDiskHashes(payload: Payload): Frame {
  const { header, view } = payload;
  const disk = readDisk(payload, 4);
  const firstGranule = view.getUint32(4, true);
  const count = view.getUint32(8, true);
  if (header.length !== 12 + count * DISK_HASH_BYTES) {
    throw malformedFrame(header.tag, `${count} hashes in ${header.length} bytes`);
  }
  if (firstGranule + count > 2 ** 32) {
    throw malformedFrame(header.tag, `${count} granules from ${firstGranule}`);
  }
  return { tag: "diskHashes", disk, firstGranule, count, hashes: retainPayload(payload, 12) };
}

function decodeDiskHashesRequest(payload: Payload): Frame {
  const disk = readDisk(payload, 4);
  const granuleBytes = payload.view.getUint32(4, true);
  if (granuleBytes === 0) {
    throw malformedFrame(payload.header.tag, "granules without a size");
  }
  return { tag: "diskHashesWanted", disk, granuleBytes };
}

function decodePageDeltas(payload: Payload): Frame {
  const { header, view } = payload;
  const { tag, epoch, length } = header;
  const count = view.getUint32(0, true);
  const dataAt = 4 + 12 * count;
  if (count === 0 || count > PAGES_PER_FRAME_MAX || dataAt >= length) {
    throw malformedFrame(tag, `deltas of ${count} pages`);
  }
  const table = readTable(payload, 4, 3 * count);
  const masks = table.subarray(count);
  checkBlocks(tag, masks, length - dataAt);
  const data = retainPayload(payload, dataAt);
  return { tag: "pageDeltas", epoch, payloadBytes: length, pages: table.subarray(0, count), masks, data };
}

function decodeStateDelta(payload: Payload): Frame {
  const { header, view } = payload;
  const { tag, epoch, length } = header;
  const rawBytes = view.getUint32(0, true);
  const maskCount = Math.ceil(rawBytes / STATE_MASK_BYTES);
  const dataAt = 4 + 4 * maskCount;
  if (rawBytes === 0 || rawBytes > DEVICE_STATE_BYTES_MAX || dataAt > length) {
    throw malformedFrame(tag, `${rawBytes} raw bytes`);
  }
  const masks = readTable(payload, 4, maskCount);
  const blocksOfLast = Math.ceil(rawBytes / WIRE_BLOCK_BYTES) - 32 * (maskCount - 1);
  if (blocksOfLast < 32 && (masks[maskCount - 1] ?? 0) >>> blocksOfLast !== 0) {
    throw malformedFrame(tag, "a block past the end");
  }
  checkBlocks(tag, masks, length - dataAt);
  return { tag: "stateDelta", epoch, payloadBytes: length, rawBytes, masks, data: retainPayload(payload, dataAt) };
}

function decodeVerifyRequest({ header, view }: Payload): Frame {
  const area = view.getUint32(0, true);
  const [offset, bytes] = [readUint64(view, 4), readUint64(view, 12)];
  const unitBytes = verifiedUnitBytes(area);
  const isValid = offset % unitBytes === 0 && bytes > 0 && bytes <= VERIFIED_UNITS_MAX * unitBytes;
  if (!isValid || !Number.isSafeInteger(offset + bytes)) {
    throw malformedFrame(header.tag, `offset ${offset}, ${bytes} bytes`);
  }
  return { tag: "verifyWanted", epoch: header.epoch, area, offset, bytes };
}

function decodeVerifyHashes(payload: Payload): Frame {
  const { header, view } = payload;
  const [area, offset] = [view.getUint32(0, true), readUint64(view, 4)];
  const isAligned = (header.length - 12) % DISK_HASH_BYTES === 0;
  if (!isAligned || offset % verifiedUnitBytes(area) !== 0 || !Number.isSafeInteger(offset)) {
    throw malformedFrame(header.tag, `offset ${offset}, ${header.length} bytes`);
  }
  return { tag: "verifyHashes", epoch: header.epoch, area, offset, hashes: retainPayload(payload, 12) };
}

function decodeRecoveryPoint({ header, bytes }: Payload): Frame {
  if (bytes.some((byte) => byte <= 0x20 || byte >= 0x7f)) {
    throw malformedFrame(header.tag, "invalid characters in the id");
  }
  return { tag: "recoveryPoint", epoch: header.epoch, id: String.fromCharCode(...bytes) };
}

function decodeGuestFreeze({ header, bytes }: Payload): Frame {
  const { epoch } = header;
  const tag = FREEZE_TAGS[bytes[0] ?? FREEZE_TAGS.length];
  if (tag === undefined) {
    throw malformedFrame(header.tag, "an unknown freeze message");
  }
  const why = new TextDecoder().decode(bytes.subarray(1));
  return { tag: "guestFreeze", message: tag === "thawed" ? { tag, epoch, why } : { tag, epoch } };
}

function checkBlocks(tag: FrameTag, masks: Uint32Array, bytes: number): void {
  const blocks = countSetBits(masks);
  if (blocks * WIRE_BLOCK_BYTES !== bytes) {
    throw malformedFrame(tag, `${blocks} blocks with ${bytes} bytes`);
  }
}

/** Returns the payload from offset `from`, in unshared memory. */
function retainPayload({ bytes, owned }: Payload, from: number): Uint8Array {
  return owned ? bytes.subarray(from) : bytes.slice(from);
}

function readRuns(payload: Payload, tableAt: number, runCount: number): RunTable {
  const table = readTable(payload, tableAt, 2 * runCount);
  return { starts: table.subarray(0, runCount), counts: table.subarray(runCount) };
}

/** Returns `count` 32-bit numbers, in unshared memory. */
function readTable({ bytes, owned }: Payload, tableAt: number, count: number): Uint32Array {
  const at = bytes.byteOffset + tableAt;
  return owned && at % 4 === 0
    ? new Uint32Array(bytes.buffer, at, count)
    : new Uint32Array(bytes.slice(tableAt, tableAt + 4 * count).buffer);
}

function countPages({ starts, counts }: RunTable, tag: FrameTag): number {
  let pages = 0;
  for (let run = 0; run < starts.length; run += 1) {
    const start = starts[run] ?? 0;
    const count = counts[run] ?? 0;
    if (count === 0 || start + count > 2 ** 32) {
      throw malformedFrame(tag, `${count} pages from ${start}`);
    }
    pages += count;
  }
  return pages;
}

/** Reads the disk number and checks that the field is zero-padded to `bytes`. */
function readDisk({ header, view }: Payload, bytes: 4 | 8): number {
  const padded = view.getUint32(0, true);
  const rest = bytes === 8 ? view.getUint32(4, true) : 0;
  if (padded > 0xff || rest !== 0) {
    throw malformedFrame(header.tag, "non-zero padding");
  }
  return padded;
}

function readUint64(view: DataView, at: number): number {
  return view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32;
}
