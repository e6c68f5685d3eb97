/**
 * Reads a dirty bitmap from QEMU's NBD server: the least of a client that can ask for the status of blocks
 * (https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md).
 */
import { type Socket } from "node:net";
import { Failure } from "../../lib/failure.ts";
import { connectPinned } from "../linux/pinned-files.ts";

export class BitmapFailure extends Failure<{ readonly code: "BitmapNotRead"; readonly reason: string }> {}

type Exported = { readonly name: string; readonly context: string; readonly bytes: number };
type Extent = { readonly offset: number; readonly bytes: number; readonly isDirty: boolean };
type Peer = { readonly read: (bytes: number) => Promise<Buffer>; readonly write: (data: Buffer) => void };

const READ_TIMEOUT_MS = 10_000;
const IHAVEOPT = 0x49484156454f5054n;
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 } as const;
const REPLY_ACK = 1;
const REPLY_ERROR = 0x80000000;
const REQUEST_MAGIC = 0x25609513;
const STRUCTURED_REPLY_MAGIC = 0x668e33ef;
const BLOCK_STATUS = 7;
const CHUNK = { blockStatus: 5, isLast: 1 } as const;
const BYTES_PER_REQUEST = 2 ** 31;

/**
 * Returns the dirty extents, in bytes, of the export behind the socket `path`. Rejects with a {@link BitmapFailure} if the
 * server refuses, ends the connection or is silent for ten seconds.
 */
export async function readBitmap(path: string, exported: Exported): Promise<readonly Extent[]> {
  const socket = connectPinned(path);
  socket.on("error", () => undefined); // An error that comes while nothing is read ends the next read.
  socket.setTimeout(READ_TIMEOUT_MS, () => socket.destroy(new Error("QEMU's NBD server does not answer")));
  const peer: Peer = { read: readByCount(socket), write: (data) => socket.write(data) };
  try {
    await shakeHands(peer, exported);
    const extents: Extent[] = [];
    for (let offset = 0; offset < exported.bytes; offset = endOf(extents)) {
      const bytes = Math.min(BYTES_PER_REQUEST, exported.bytes - offset);
      extents.push(...(await readStatus(peer, offset, bytes)));
    }
    return extents.filter(({ isDirty }) => isDirty);
  } finally {
    socket.destroy();
  }
}

const endOf = (extents: readonly Extent[]): number => {
  const { offset = 0, bytes = 0 } = extents.at(-1) ?? {};
  return offset + bytes;
};

async function shakeHands(peer: Peer, { name, context }: Exported): Promise<void> {
  await peer.read(18);
  peer.write(uint32(3)); // Fixed newstyle, no zeroes.
  await sendOption(peer, OPTION.structuredReply, Buffer.alloc(0));
  await sendOption(peer, OPTION.setMetaContext, Buffer.concat([text(name), uint32(1), text(context)]));
  await sendOption(peer, OPTION.go, Buffer.concat([text(name), Buffer.alloc(2)]));
}

async function sendOption(peer: Peer, option: number, data: Buffer): Promise<void> {
  const head = Buffer.alloc(8);
  head.writeBigUInt64BE(IHAVEOPT);
  peer.write(Buffer.concat([head, uint32(option), uint32(data.length), data]));
  for (let kind = 0; kind !== REPLY_ACK;) {
    const reply = await peer.read(20);
    kind = reply.readUInt32BE(12);
    const says = await peer.read(reply.readUInt32BE(16));
    if (kind >= REPLY_ERROR) {
      throw notRead(`option ${option} is refused: ${says.toString("utf8")}`);
    }
  }
}

async function readStatus(peer: Peer, offset: number, bytes: number): Promise<readonly Extent[]> {
  const request = Buffer.alloc(28);
  request.writeUInt32BE(REQUEST_MAGIC, 0);
  request.writeUInt16BE(BLOCK_STATUS, 6);
  request.writeBigUInt64BE(BigInt(offset), 16);
  request.writeUInt32BE(bytes, 24);
  peer.write(request);
  const extents: Extent[] = [];
  let place = offset;
  for (let isLast = false; !isLast;) {
    const head = await peer.read(20);
    const payload = await peer.read(head.readUInt32BE(16));
    if (head.readUInt32BE(0) !== STRUCTURED_REPLY_MAGIC || head.readUInt16BE(6) >= 0x8000) {
      throw notRead(`the status of ${bytes} bytes at ${offset} is refused`);
    }
    isLast = (head.readUInt16BE(4) & CHUNK.isLast) !== 0;
    for (let at = 4; head.readUInt16BE(6) === CHUNK.blockStatus && at < payload.length; at += 8) {
      const extent = { offset: place, bytes: payload.readUInt32BE(at), isDirty: payload.readUInt32BE(at + 4) !== 0 };
      extents.push(extent);
      place += extent.bytes;
    }
  }
  if (extents.length === 0) {
    throw notRead("there is no status");
  }
  return extents;
}

/**
 * Reads from a socket by counts of bytes. It keeps the rest itself: a stream that holds a part of what was asked for calls
 * each new listener of `readable` at once, so a loop over `socket.read(count)` would never let the remainder in.
 */
function readByCount(socket: Socket): Peer["read"] {
  const chunks = socket[Symbol.asyncIterator]() as AsyncIterator<Buffer, undefined>;
  let rest: Buffer = Buffer.alloc(0);
  return async (bytes) => {
    const parts = [rest];
    for (let held = rest.length; held < bytes;) {
      const { value } = await chunks.next().catch((error: unknown) => {
        throw notRead(error instanceof Error ? error.message : String(error));
      });
      if (value === undefined) {
        throw notRead("the connection ended");
      }
      parts.push(value);
      held += value.length;
    }
    const all = Buffer.concat(parts);
    rest = all.subarray(bytes);
    return all.subarray(0, bytes);
  };
}

const notRead = (reason: string): BitmapFailure =>
  new BitmapFailure({ code: "BitmapNotRead", reason }, `QEMU's bitmap of unseen writes was not read: ${reason}`);

function uint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}

const text = (value: string): Buffer => Buffer.concat([uint32(Buffer.byteLength(value)), Buffer.from(value)]);
