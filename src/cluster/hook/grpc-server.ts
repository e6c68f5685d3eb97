/**
 * Minimal gRPC server on a Unix socket, for the unary calls that virt-launcher makes.
 *
 * A call is an HTTP/2 POST to /PACKAGE.SERVICE/METHOD with content-type application/grpc. The request and response
 * bodies are one message each: {u8 compressed, u32 big-endian length, bytes}. The response ends with the trailers
 * grpc-status (a number) and, if that is not 0, grpc-message (percent-encoded). A response without a message carries
 * the trailers in its headers.
 *
 * Every request gets a status and the server survives it. A crashed sidecar prevents the guest from starting and
 * KubeVirt never restarts it, so even a bug in a method is logged and returned as INTERNAL.
 *
 * Unsupported: compression (clients use it only if offered), streaming, and deadlines (all methods are synchronous).
 *
 * grpc-js is not used because, measured with Node 24, it needs 4 MB more memory and 40 ms more startup CPU time than
 * node:http2, and a sidecar has only 64 MB and 0.2 cores.
 */
import { createServer, type Http2Server, type ServerHttp2Session, type ServerHttp2Stream } from "node:http2";
import { Failure } from "../../lib/failure.ts";
import { encodeGrpcMessage, GRPC_PREFIX_BYTES } from "../../platform/net/protobuf.ts";
import type { Log } from "../../platform/telemetry/log.ts";

/** The gRPC statuses that are used here, with their numbers. */
const STATUS = {
  INVALID_ARGUMENT: 3,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
} as const;
export type GrpcStatus = keyof typeof STATUS;

/** A method throws this to choose the status of its response. */
export class GrpcFailure extends Failure<{ readonly code: GrpcStatus }> {}

/** Takes the encoded request and returns the encoded response. */
export type GrpcMethod = (request: Buffer) => Uint8Array;
export type GrpcMethods = ReadonlyMap<string, GrpcMethod>;

/**
 * VMI annotations are limited to 256 KiB and a domain is about 20 KiB. Messages are copied several times, so more would
 * not fit a sidecar.
 */
const GRPC_MESSAGE_BYTES_MAX = 1024 * 1024;
const CONTENT_TYPE = "application/grpc";
const CLOSE_WITHIN_MS = 1_000;

export class GrpcServer {
  readonly #methods: GrpcMethods;
  readonly #log: Log;
  readonly #server: Http2Server;
  readonly #sessions = new Set<ServerHttp2Session>();

