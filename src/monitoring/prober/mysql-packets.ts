/** Packets of the MySQL protocol: a little-endian length of three bytes, a sequence number, and the body. */
import type { GuestConnection } from "./guest-connection.ts";
import { type ProbeFailure, protocolMismatch } from "./probe-failure.ts";

/** The first byte of a server's packet. During a login, `end` requests another authentication plugin. */
export const MYSQL_MARKERS = { ok: 0x00, moreData: 0x01, localFile: 0xfb, end: 0xfe, error: 0xff } as const;
/** Only the start of a longer packet, which is a row, is buffered. */
const BUFFERED_BYTES_MAX = 4_096;

export const mysqlMismatch = (): ProbeFailure => protocolMismatch("the MySQL protocol");

export function decodeMysqlUint16(body: Buffer, at: number): number {
  if (at + 2 > body.length) {
    throw mysqlMismatch();
  }
  return body.readUInt16LE(at);
}

/** The number of an error packet, whose text can hold the guest's data; undefined for any other packet. */
export const parseMysqlError = (body: Buffer): number | undefined =>
  body[0] === MYSQL_MARKERS.error ? decodeMysqlUint16(body, 1) : undefined;

/** One login or command. Both directions share its sequence numbers. */
export class MysqlExchange {
  readonly connection: GuestConnection;
  #sequence = 0;

  constructor(connection: GuestConnection) {
    this.connection = connection;
  }

  encode(...parts: readonly (Buffer | string)[]): Buffer {
    const packet = Buffer.concat([Buffer.alloc(4), ...parts.map((part) => Buffer.from(part))]);
    packet.writeUIntLE(packet.length - 4, 0, 3);
    packet[3] = this.#sequence++;
    return packet;
  }

  async read(): Promise<Buffer> {
    const head = Buffer.from(await this.connection.read(4), "latin1");
    const [length, sequence] = [head.readUIntLE(0, 3), head.readUInt8(3)];
    // Another protocol's banner would be taken for the length of a packet that never completes.
    if (this.#sequence === 0 && length > BUFFERED_BYTES_MAX) {
      throw mysqlMismatch();
    }
    this.#sequence = sequence + 1;
    const body = await this.connection.read(Math.min(length, BUFFERED_BYTES_MAX));
    await this.connection.skip(length - body.length);
    return Buffer.from(body, "latin1");
  }
}
