/**
 * Protocol Buffers 3 wire format, and the gRPC message prefix.
 *
 * A message is a sequence of fields: a varint (number << 3 | wire type), then by wire type a varint (0), 8 bytes (1), a varint of
 * the length and that many bytes (2), or 4 bytes (5). A field may come in any order; the last of duplicates counts;
 * an unknown field is skipped. Fields are written in the order of their numbers, those with the default value left out.
 *
 * Written by hand because the hook sidecar has 64 MB of memory: the usual library brings more code than all of the hook has.
 */
import type { Failure } from "../../lib/failure.ts";

/** A compression flag (one byte) and the length of the message (four bytes, big-endian). */
export const GRPC_PREFIX_BYTES = 5;

type Fields = { readonly integers: ReadonlyMap<number, number>; readonly buffers: ReadonlyMap<number, Buffer> };

export function encodeGrpcMessage(message: Uint8Array): Buffer {
  const prefix = Buffer.alloc(GRPC_PREFIX_BYTES);
  prefix.writeUInt32BE(message.length, 1);
  return Buffer.concat([prefix, message]);
}

/** A negative int32 is sign-extended to 64 bits. */
export function encodeIntegerField(number: number, value: number): Buffer {
  return value === 0
    ? Buffer.alloc(0)
    : Buffer.concat([encodeKey(number, 0), encodeVarint(BigInt.asUintN(64, BigInt(value)))]);
}

/** Encodes a string, bytes or a nested message. */
export function encodeBytesField(number: number, value: string | Buffer): Buffer {
  const bytes = Buffer.from(value);
  return bytes.length === 0 ? bytes : Buffer.concat([encodeKey(number, 2), encodeVarint(BigInt(bytes.length)), bytes]);
}

const encodeKey = (number: number, wireType: number): Buffer => encodeVarint(BigInt((number << 3) | wireType));

function encodeVarint(value: bigint): Buffer {
  const bytes: number[] = [];
  let rest = value;
  for (; rest > 0x7fn; rest >>= 7n) {
    bytes.push(Number(rest & 0x7fn) | 0x80);
  }
  return Buffer.from([...bytes, Number(rest)]);
}

/** Returns the fields of wire types 0 and 2 by number; buffers are views of `bytes`. `malformed` creates the error to throw. */
export function decodeProtobuf(
  bytes: Buffer,
  malformed: (reason: string) => Failure<{ readonly code: string }>,
): Fields {
  const [integers, buffers] = [new Map<number, number>(), new Map<number, Buffer>()];
  let at = 0;
  const readVarint = (): number => {
    const [value, length] = decodeVarint(bytes, at) ?? [];
    if (value === undefined || length === undefined) {
      throw malformed(`the number at byte ${at} is truncated`).withSubcode("TruncatedVarint");
    }
    at += length;
    return value;
  };
  while (at < bytes.length) {
    const key = readVarint();
    const number = Math.floor(key / 8);
    const wireType = key % 8;
    if (wireType === 0) {
      integers.set(number, readVarint());
      continue;
    }
    const length = wireType === 2 ? readVarint() : ({ 1: 8, 5: 4 } as const)[wireType];
    if (length === undefined || number === 0) {
      throw malformed(`field ${number} has wire type ${wireType}`);
    }
    if (at + length > bytes.length) {
      throw malformed(`field ${number} goes ${at + length - bytes.length} bytes beyond the end`);
    }
    if (wireType === 2) {
      buffers.set(number, bytes.subarray(at, at + length));
    }
    at += length;
  }
  return { integers, buffers };
}

const VARINT_BYTES_MAX = 10;

/** Value (exact up to 2^53, which is more than any length or key here) and length; undefined when it does not end. */
function decodeVarint(bytes: Buffer, from: number): readonly [value: number, length: number] | undefined {
  let value = 0;
  for (let index = 0; index < VARINT_BYTES_MAX; index += 1) {
    const byte = bytes[from + index];
    if (byte === undefined) {
      return undefined;
    }
    value += (byte & 0x7f) * 2 ** (7 * index);
    if (byte < 0x80) {
      return [value, index + 1];
    }
  }
  return undefined;
}
