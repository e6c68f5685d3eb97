/**
 * NBD client for one export of QEMU or qemu-storage-daemon.
 *
 * Protocol: fixed newstyle handshake with GO and structured replies, so that holes are not sent as data
 * (https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md). Requests are carried out concurrently, in any
 * order, so a caller that writes to the same range twice has to wait for the first reply. QEMU carries out 16 of them
 * at a time and leaves the others in the socket.
 */
import type { Socket } from "node:net";
import { Failure, messageOf } from "../../lib/failure.ts";

export type NbdFailureDetail = { readonly code: "NbdFailed"; readonly errno: number };
/** `errno` is the server's error code, or 0 where the connection ended. */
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
const OPTION = { go: 7, structuredReply: 8, setMetaContext: 10 } as const;
const OPTION_REPLY = { ack: 1, info: 3 } as const;
const OPTION_ERRORS = 0x80000000;
const REQUEST = { read: 0, write: 1, disconnect: 2, flush: 3, writeZeroes: 6, blockStatus: 7 } as const;
const REQUEST_MAGIC = 0x25609513;
const SIMPLE_REPLY_MAGIC = 0x67446698;
const STRUCTURED_REPLY_MAGIC = 0x668e33ef;
const CHUNK = { data: 1, hole: 2, blockStatus: 5 } as const;
const CHUNK_ERRORS = 0x8000;
const DONE_FLAG = 1;

type ExportOptions = {
  readonly name: string;
  /** The server's name in error messages. */
  readonly server: string;
  /** The metadata context for {@link NbdClient.readStatus}, such as `qemu:dirty-bitmap:NAME`. */
  readonly context?: string;
};
type ByteRange = { readonly offset: number; readonly bytes: number };
/** The metadata context defines the meaning of `flags`. */
export type NbdExtent = ByteRange & { readonly flags: number };

/** A parser state: the buffer to fill, and the transition to the next state. */
type ParserState = { readonly buffer: Buffer; readonly then: (buffer: Buffer) => ParserState };
type Reply = { data?: Buffer; status?: Buffer; errno?: number; problem?: string };
type Pending = ByteRange & {
  readonly reply: Reply;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: Error) => void;
};

export class NbdClient {
  readonly #server: string;
  readonly #socket: Socket;
  #parserState: ParserState;
  #filled = 0;
  #bytes = 0;
  #nextHandle = 1;
  #pending = new Map<number, Pending>();
  #closeError: NbdFailure | undefined;
  #isCorked = false;
  #opened: { readonly resolve: () => void; readonly reject: (error: Error) => void } | undefined;

