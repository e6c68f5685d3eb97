/** Asks the vault that runs on this computer; see control-messages.ts. */
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { Failure } from "../../../lib/failure.ts";
import { CONTROL_SOCKET, type ControlLine, type ControlRequest, type ControlResults } from "./control-messages.ts";

/** The code is `NotRunning`, or the code of the vault's refusal. */
export class ControlFailure extends Failure<{ readonly code: string }> {}

export type ControlAnswer<Tag extends keyof ControlResults> = {
  readonly result: ControlResults[Tag];
  /** Bytes that follow the result. */
  readonly rest: AsyncIterable<Buffer>;
  readonly close: () => void;
};

export async function askVault<Request extends ControlRequest>(
  runDirectory: string,
  request: Request,
  onProgress: (says: string) => void,
): Promise<ControlAnswer<Request["tag"]>> {
  const path = join(runDirectory, CONTROL_SOCKET);
  const socket = await open(path);
  socket.write(`${JSON.stringify(request)}\n`);
  const chunks = socket[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
  let waiting = Buffer.alloc(0);
  for (;;) {
    const end = waiting.indexOf(0x0a);
    if (end < 0) {
      const next = await chunks.next();
      if (next.done === true) {
        throw new ControlFailure({ code: "NotRunning" }, "the vault ended before it had answered; its log says why");
      }
      waiting = Buffer.concat([waiting, next.value]);
      continue;
    }
    const line = JSON.parse(waiting.toString("utf8", 0, end)) as ControlLine;
    waiting = waiting.subarray(end + 1);
    if (line.tag === "progress") {
      onProgress(line.says);
    } else if (line.tag === "failed") {
      socket.destroy();
      throw new ControlFailure({ code: line.code }, line.message);
    } else {
      const close = (): void => {
        socket.destroy();
      };
      return { result: line.result as ControlResults[Request["tag"]], rest: readRest(waiting, chunks), close };
    }
  }
}

async function* readRest(first: Buffer, chunks: AsyncIterator<Buffer>): AsyncGenerator<Buffer> {
  yield first;
  for (let next = await chunks.next(); next.done !== true; next = await chunks.next()) {
    yield next.value;
  }
}

function open(path: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    socket.once("connect", () => {
      resolve(socket);
    });
    socket.once("error", (cause: NodeJS.ErrnoException) => {
      const remedy =
        cause.code === "EACCES"
          ? "only the user that the vault runs as may ask it: use sudo, or that user"
          : "start it with twinrun vault --config FILE, and name the same file here";
      reject(
        new ControlFailure({ code: "NotRunning" }, `no vault answers at ${path} (${cause.code ?? ""}): ${remedy}`, {
          cause,
        }),
      );
    });
  });
}
