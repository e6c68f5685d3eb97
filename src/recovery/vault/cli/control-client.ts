/** Client for the control socket of a vault; see control-messages.ts. */
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { Failure } from "../../../lib/failure.ts";
import { LineSplitter } from "../../../platform/net/line-splitter.ts";
import { CONTROL_SOCKET, type ControlLine, type ControlRequest, type ControlResults } from "./control-messages.ts";

/** The code is `NotRunning`, or the code of the vault's refusal. */
export class ControlFailure extends Failure<{ readonly code: string }> {}

export type VaultControlResponse<Tag extends keyof ControlResults> = {
  readonly result: ControlResults[Tag];
  /** Bytes that follow the result. */
  readonly rest: AsyncIterable<Buffer>;
  readonly close: () => void;
};

/** Sends a request, and resolves with the stream of its response. Destroying that stream cancels the request. */
export type ControlTransport = (request: ControlRequest) => Promise<Readable>;

export const connectToLocalVault =
  (runDirectory: string): ControlTransport =>
  async (request) => {
    const socket = await open(join(runDirectory, CONTROL_SOCKET));
    socket.write(`${JSON.stringify(request)}\n`);
    return socket;
  };

export async function sendVaultControlRequest<Request extends ControlRequest>(
  vault: ControlTransport,
  request: Request,
  onProgress: (message: string) => void,
): Promise<VaultControlResponse<Request["tag"]>> {
  const response = await vault(request);
  const chunks = response[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  const lines = new LineSplitter();
  for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
    for (const bytes of lines.split(next.value)) {
      const line = JSON.parse(bytes.toString("utf8")) as ControlLine;
      if (line.tag === "progress") {
        onProgress(line.says);
      } else if (line.tag === "failed") {
        response.destroy();
        throw new ControlFailure({ code: line.code }, line.message);
      } else {
        const close = (): void => {
          response.destroy();
        };
        return { result: line.result as ControlResults[Request["tag"]], rest: readRest(lines, chunks), close };
      }
    }
  }
  throw new ControlFailure({ code: "NotRunning" }, "the vault exited before it responded; see its log");
}

async function* readRest(lines: LineSplitter, chunks: AsyncIterator<Buffer>): AsyncGenerator<Buffer> {
  yield lines.pending;
  for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
    yield next.value;
  }
}

function open(path: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    socket.once("connect", () => resolve(socket));
    socket.once("error", (cause: NodeJS.ErrnoException) => {
      const remedy =
        cause.code === "EACCES"
          ? "only the user that the vault runs as may connect: use sudo, or that user"
          : "start it with twinrun vault --config FILE, and pass the same file here";
      reject(
        new ControlFailure(
          { code: "NotRunning" },
          `no vault is listening at ${path} (${cause.code ?? ""}): ${remedy}`,
          {
            cause,
          },
        ),
      );
    });
  });
}
