/**
 * Volume protocol between `kubectl twinrun import` or `export` and src/transfer/volume in a pod that holds the volume, over its
 * standard input and output.
 *
 * The client sends requests, which may be pipelined, and the pod responds in order. All numbers are
 * unsigned and little-endian. A frame is a header and its payload:
 *
 *   offset  size  header
 *        0     1  VOLUME_PROTOCOL_VERSION; any other number ends the session
 *        1     1  type, see below; a response has that of its request, or 255
 *        2     2  zeros
 *        4     4  length of the payload in bytes, at most a block
 *        8     8  offset in the volume, a multiple of a block where the payload is about content
 *
 *   type        request payload      response payload
 *     1 open    u64 bytes            u64 bytes of the volume, u64 bytes that are allocated in it
 *     2 hash    u64 blocks           sha256 of each block (the last one may be short), 32 bytes each
 *     3 read    u64 bytes            the content
 *     4 write   content              nothing
 *     5 flush   nothing              nothing; everything written before is on the disk
 *   255 failed  –                    an error message in UTF-8; nothing follows
 *
 * `open` comes first and once. It extends a file-backed volume to that size; 0 leaves it as it is. Everything may be
 * repeated: an interrupted session is resumed by comparing hashes.
 */
import { Failure } from "../../lib/failure.ts";
import { FrameSplitter } from "../../lib/frame-splitter.ts";

export const VOLUME_PROTOCOL_VERSION = 1;
/** A block is large enough that a round trip costs little, and small enough that repeating it is cheap. */
export const VOLUME_BLOCK_BYTES = 4 * 2 ** 20;
export const VOLUME_HASH_BYTES = 32;
/** One request asks for the hashes of at most this many blocks. */
export const HASHED_BLOCKS_MAX = 64;
export const VOLUME_HEADER_BYTES = 16;

export const VOLUME_FRAME_TYPES = { open: 1, hash: 2, read: 3, write: 4, flush: 5, failed: 255 } as const;
export type VolumeFrameType = keyof typeof VOLUME_FRAME_TYPES;

export type VolumeFrame = {
  readonly type: VolumeFrameType;
  readonly offset: number;
  readonly payload: Uint8Array;
};

export class VolumeProtocolFailure extends Failure<{ readonly code: "VolumeProtocolBroken" }> {
  constructor(message: string) {
    super({ code: "VolumeProtocolBroken" }, message);
  }
}

/** The header alone; the payload follows it as it is. */
export function encodeVolumeHeader({ type, offset, payload }: VolumeFrame): Uint8Array {
  const header = new Uint8Array(VOLUME_HEADER_BYTES);
  const view = new DataView(header.buffer);
  view.setUint8(0, VOLUME_PROTOCOL_VERSION);
  view.setUint8(1, VOLUME_FRAME_TYPES[type]);
  view.setUint32(4, payload.length, true);
  view.setBigUint64(8, BigInt(offset), true);
  return header;
}

export function encodeNumbers(...numbers: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(8 * numbers.length);
  const view = new DataView(bytes.buffer);
  for (const [index, number] of numbers.entries()) {
    view.setBigUint64(8 * index, BigInt(number), true);
  }
  return bytes;
}

export function decodeNumber({ payload }: VolumeFrame, index: number): number {
  if (payload.length < 8 * (index + 1)) {
    throw new VolumeProtocolFailure("a number is missing in a volume protocol frame");
  }
  return Number(new DataView(payload.buffer, payload.byteOffset).getBigUint64(8 * index, true));
}

const NAMES: ReadonlyMap<number, VolumeFrameType> = new Map(
  Object.entries(VOLUME_FRAME_TYPES).map(([name, type]) => [type, name as VolumeFrameType]),
);

/** Splits a stream into frames; throws {@link VolumeProtocolFailure} on invalid input. */
export class VolumeFrameDecoder {
  readonly #frames = new FrameSplitter(VOLUME_HEADER_BYTES, decodeHeader);

  push(part: Uint8Array): readonly VolumeFrame[] {
    return this.#frames.push(part, (payload, { type, offset }) => ({ type, offset, payload }));
  }
}

function decodeHeader(view: DataView): Omit<VolumeFrame, "payload"> & { readonly length: number } {
  const [version, type, length] = [view.getUint8(0), NAMES.get(view.getUint8(1)), view.getUint32(4, true)];
  if (version !== VOLUME_PROTOCOL_VERSION || type === undefined || view.getUint16(2) !== 0) {
    const protocol = version === VOLUME_PROTOCOL_VERSION ? "an unknown protocol" : `version ${version}`;
    throw new VolumeProtocolFailure(
      `the other end speaks ${protocol}; is its image of the same release as kubectl-twinrun?`,
    );
  }
  const offset = view.getBigUint64(8, true);
  if (length > VOLUME_BLOCK_BYTES || offset > BigInt(Number.MAX_SAFE_INTEGER)) {
    throw new VolumeProtocolFailure("the other end sends more than a block at once").withSubcode("FrameTooLong");
  }
  return { type, offset: Number(offset), length };
}