  private constructor(socket: Socket, options: ExportOptions) {
    this.#server = options.server;
    this.#socket = socket;
    this.#parserState = {
      buffer: Buffer.alloc(GREETING_BYTES),
      then: () => {
        this.#socket.write(encodeOptions(options));
        return this.#optionReply();
      },
    };
    socket.on("data", (chunk: Buffer) => {
      try {
        this.#onData(chunk);
      } catch (error) {
        this.#fail(`${this.#server} sent a malformed reply: ${messageOf(error)}`);
      }
    });
    socket.on("error", (error) => this.#fail(error.message));
    socket.on("close", () => this.#fail(`${this.#server} closed the connection`));
  }

  /** Performs the handshake on `socket`, which may still be connecting. */
  static async open(socket: Socket, options: ExportOptions): Promise<NbdClient> {
    const client = new NbdClient(socket, options);
    await new Promise<void>((resolve, reject) => {
      client.#opened = { resolve, reject };
    });
    return client;
  }

  /** The size of the export. */
  get bytes(): number {
    return this.#bytes;
  }

  get isOpen(): boolean {
    return this.#closeError === undefined;
  }

  /** The data must not change until the write completes. */
  async write(offset: number, data: Buffer): Promise<void> {
    await this.#send(REQUEST.write, { offset, bytes: data.length }, data);
  }

  async zero(range: ByteRange): Promise<void> {
    await this.#send(REQUEST.writeZeroes, range);
  }

  /** Resolves with "zeros" if the whole range is a hole. */
  async read(range: ByteRange): Promise<Buffer | "zeros"> {
    return (await this.#send(REQUEST.read, range)).data ?? "zeros";
  }

  async flush(): Promise<void> {
    await this.#send(REQUEST.flush, { offset: 0, bytes: 0 });
  }

  /** Returns at least one extent. They are consecutive from the start of the range, and may end before the range does. */
  async readStatus(range: ByteRange): Promise<readonly NbdExtent[]> {
    const { status = Buffer.alloc(0) } = await this.#send(REQUEST.blockStatus, range);
    const extents: NbdExtent[] = [];
    // The first four bytes identify the metadata context.
    for (let at = 4, { offset } = range; at < status.length; at += 8) {
      const bytes = status.readUInt32BE(at);
      extents.push({ offset, bytes, flags: status.readUInt32BE(at + 4) });
      offset += bytes;
    }
    if (extents.length === 0) {
      throw new NbdFailure(0, `${this.#server} sent no block status`);
    }
    return extents;
  }

  close(): void {
    if (this.#closeError === undefined) {
      this.#socket.write(encodeRequest(REQUEST.disconnect, 0, { offset: 0, bytes: 0 }));
      this.#socket.end();
      this.#fail("closed by this side");
    }
  }

  #send(type: number, { offset, bytes }: ByteRange, data?: Buffer): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#closeError !== undefined) {
        reject(this.#closeError);
        return;
      }
      const handle = this.#nextHandle++;
      this.#pending.set(handle, { offset, bytes, reply: {}, resolve, reject });
      this.#cork();
      this.#socket.write(encodeRequest(type, handle, { offset, bytes }));
      if (data !== undefined) {
        this.#socket.write(data);
      }
    });
  }

  /** Requests that are made one right after the other go out together, which makes small ones much cheaper. */
  #cork(): void {
    if (!this.#isCorked) {
      this.#isCorked = true;
      this.#socket.cork();
      process.nextTick(() => {
        this.#isCorked = false;
        this.#socket.uncork();
      });
    }
  }

  #onData(chunk: Buffer): void {
    let at = 0;
    while (this.#closeError === undefined && (at < chunk.length || this.#parserState.buffer.length === 0)) {
      const { buffer, then } = this.#parserState;
      const copied = chunk.copy(buffer, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled === buffer.length) {
        this.#filled = 0;
        this.#parserState = then(buffer);
      }
    }
  }

  #optionReply(): ParserState {
    return {
      buffer: Buffer.alloc(20),
      then: (head) => {
        const [option, type, length] = [head.readUInt32BE(8), head.readUInt32BE(12), head.readUInt32BE(16)];
        return { buffer: Buffer.alloc(length), then: (payload) => this.#onOptionReply(option, type, payload) };
      },
    };
  }

  #onOptionReply(option: number, type: number, payload: Buffer): ParserState {
    if (type >= OPTION_ERRORS) {
      this.#fail(`${this.#server} refused the export: ${payload.toString("utf8")}`);
    } else if (option === OPTION.go && type === OPTION_REPLY.info && payload.readUInt16BE(0) === 0) {
      this.#bytes = Number(payload.readBigUInt64BE(2));
    } else if (option === OPTION.go && type === OPTION_REPLY.ack) {
      this.#opened?.resolve();
      return this.#reply();
    }
    return this.#optionReply();
  }

  #reply(): ParserState {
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
          this.#fail(`${this.#server} sent an invalid reply`);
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

  #chunk(
    head: { readonly flags: number; readonly type: number; readonly handle: number },
    length: number,
  ): ParserState {
    const pending = this.#pending.get(head.handle);
    if (pending === undefined) {
      this.#fail(`${this.#server} replied to an unknown request`);
      return this.#reply();
    }
    const next = (errno?: number): ParserState =>
      (head.flags & DONE_FLAG) === 0 ? this.#reply() : this.#settle(head.handle, errno);
    if (head.type === CHUNK.data) {
      return {
        buffer: Buffer.alloc(8),
        then: (offsetField) => {
          const at = Number(offsetField.readBigUInt64BE(0)) - pending.offset;
          // Holes are not sent, so what is around the data has to be zeros.
          pending.reply.data ??=
            length - 8 === pending.bytes ? Buffer.allocUnsafe(pending.bytes) : Buffer.alloc(pending.bytes);
          return { buffer: pending.reply.data.subarray(at, at + length - 8), then: () => next() };
        },
      };
    }
    return {
      buffer: Buffer.alloc(length),
      then: (payload) => {
        if (head.type >= CHUNK_ERRORS) {
          pending.reply.errno = payload.readUInt32BE(0);
          pending.reply.problem = payload.toString("utf8", 6, 6 + payload.readUInt16BE(4));
        } else if (head.type === CHUNK.blockStatus) {
          pending.reply.status = payload;
        }
        return next();
      },
    };
  }

  #settle(handle: number, errno?: number): ParserState {
    const pending = this.#pending.get(handle);
    this.#pending.delete(handle);
    const failed = errno ?? pending?.reply.errno;
    if (failed === undefined) {
      pending?.resolve(pending.reply);
    } else {
      const problem = pending?.reply.problem === undefined ? "" : ` (${pending.reply.problem})`;
      pending?.reject(new NbdFailure(failed, `${this.#server} answered with error ${failed}${problem}`));
    }
    return this.#reply();
  }

  #fail(reason: string): void {
    if (this.#closeError !== undefined) {
      return;
    }
    this.#closeError = new NbdFailure(0, reason);
    this.#opened?.reject(this.#closeError);
    for (const { reject } of this.#pending.values()) {
      reject(this.#closeError);
    }
    this.#pending.clear();
    if (!this.#socket.writableEnded) {
      this.#socket.destroy();
    }
  }
}

function encodeRequest(type: number, handle: number, { offset, bytes }: ByteRange): Buffer {
  const head = Buffer.alloc(28);
  head.writeUInt32BE(REQUEST_MAGIC, 0);
  head.writeUInt16BE(type, 6);
  head.writeBigUInt64BE(BigInt(handle), 8);
  head.writeBigUInt64BE(BigInt(offset), 16);
  head.writeUInt32BE(bytes, 24);
  return head;
}

function encodeOptions({ name, context }: ExportOptions): Buffer {
  return Buffer.concat([
    encodeUint32(CLIENT_FLAGS),
    encodeOption(OPTION.structuredReply, []),
    ...(context === undefined
      ? []
      : [encodeOption(OPTION.setMetaContext, [encodeText(name), encodeUint32(1), encodeText(context)])]),
    encodeOption(OPTION.go, [encodeText(name), Buffer.alloc(2)]),
  ]);
}

const encodeOption = (option: number, parts: readonly Buffer[]): Buffer =>
  Buffer.concat([IHAVEOPT, encodeUint32(option), withLength(Buffer.concat(parts))]);

const encodeText = (text: string): Buffer => withLength(Buffer.from(text));

const withLength = (bytes: Buffer): Buffer => Buffer.concat([encodeUint32(bytes.length), bytes]);

function encodeUint32(value: number): Buffer {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32BE(value);
  return bytes;
}
