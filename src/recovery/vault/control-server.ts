/** Control server of the vault, on a unix socket; see control-messages.ts. */
import { chmodSync, mkdirSync, rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { join } from "node:path";
import { Failure } from "../../lib/failure.ts";
import { LineSplitter } from "../../platform/net/line-splitter.ts";
import { encodeVaultMessage, type VaultFrameParts, type VaultRefusalCode } from "../core/wire/vault-wire.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { CONTROL_SOCKET, type ControlLine, type ControlRequest } from "./cli/control-messages.ts";
import type { ControlOutcome, VaultControl } from "./vault-control.ts";
import { toRefusal, VaultRefusal } from "./guests/vault-refusal.ts";

export class VaultAlreadyRunningFailure extends Failure<{ readonly code: "VaultRuns" }> {}

const REQUEST_BYTES_MAX = 64 * 1024;
const MESSAGE_LENGTH_MAX = 4_096;

type FrameStream = NonNullable<ControlOutcome["stream"]>;

/** Throws if another vault is listening, because this one would adopt its guests and tests. */
export async function assertNoOtherVault(runDirectory: string): Promise<void> {
  if (await isListening(join(runDirectory, CONTROL_SOCKET))) {
    const message = `a vault is already running with the run directory ${runDirectory}: stop it, or give this one its own runDirectory`;
    throw new VaultAlreadyRunningFailure({ code: "VaultRuns" }, message);
  }
}

/** Replaces an existing socket, which is assumed to be stale; see {@link assertNoOtherVault}. */
export async function openControlServer(runDirectory: string, control: VaultControl, log: Log): Promise<Server> {
  const path = join(runDirectory, CONTROL_SOCKET);
  mkdirSync(runDirectory, { recursive: true, mode: 0o700 });
  rmSync(path, { force: true });
  const server = createServer((socket) => {
    socket.on("error", () => undefined);
    void serve(socket, control, log);
  });
  const before = process.umask(0o177); // The socket must never exist with a wider mode, not for a moment.
  try {
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject).listen(path, resolve);
    });
  } finally {
    process.umask(before);
  }
  chmodSync(path, 0o600);
  return server;
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path);
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}

async function serve(socket: Socket, control: VaultControl, log: Log): Promise<void> {
  const disconnected = new AbortController();
  socket.once("close", () => {
    disconnected.abort(new VaultRefusal("BadRequest", "the client disconnected"));
  });
  try {
    const request = parseRequest(await readLine(socket));
    const onProgress = (message: string): void => sendLine(socket, { tag: "progress", says: message });
    const { result, stream } = await control.execute(request, { onProgress, signal: disconnected.signal });
    sendLine(socket, { tag: "done", result });
    if (stream !== undefined) {
      await sendFrames(socket, stream, log);
    }
  } catch (error) {
    sendLine(socket, { tag: "failed", ...toErrorResponse(error, log) });
  }
  socket.end();
}

function sendLine(socket: Socket, line: ControlLine): void {
  socket.write(`${JSON.stringify(line)}\n`);
}

/** A failure is sent as a frame too, because the client would misread a line of JSON among frames. */
async function sendFrames(socket: Socket, { frames, end }: FrameStream, log: Log): Promise<void> {
  try {
    for await (const parts of frames) {
      await send(socket, parts);
    }
    await send(socket, encodeVaultMessage({ tag: "readEnd" }));
  } catch (error) {
    const { code, message } = toErrorResponse(error, log);
    const refused = { code: code === "Failed" ? "StorageFailed" : code, message: message.slice(0, MESSAGE_LENGTH_MAX) };
    if (!socket.destroyed) {
      await send(socket, encodeVaultMessage({ tag: "refused", ...refused }));
    }
  } finally {
    await end();
  }
}

function toErrorResponse(
  error: unknown,
  log: Log,
): { readonly code: VaultRefusalCode | "Failed"; readonly message: string } {
  const refusal = toRefusal(error);
  if (refusal !== undefined) {
    return { code: refusal.detail.code, message: refusal.message };
  }
  log.error({ error }, "a control request failed");
  return { code: "Failed", message: error instanceof Error ? error.message : String(error) };
}

function parseRequest(line: string): ControlRequest {
  try {
    return JSON.parse(line) as ControlRequest; // Only our own CLI sends it, run by the vault's user.
  } catch (error) {
    throw new VaultRefusal("BadRequest", "the request is not a line of JSON", error);
  }
}

function readLine(socket: Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    const lines = new LineSplitter();
    socket.on("data", (chunk: Buffer) => {
      const [line] = [...lines.split(chunk)];
      if (line !== undefined) {
        resolve(line.toString("utf8"));
      } else if (lines.pendingBytes > REQUEST_BYTES_MAX) {
        reject(new VaultRefusal("BadRequest", "the request is too long"));
      }
    });
    socket.once("close", () => reject(new VaultRefusal("BadRequest", "no request was sent")));
  });
}

async function send(socket: Socket, parts: VaultFrameParts): Promise<void> {
  const isFlushed = parts.map((part) => socket.write(part)).at(-1);
  if (isFlushed === false && !socket.destroyed) {
    await new Promise<void>((resolve) => {
      socket.once("close", resolve).once("drain", () => {
        socket.off("close", resolve);
        resolve();
      });
    });
  }
  if (socket.destroyed) {
    throw new VaultRefusal("BadRequest", "the client disconnected");
  }
}
