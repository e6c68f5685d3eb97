/** Messages of PostgreSQL's protocol 3.0: a letter, a length of four bytes that counts itself, and the body. */
import type { GuestConnection } from "./guest-connection.ts";
import { protocolMismatch } from "./probe-failure.ts";

/** Only authentication, error, cancellation key and ReadyForQuery bodies are buffered; rows are skipped. */
const BUFFERED_TYPES = "REKZ";
const BUFFERED_BYTES_MAX = 64 * 1024;

/** `body` has one character for each byte. */
export type PostgresMessage = { readonly type: string; readonly body: string };

export function encodeInt32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeInt32BE(value);
  return bytes;
}

export const decodeInt32 = (text: string, at: number): number =>
  (text.charCodeAt(at) << 24) |
  (text.charCodeAt(at + 1) << 16) |
  (text.charCodeAt(at + 2) << 8) |
  text.charCodeAt(at + 3);

/** The first message of a connection has "" as its type. */
export function encodePostgresMessage(type: string, ...parts: readonly (Buffer | string)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)));
  return Buffer.concat([Buffer.from(type), encodeInt32(body.length + 4), body]);
}

export async function readPostgresMessage(connection: GuestConnection): Promise<PostgresMessage> {
  const head = await connection.read(5);
  const [type, length] = [head.charAt(0), decodeInt32(head, 1) - 4];
  const isBuffered = BUFFERED_TYPES.includes(type);
  if (length < 0 || (isBuffered && length > BUFFERED_BYTES_MAX)) {
    throw protocolMismatch("the PostgreSQL protocol");
  }
  if (isBuffered) {
    return { type, body: await connection.read(length) };
  }
  await connection.skip(length);
  return { type, body: "" };
}

/** The SQLSTATE of an error, such as 28P01. Its other fields can hold the guest's data. */
export function parseSqlState(body: string): string {
  const field = body.split("\0").find((each) => /^C[0-9A-Z]{5}$/.test(each));
  return field?.slice(1) ?? "no SQLSTATE";
}
