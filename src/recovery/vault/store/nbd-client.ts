/**
 * Reads and writes one export of a qemu-storage-daemon over a unix socket.
 *
 * Protocol: fixed newstyle handshake with GO and structured replies, so that holes are told and not sent
 * (https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md). Requests are carried out concurrently, in any
 * order, so a caller that writes to the same place twice has to wait for the first answer. QEMU carries out 16 of them
 * at a time and leaves the others in the socket.
 */
import { connect as connectSocket, type Socket } from "node:net";
import { present } from "../../../lib/assert.ts";
import { Failure } from "../../../lib/failure.ts";
import { type ChainMap } from "./chain-map.ts";
import { type DiskPart, splitParts } from "./disk-parts.ts";
import { type RequestGate } from "./request-gate.ts";

export type NbdFailureDetail = { readonly code: "NbdFailed"; readonly errno: number };
/** `errno` is the server's answer, or 0 where the connection ended. */
export class NbdFailure extends Failure<NbdFailureDetail> {
  constructor(errno: number, message: string) {
    super({ code: "NbdFailed", errno }, message);
  }
}

/** The size limit of one read or write. */
export const NBD_REQUEST_BYTES_MAX = 32 * 1024 * 1024;

const GREETING_BYTES = 18;
const IHAVEOPT = Buffer.from("IHAVEOPT", "latin1");
const CLIENT_FLAGS = 1 | 2; // FIXED_NEWSTYLE, NO_ZEROES
const OPTION = { go: 7, structuredReply: 8 } as const;
const OPTION_REPLY = { ack: 1, info: 3 } as const;
const OPTION_ERRORS = 0x80000000;
const REQUEST = { read: 0, write: 1, disconnect: 2, flush: 3, writeZeroes: 6 } as const;
const REQUEST_MAGIC = 0x25609513;
const SIMPLE_REPLY_MAGIC = 0x67446698;
const STRUCTURED_REPLY_MAGIC = 0x668e33ef;
const CHUNK = { data: 1, hole: 2 } as const;
const CHUNK_ERRORS = 0x8000;
const DONE_FLAG = 1;
/** The size limit of requests without data; the protocol allows 4 GiB. */
const RANGE_BYTES_MAX = 1024 * 1024 * 1024;
/** Only larger reads consult the map first: small ones are mostly of data. */
const UNMAPPED_BYTES_MAX = 1024 * 1024;

/** Bytes that come next, and what is expected after them. */
type Part = { readonly buffer: Buffer; readonly then: (buffer: Buffer) => Part };
type Answer = { data?: Buffer; errno?: number; problem?: string };
type Pending = DiskPart & {
  readonly answer: Answer;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: Error) => void;
};

export class NbdClient {
  readonly #gate: RequestGate;
  readonly #map: ChainMap | undefined;
  #socket: Socket;
  #part: Part;
  #filled = 0;
  #bytes = 0;
  #nextHandle = 1;
  #pending = new Map<number, Pending>();
  #end: NbdFailure | undefined;
  #isGathering = false;
  #opened: { readonly resolve: () => void; readonly reject: (error: Error) => void } | undefined;

