/**
 * Client for libvirt's RPC protocol (https://libvirt.org/kbase/internals/rpc.html), which libvirt keeps stable.
 * It runs no executable from the pod, and needs no process per command.
 *
 * A packet is XDR: its length with these four bytes, then program, version, procedure, type, serial and status, each a big-endian
 * u32, then the arguments. A string is its length and its bytes, padded to four. An optional value has a u32 before it that is 0
 * or 1.
 */
import type { Socket } from "node:net";
import { Failure } from "../../lib/failure.ts";
import { FrameSplitter } from "../../lib/frame-splitter.ts";
import { connectPinned } from "../linux/pinned-files.ts";
import { startLateTimer } from "../telemetry/late-timer.ts";

export type Procedure = { readonly name: string; readonly program: number; readonly number: number };

export class LibvirtFailure extends Failure<{
  readonly code: "LibvirtClosed" | "LibvirtRefused" | "LibvirtTimedOut";
  readonly procedure: string;
}> {}

const HEADER_BYTES = 28;
/** The description of a domain or of its block nodes has some 100 kB; the daemon is in a tenant's pod. */
const PACKET_BYTES_MAX = 8 * 1024 * 1024;
const TYPE = { call: 0, reply: 1, message: 2 } as const;
const CALL_TIMEOUT_MS = 30_000;

const pad = (bytes: number): number => Math.ceil(bytes / 4) * 4;

/** Numbers become u32 and strings XDR strings; bytes are taken as they are. */
export function encodeXdr(...values: readonly (number | string | Buffer)[]): Buffer {
  return Buffer.concat(
    values.map((value) => {
      if (typeof value === "object") {
        return value;
      }
      const text = Buffer.from(typeof value === "string" ? value : "");
      const encoded = Buffer.alloc(4 + pad(text.length));
      encoded.writeUInt32BE(typeof value === "string" ? text.length : value);
      text.copy(encoded, 4);
      return encoded;
    }),
  );
}

export const encodeCall = ({ program, number }: Procedure, serial: number, args: Buffer): Buffer =>
  encodeXdr(HEADER_BYTES + args.length, program, 1, number, TYPE.call, serial, 0, args);

/** Reads values one after the other; throws a RangeError at the end of the bytes. */
export class XdrReader {
  readonly bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }

  skip(bytes: number): this {
    this.#at += bytes;
    return this;
  }

  number(): number {
    return this.bytes.readUInt32BE(this.skip(4).#at - 4);
  }

  text(): string {
    const bytes = this.number();
    const start = this.#at;
    if (this.skip(pad(bytes)).#at > this.bytes.length) {
      throw new RangeError("a string is longer than its packet");
    }
    return this.bytes.toString("utf8", start, start + bytes);
  }

  optionalText(): string | undefined {
    return this.number() === 0 ? undefined : this.text();
  }
}

type Pending = PromiseWithResolvers<XdrReader> & { readonly procedure: string };

export class LibvirtConnection {
  /** Called for the daemon's asynchronous messages. */
  onMessage: (procedure: Omit<Procedure, "name">, body: XdrReader) => void = () => undefined;
  /** Resolves with the close reason. */
  readonly closed: Promise<string>;
  readonly socket: Socket;
  readonly #pending = new Map<number, Pending>();
  #serial = 0;
  readonly #packets = new FrameSplitter(4, (header) => {
    const bytes = header.getUint32(0);
    if (bytes < HEADER_BYTES || bytes > PACKET_BYTES_MAX) {
      throw new Error(`it has sent a packet of ${bytes} bytes`);
    }
    return { length: bytes - 4 };
  });
  #closeReason: string | undefined;

  /** `path` may be in a pod. A socket that is not there fails the first call. */
  constructor(path: string) {
    const { promise, resolve } = Promise.withResolvers<string>();
    this.closed = promise;
    this.socket = connectPinned(path);
    this.socket.on("data", (chunk: Buffer) => {
      try {
        this.#onData(chunk);
      } catch (error) {
        this.socket.destroy(error as Error);
      }
    });
    this.socket.on("error", (error) => (this.#closeReason ??= error.message));
    this.socket.on("close", () => {
      this.#closeReason ??= "it has closed the connection";
      for (const { reject, procedure } of this.#pending.values()) {
        reject(this.#closedError(procedure));
      }
      resolve(this.#closeReason);
    });
  }

  /** Rejects with a {@link LibvirtFailure}. */
  async call(procedure: Procedure, args: Buffer): Promise<XdrReader> {
    const { name } = procedure;
    if (this.#closeReason !== undefined) {
      throw this.#closedError(name);
    }
    const serial = ++this.#serial;
    const pending = { ...Promise.withResolvers<XdrReader>(), procedure: name };
    this.#pending.set(serial, pending);
    const stopTimer = startLateTimer(CALL_TIMEOUT_MS, () => {
      const message = `libvirt did not answer ${name} within ${CALL_TIMEOUT_MS} ms`;
      pending.reject(new LibvirtFailure({ code: "LibvirtTimedOut", procedure: name }, message));
    });
    this.socket.write(encodeCall(procedure, serial, args));
    try {
      return await pending.promise;
    } finally {
      stopTimer();
      this.#pending.delete(serial);
    }
  }

  #closedError(procedure: string): LibvirtFailure {
    const message = `libvirt in the VMI's pod is unreachable: ${this.#closeReason ?? ""}`;
    return new LibvirtFailure({ code: "LibvirtClosed", procedure }, message);
  }

  #onData(chunk: Buffer): void {
    this.#packets.push(chunk, ({ buffer }) => this.#onPacket(new XdrReader(Buffer.from(buffer))));
  }

  #onPacket(packet: XdrReader): void {
    const [program, number] = [packet.number(), packet.skip(4).number()];
    const [type, serial, status] = [packet.number(), packet.number(), packet.number()];
    const body = new XdrReader(packet.bytes.subarray(HEADER_BYTES - 4));
    const pending = type === TYPE.reply ? this.#pending.get(serial) : undefined;
    if (type === TYPE.message) {
      this.onMessage({ program, number }, body);
    } else if (status === 0) {
      pending?.resolve(body);
    } else if (pending !== undefined) {
      // An error begins with its code and its domain.
      const message = `libvirt refused ${pending.procedure}: ${body.skip(8).optionalText() ?? "without a reason"}`;
      pending.reject(new LibvirtFailure({ code: "LibvirtRefused", procedure: pending.procedure }, message));
    }
  }
}
