/**
 * Unix socket server for the engine's courier (DR sender), with the JSON lines protocol of
 * replication/core/journal/source-port.ts.
 */
import { rmSync } from "node:fs";
import { createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { LineSplitter } from "../../../platform/net/line-splitter.ts";
import {
  COMPARED_GRANULES_MAX,
  type FromSource,
  SOURCE_PORT_VERSION,
  SOURCE_SOCKET,
  type ToSource,
} from "../../core/journal/source-port.ts";
import type { Log } from "../../../platform/telemetry/log.ts";

/** Messages of a courier are short. */
const LINE_LENGTH_MAX = 4096;
/** A courier that leaves this much unread is considered hung. */
const UNREAD_BYTES_MAX = 64 * 1024;
/** The longest wait for a freeze or for the group that a courier may ask for. */
const TIMEOUT_MS_MAX = 60_000;
const POINT_ID = /^[!-~]{1,256}$/;

export type CourierConnection = {
  readonly send: (message: FromSource) => void;
  /** Sends the reason, and ends the connection. With `afterMs` both are delayed by that time, and nothing is sent meanwhile. */
  readonly end: (why: string, afterMs?: number) => void;
};

export type SourceListenerOptions = {
  readonly runDirectory: string;
  readonly log: Log;
  readonly onMessage: (connection: CourierConnection, message: ToSource) => void;
  readonly onClosed: (connection: CourierConnection) => void;
};

export class SourceListener {
  readonly #options: SourceListenerOptions;
  readonly #path: string;
  readonly #server: Server;
  #socket: Socket | undefined;

  constructor(options: SourceListenerOptions) {
    this.#options = options;
    this.#path = join(options.runDirectory, SOURCE_SOCKET);
    this.#server = createServer((socket) => this.#accept(socket));
    this.#server.on("error", (error) => {
      options.log.error({ error, path: this.#path }, "cannot listen for the DR sender");
    });
    rmSync(this.#path, { force: true });
    const umask = process.umask(0o177);
    this.#server.listen(this.#path);
    process.umask(umask);
  }

  close(): void {
    this.#server.close();
    this.#socket?.destroy();
  }

  #accept(socket: Socket): void {
    this.#socket?.destroy(); // One courier at a time: the newest.
    this.#socket = socket;
    const connection = openConnection(socket);
    socket.on("error", () => socket.destroy());
    socket.once("close", () => {
      this.#options.onClosed(connection);
    });
    const splitter = new LineSplitter();
    socket.on("data", (chunk: Buffer) => {
      const lines = [...splitter.split(chunk)];
      for (const bytes of splitter.pendingBytes > LINE_LENGTH_MAX ? [splitter.pending] : lines) {
        this.#read(connection, bytes.toString("utf8"));
      }
    });
  }

  #read(connection: CourierConnection, text: string): void {
    const message = text.length > LINE_LENGTH_MAX ? undefined : parseSourceLine(text);
    if (message === undefined) {
      connection.end(`not a message of version ${SOURCE_PORT_VERSION} of source-port.ts: ${text.slice(0, 80)}`);
    } else {
      this.#options.onMessage(connection, message);
    }
  }
}

function openConnection(socket: Socket): CourierConnection {
  let isEnding = false;
  const write = (message: FromSource): void => {
    if (socket.writableLength > UNREAD_BYTES_MAX) {
      socket.destroy();
    } else if (socket.writable) {
      socket.write(`${JSON.stringify(message)}\n`);
    }
  };
  return {
    send: (message) => {
      if (!isEnding) {
        write(message);
      }
    },
    end: (why, afterMs) => {
      const sendEnd = (): void => {
        write({ tag: "over", why });
        socket.end();
      };
      isEnding = true;
      if (afterMs === undefined) {
        sendEnd();
      } else {
        setTimeout(sendEnd, afterMs).unref();
      }
    },
  };
}

export function parseSourceLine(text: string): ToSource | undefined {
  let message: Readonly<Record<string, unknown>>;
  try {
    message = Object(JSON.parse(text)) as Readonly<Record<string, unknown>>;
  } catch {
    return undefined;
  }
  const { tag, version, newestPoint } = message;
  if (tag === "begin" && version === SOURCE_PORT_VERSION && isPointOrNull(newestPoint)) {
    return { tag, version, newestPoint };
  }
  return (
    parseSegmentResult(message) ?? parsePointRequest(message) ?? parseMemoryMessage(message) ?? parseDiffering(message)
  );
}

function parseSegmentResult({ tag, piece, point }: Readonly<Record<string, unknown>>): ToSource | undefined {
  if (tag === "logSent" && isIndex(piece)) {
    return { tag, piece };
  }
  return (tag === "kept" || tag === "offered") && isIndex(piece) && isPoint(point) ? { tag, piece, point } : undefined;
}

function parseDiffering({ tag, disk, granules, repair }: Readonly<Record<string, unknown>>): ToSource | undefined {
  return tag === "differing" && isIndex(disk) && isGranuleList(granules) && typeof repair === "boolean"
    ? { tag, disk, granules, repair }
    : undefined;
}

function parsePointRequest(message: Readonly<Record<string, unknown>>): ToSource | undefined {
  const { tag, frozenWithinMs, freezeTotalMs, togetherWithinMs, memorySince } = message;
  const isMemoryValid = memorySince === undefined || isPointOrNull(memorySince);
  return tag === "cut" &&
    isTimeout(frozenWithinMs) &&
    isTimeout(freezeTotalMs) &&
    isTimeout(togetherWithinMs) &&
    isMemoryValid
    ? { tag, frozenWithinMs, freezeTotalMs, togetherWithinMs, memorySince }
    : undefined;
}

function parseMemoryMessage({ tag, point }: Readonly<Record<string, unknown>>): ToSource | undefined {
  if (tag === "memoryRead") {
    return { tag };
  }
  return tag === "memoryKept" && isPointOrNull(point) ? { tag, point } : undefined;
}

const isTimeout = (value: unknown): value is number | undefined =>
  value === undefined || (typeof value === "number" && value > 0 && value <= TIMEOUT_MS_MAX);

const isIndex = (value: unknown): value is number =>
  typeof value === "number" && Number.isSafeInteger(value) && value >= 0;
const isGranuleList = (value: unknown): value is readonly number[] =>
  Array.isArray(value) && value.length <= COMPARED_GRANULES_MAX && value.every(isIndex);

const isPoint = (value: unknown): value is string => typeof value === "string" && POINT_ID.test(value);
const isPointOrNull = (value: unknown): value is string | null => value === null || isPoint(value);
