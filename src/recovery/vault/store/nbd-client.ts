/**
 * Reads and writes one export of a qemu-storage-daemon over a unix socket.
 *
 * Protocol: fixed newstyle handshake with GO and structured replies, so that holes are told and not sent
 * (https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md). Requests are carried out concurrently, in any
 * order, so a caller that writes to the same place twice has to wait for the first answer. QEMU carries out 16 of them
 * at a time and leaves the others in the socket.
 */
import { connect as connectSocket, type Socket } from "node:net";
import { Failure } from "../../../lib/failure.ts";
import { type RequestGate } from "./request-gate.ts";

export type NbdFailureDetail = { readonly code: "NbdFailed"; readonly errno: number };
/** `errno` is the server's answer, or 0 where the connection ended. */
export class NbdFailure extends Failure<NbdFailureDetail> {
  constructor(errno: number, message: string) {
    super({ code: "NbdFailed", errno }, message);
  }
}

export type DiskPart = { readonly offset: number; readonly bytes: number };

/** What a connection can list: which layers hold a part, or which parts are holes. */
export type NbdView = "layers" | "holes";

/** The size limit of one read or write. */
export const NBD_REQUEST_BYTES_MAX = 32 * 1024 * 1024;

const GREETING_BYTES = 18;
const IHAVEOPT = Buffer.from("IHAVEOPT", "latin1");
const CLIENT_FLAGS = 1 | 2; // FIXED_NEWSTYLE, NO_ZEROES
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 } as const;
const OPTION_REPLY = { ack: 1, info: 3 } as const;
const OPTION_ERRORS = 0x80000000;
const REQUEST = { read: 0, write: 1, disconnect: 2, flush: 3, writeZeroes: 6, blockStatus: 7 } as const;
const REQUEST_MAGIC = 0x25609513;
const SIMPLE_REPLY_MAGIC = 0x67446698;
const STRUCTURED_REPLY_MAGIC = 0x668e33ef;
const CHUNK = { data: 1, hole: 2, status: 5 } as const;
const CHUNK_ERRORS = 0x8000;
const DONE_FLAG = 1;
/** The size limit of requests without data; the protocol allows 4 GiB. */
const RANGE_BYTES_MAX = 1024 * 1024 * 1024;
const CONTEXTS: Readonly<Record<NbdView, string>> = { layers: "qemu:allocation-depth", holes: "base:allocation" };
const OWN_DEPTH = 1;

/** Bytes that come next, and what is expected after them. */
type Part = { readonly buffer: Buffer; readonly then: (buffer: Buffer) => Part };
/**
 * In the view of layers, `status` counts them from the export's own one, which is 1; 0 where none holds anything. In the view of
 * holes it is 0 for data.
 */
type Extent = DiskPart & { readonly status: number };
type Answer = { data?: Buffer; extents?: readonly Extent[]; errno?: number; problem?: string };
type Pending = DiskPart & {
  readonly answer: Answer;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: Error) => void;
};

export class NbdClient {
  readonly #gate: RequestGate;
  #socket: Socket;
  #part: Part;
  #filled = 0;
  #bytes = 0;
  #nextHandle = 1;
  #pending = new Map<number, Pending>();
  #end: NbdFailure | undefined;
  #isGathering = false;
  #opened: { readonly resolve: () => void; readonly reject: (error: Error) => void } | undefined;

  private constructor(socket: Socket, name: string, view: NbdView, gate: RequestGate) {
    this.#gate = gate;
    this.#socket = socket;
    this.#part = {
      buffer: Buffer.alloc(GREETING_BYTES),
      then: () => {
        this.#socket.write(encodeOptions(name, view));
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

  /** Every request passes `gate`. */
  static async connect(path: string, name: string, view: NbdView, gate: RequestGate): Promise<NbdClient> {
    const client = new NbdClient(connectSocket({ path }), name, view, gate);
    await new Promise<void>((resolve, reject) => {
      client.#opened = { resolve, reject };
    });
    return client;
  }

  /** The size of the export. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The data must not change before the answer. */
  async write(offset: number, data: Buffer): Promise<void> {
    await this.#ask(REQUEST.write, { offset, bytes: data.length }, data);
  }

  async zero(offset: number, bytes: number): Promise<void> {
    for (const part of splitParts({ offset, bytes }, RANGE_BYTES_MAX)) {
      await this.#ask(REQUEST.writeZeroes, part);
    }
  }

  /** Resolves with "zeros" if the whole part is a hole. */
  async read(offset: number, bytes: number): Promise<Buffer | "zeros"> {
    const { data } = await this.#ask(REQUEST.read, { offset, bytes });
    return data ?? "zeros";
  }

  /** When it has resolved, everything that was answered before is on the disk. */
  async flush(): Promise<void> {
    await this.#ask(REQUEST.flush, { offset: 0, bytes: 0 });
  }

  /**
   * What the uppermost `layersCount` layers hold, in order; the first of them is the export's own. The export must have been made
   * with `allocation-depth`.
   */
  listAllocated(part: DiskPart, layersCount = OWN_DEPTH): Promise<readonly DiskPart[]> {
    return this.#listParts(part, (depth) => depth >= OWN_DEPTH && depth <= layersCount);
  }

  /** The parts that read as zeros without any data behind them, in order. The connection must have the view `holes`. */
  listHoles(part: DiskPart): Promise<readonly DiskPart[]> {
    return this.#listParts(part, (flags) => flags !== 0);
  }

  async #listParts({ offset, bytes }: DiskPart, isWanted: (status: number) => boolean): Promise<readonly DiskPart[]> {
    const lists: (readonly DiskPart[])[] = [];
    const end = offset + bytes;
    for (let at = offset; at < end;) {
      const { extents = [] } = await this.#ask(REQUEST.blockStatus, {
        offset: at,
        bytes: Math.min(end - at, RANGE_BYTES_MAX),
      });
      const last = extents.at(-1);
      if (last === undefined) {
        throw new NbdFailure(0, "the storage daemon does not say what a layer holds");
      }
      lists.push(extents.filter(({ status }) => isWanted(status)));
      at = last.offset + last.bytes;
    }
    return lists.flat();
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
        if (head.type === CHUNK.status) {
          pending.answer.extents = decodeExtents(payload, pending);
        } else if (head.type >= CHUNK_ERRORS) {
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

export function* splitParts({ offset, bytes }: DiskPart, bytesMax: number): Generator<DiskPart> {
  for (let at = 0; at < bytes; at += bytesMax) {
    yield { offset: offset + at, bytes: Math.min(bytesMax, bytes - at) };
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

function encodeOptions(name: string, view: NbdView): Buffer {
  const flags = Buffer.alloc(4);
  flags.writeUInt32BE(CLIENT_FLAGS);
  const count = Buffer.alloc(4);
  count.writeUInt32BE(1);
  return Buffer.concat([
    flags,
    encodeOption(OPTION.structuredReply, []),
    encodeOption(OPTION.setMetaContext, [encodeText(name), count, encodeText(CONTEXTS[view])]),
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

/** A list of [u32 bytes, u32 status] behind the number of the context. */
function decodeExtents(payload: Buffer, { offset }: DiskPart): readonly Extent[] {
  const extents: Extent[] = [];
  let at = offset;
  for (let place = 4; place < payload.length; place += 8) {
    const bytes = payload.readUInt32BE(place);
    extents.push({ offset: at, bytes, status: payload.readUInt32BE(place + 4) });
    at += bytes;
  }
  return extents;
}