  private constructor(socket: Socket, name: string, gate: RequestGate, map: ChainMap | undefined) {
    this.#map = map;
    this.#gate = gate;
    this.#socket = socket;
    this.#part = {
      buffer: Buffer.alloc(GREETING_BYTES),
      then: () => {
        this.#socket.write(encodeOptions(name));
        return this.#optionReply();
      },
    };
    socket.on("data", (chunk: Buffer) => {
      this.#take(chunk);
    });
    socket.on("error", (error) => {
      this.#fail(error.message);
    });
    socket.on("close", () => {
      this.#fail("the storage daemon closed the connection");
    });
  }

  /** Every request passes `gate`. An export that is only written needs no `map`. */
  static async connect(path: string, name: string, gate: RequestGate, map?: ChainMap): Promise<NbdClient> {
    const client = new NbdClient(connectSocket({ path }), name, gate, map);
    await new Promise<void>((resolve, reject) => {
      client.#opened = { resolve, reject };
    });
    return client;
  }

  /** The size of the export. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Where the export's layers hold something. */
  get map(): ChainMap {
    return present(this.#map, "an export that is listed has a map");
  }

  /** The data must not change before the answer. */
  async write(offset: number, data: Buffer): Promise<void> {
    this.#map?.noteWrite({ offset, bytes: data.length });
    await this.#ask(REQUEST.write, { offset, bytes: data.length }, data);
  }

  async zero(offset: number, bytes: number): Promise<void> {
    for (const part of splitParts({ offset, bytes }, RANGE_BYTES_MAX)) {
      await this.#ask(REQUEST.writeZeroes, part);
    }
  }

  /** Resolves with "zeros" if the whole part is a hole. */
  async read(offset: number, bytes: number): Promise<Buffer | "zeros"> {
    if (
      bytes > UNMAPPED_BYTES_MAX &&
      (await this.#map?.listData({ offset, bytes }))?.length === 0 &&
      this.#end === undefined
    ) {
      return "zeros";
    }
    const { data } = await this.#ask(REQUEST.read, { offset, bytes });
    return data ?? "zeros";
  }

  /** When it has resolved, everything that was answered before is in the file, and synced unless the layer is volatile. */
  async flush(): Promise<void> {
    await this.#ask(REQUEST.flush, { offset: 0, bytes: 0 });
  }

  /** What the uppermost `layersCount` layers hold, in order; the first of them is the export's own. */
  listAllocated(part: DiskPart, layersCount = 1): Promise<readonly DiskPart[]> {
    return this.map.listAllocated(part, layersCount);
  }

  close(): void {
    if (this.#end === undefined) {
      this.#socket.write(encodeRequest(REQUEST.disconnect, 0, { offset: 0, bytes: 0 }));
      this.#socket.end();
      this.#fail("closed by this side");
    }
  }

  #ask(type: number, part: DiskPart, data?: Buffer): Promise<Answer> {
    return this.#gate.pass(() => this.#send(type, part, data));
  }

  #send(type: number, { offset, bytes }: DiskPart, data?: Buffer): Promise<Answer> {
    return new Promise((resolve, reject) => {
      if (this.#end !== undefined) {
        reject(this.#end);
        return;
      }
      const handle = this.#nextHandle++;
      this.#pending.set(handle, { offset, bytes, answer: {}, resolve, reject });
      this.#gather();
      this.#socket.write(encodeRequest(type, handle, { offset, bytes }));
      if (data !== undefined) {
        this.#socket.write(data);
      }
    });
  }

  /** Requests that are made one right after the other go out together, which makes small ones much cheaper. */
  #gather(): void {
    if (!this.#isGathering) {
      this.#isGathering = true;
      this.#socket.cork();
      process.nextTick(() => {
        this.#isGathering = false;
        this.#socket.uncork();
      });
    }
  }

  #take(chunk: Buffer): void {
    let at = 0;
    while (this.#end === undefined && (at < chunk.length || this.#part.buffer.length === 0)) {
      const { buffer, then } = this.#part;
      const copied = chunk.copy(buffer, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled === buffer.length) {
        this.#filled = 0;
        this.#part = then(buffer);
      }
    }
  }

  #optionReply(): Part {
    return {
      buffer: Buffer.alloc(20),
      then: (head) => {
        const [option, type, length] = [head.readUInt32BE(8), head.readUInt32BE(12), head.readUInt32BE(16)];
        return { buffer: Buffer.alloc(length), then: (payload) => this.#takeOptionReply(option, type, payload) };
      },
    };
  }

  #takeOptionReply(option: number, type: number, payload: Buffer): Part {
    if (type >= OPTION_ERRORS) {
      this.#fail(`the storage daemon refused the export: ${payload.toString("utf8")}`);
    } else if (option === OPTION.go && type === OPTION_REPLY.info && payload.readUInt16BE(0) === 0) {
      this.#bytes = Number(payload.readBigUInt64BE(2));
    } else if (option === OPTION.go && type === OPTION_REPLY.ack) {
      this.#opened?.resolve();
      return this.#reply();
    }
    return this.#optionReply();
  }

  #reply(): Part {
    return {
      buffer: Buffer.alloc(16),
      then: (head) => {
        const magic = head.readUInt32BE(0);
        const handle = Number(head.readBigUInt64BE(8));
        if (magic === SIMPLE_REPLY_MAGIC) {
          const errno = head.readUInt32BE(4);
          return this.#settle(handle, errno === 0 ? undefined : errno);
        }
        if (magic !== STRUCTURED_REPLY_MAGIC) {
          this.#fail("the storage daemon sent what is no answer");
          return this.#reply();
        }
        const [flags, type] = [head.readUInt16BE(4), head.readUInt16BE(6)];
        return {
          buffer: Buffer.alloc(4),
          then: (length) => this.#chunk({ flags, type, handle }, length.readUInt32BE(0)),
        };
      },
    };
  }

  #chunk(head: { readonly flags: number; readonly type: number; readonly handle: number }, length: number): Part {
    const pending = this.#pending.get(head.handle);
    if (pending === undefined) {
      this.#fail("the storage daemon answered what nobody asked");
      return this.#reply();
    }
    const next = (errno?: number): Part =>
      (head.flags & DONE_FLAG) === 0 ? this.#reply() : this.#settle(head.handle, errno);
    if (head.type === CHUNK.data) {
      return {
        buffer: Buffer.alloc(8),
        then: (place) => {
          const at = Number(place.readBigUInt64BE(0)) - pending.offset;
          // Holes are not sent, so what is around the data has to be zeros.
          pending.answer.data ??=
            length - 8 === pending.bytes ? Buffer.allocUnsafe(pending.bytes) : Buffer.alloc(pending.bytes);
          return { buffer: pending.answer.data.subarray(at, at + length - 8), then: () => next() };
        },
      };
    }
    return {
      buffer: Buffer.alloc(length),
      then: (payload) => {
        if (head.type >= CHUNK_ERRORS) {
          pending.answer.errno = payload.readUInt32BE(0);
          pending.answer.problem = payload.toString("utf8", 6, 6 + payload.readUInt16BE(4));
        }
        return next();
      },
    };
  }

  #settle(handle: number, errno?: number): Part {
    const pending = this.#pending.get(handle);
    this.#pending.delete(handle);
    const failed = errno ?? pending?.answer.errno;
    if (failed === undefined) {
      pending?.resolve(pending.answer);
    } else {
      const problem = pending?.answer.problem === undefined ? "" : ` (${pending.answer.problem})`;
      pending?.reject(new NbdFailure(failed, `the storage daemon answered with error ${failed}${problem}`));
    }
    return this.#reply();
  }

  #fail(reason: string): void {
    if (this.#end !== undefined) {
      return;
    }
    this.#end = new NbdFailure(0, reason);
    this.#opened?.reject(this.#end);
    for (const { reject } of this.#pending.values()) {
      reject(this.#end);
    }
    this.#pending.clear();
    if (!this.#socket.writableEnded) {
      this.#socket.destroy();
    }
  }
}

function encodeRequest(type: number, handle: number, { offset, bytes }: DiskPart): Buffer {
  const head = Buffer.alloc(28);
  head.writeUInt32BE(REQUEST_MAGIC, 0);
  head.writeUInt16BE(type, 6);
  head.writeBigUInt64BE(BigInt(handle), 8);
  head.writeBigUInt64BE(BigInt(offset), 16);
  head.writeUInt32BE(bytes, 24);
  return head;
}

function encodeOptions(name: string): Buffer {
  const flags = Buffer.alloc(4);
  flags.writeUInt32BE(CLIENT_FLAGS);
  return Buffer.concat([
    flags,
    encodeOption(OPTION.structuredReply, []),
    encodeOption(OPTION.go, [encodeText(name), Buffer.alloc(2)]),
  ]);
}

function encodeOption(option: number, parts: readonly Buffer[]): Buffer {
  const payload = Buffer.concat(parts);
  const head = Buffer.alloc(8);
  head.writeUInt32BE(option, 0);
  head.writeUInt32BE(payload.length, 4);
  return Buffer.concat([IHAVEOPT, head, payload]);
}

function encodeText(text: string): Buffer {
  const bytes = Buffer.from(text, "utf8");
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
}