  private constructor(methods: GrpcMethods, log: Log) {
    this.#methods = methods;
    this.#log = log;
    this.#server = createServer()
      .on("session", (session) => {
        this.#sessions.add(session);
        session.once("close", () => this.#sessions.delete(session));
      })
      .on("sessionError", (error) => {
        // virt-launcher causes this after every call.
        this.#log.debug({ error }, "a client connection failed");
      })
      .on("stream", (stream: ServerHttp2Stream, headers) => {
        // The client has gone away. Its request has changed nothing here.
        stream.on("error", (error) => {
          this.#log.debug({ error }, "a call failed");
        });
        if (headers[":method"] === "POST" && headers["content-type"]?.startsWith(CONTENT_TYPE) === true) {
          this.#acceptCall(stream, headers[":path"] ?? "");
        } else {
          stream.respond({ ":status": 415 }, { endStream: true });
        }
      });
  }

  /** Resolves once the server is listening. The caller must remove any stale socket first. */
  static async open(socketPath: string, methods: GrpcMethods, log: Log): Promise<GrpcServer> {
    const opened = new GrpcServer(methods, log);
    await new Promise<void>((resolve, reject) => {
      opened.#server.once("error", reject).listen(socketPath, resolve);
    });
    return opened;
  }

  /** Finishes pending calls, refuses new ones and removes the socket. */
  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => {
      this.#server.close(() => resolve());
    });
    for (const session of this.#sessions) {
      session.close();
    }
    const deadline = setTimeout(() => {
      for (const session of this.#sessions) {
        session.destroy();
      }
    }, CLOSE_WITHIN_MS);
    await closed;
    clearTimeout(deadline);
  }

  #acceptCall(stream: ServerHttp2Stream, path: string): void {
    const chunks: Buffer[] = [];
    let bytes = 0;
    stream.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes <= GRPC_MESSAGE_BYTES_MAX + GRPC_PREFIX_BYTES) {
        chunks.push(chunk);
      } else if (!stream.headersSent) {
        chunks.length = 0;
        this.#refuse(stream, path, tooLarge());
      }
    });
    stream.once("end", () => {
      if (stream.headersSent || stream.destroyed) {
        return;
      }
      try {
        this.#respond(stream, this.#call(path, Buffer.concat(chunks)));
      } catch (error) {
        this.#refuse(stream, path, error);
      }
    });
  }

  #call(path: string, body: Buffer): Uint8Array {
    const method = this.#methods.get(path);
    if (method === undefined) {
      const message = `unknown method ${path}; available: ${[...this.#methods.keys()].join(", ")}`;
      throw new GrpcFailure({ code: "UNIMPLEMENTED" }, message);
    }
    return method(readMessage(body));
  }

  #respond(stream: ServerHttp2Stream, message: Uint8Array): void {
    stream.once("wantTrailers", () => {
      stream.sendTrailers({ "grpc-status": "0" });
    });
    stream.respond({ ":status": 200, "content-type": CONTENT_TYPE }, { waitForTrailers: true });
    stream.end(encodeGrpcMessage(message));
  }

  #refuse(stream: ServerHttp2Stream, path: string, error: unknown): void {
    const failure = error instanceof GrpcFailure ? error : undefined;
    if (failure === undefined) {
      this.#log.error({ error, path }, "a call failed because of a bug");
    } else {
      this.#log.warn({ path, code: failure.detail.code, says: failure.message }, "a call was refused");
    }
    if (stream.headersSent || stream.destroyed) {
      stream.destroy(); // The response has started, so no status can be sent.
      return;
    }
    const headers = {
      ":status": 200,
      "content-type": CONTENT_TYPE,
      "grpc-status": String(STATUS[failure?.detail.code ?? "INTERNAL"]),
      "grpc-message": encodeStatusMessage(failure?.message ?? `bug in the hook: ${String(error)}`),
    };
    stream.respond(headers, { endStream: true });
    // The rest of the request is read and dropped: a reset could reach the client before the status.
    stream.resume();
  }
}

function readMessage(body: Buffer): Buffer {
  if (body.length < GRPC_PREFIX_BYTES) {
    throw new GrpcFailure({ code: "INVALID_ARGUMENT" }, "the request contains no message");
  }
  const length = body.readUInt32BE(1);
  if (length > GRPC_MESSAGE_BYTES_MAX) {
    throw tooLarge();
  }
  if (body[0] !== 0) {
    throw new GrpcFailure({ code: "UNIMPLEMENTED" }, "compressed messages are not supported");
  }
  if (body.length !== GRPC_PREFIX_BYTES + length) {
    const message = `expected one message of ${length} bytes, but received ${body.length - GRPC_PREFIX_BYTES} bytes`;
    throw new GrpcFailure({ code: "INVALID_ARGUMENT" }, message);
  }
  return body.subarray(GRPC_PREFIX_BYTES);
}

function tooLarge(): GrpcFailure {
  const message = `a message may have at most ${GRPC_MESSAGE_BYTES_MAX} bytes`;
  return new GrpcFailure({ code: "RESOURCE_EXHAUSTED" }, message);
}

/** Percent-encodes every UTF-8 byte other than printable ASCII, and the percent sign. */
function encodeStatusMessage(text: string): string {
  return [...Buffer.from(text)]
    .map((byte) =>
      byte >= 0x20 && byte <= 0x7e && byte !== 0x25
        ? String.fromCharCode(byte)
        : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`,
    )
    .join("");
}
