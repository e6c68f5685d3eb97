/**
 * One question to a QEMU that no engine holds yet, such as how far it is. Asking takes the monitor for a moment; whoever connects
 * next waits in its backlog. QEMU opens its monitor early and answers once its machine is built.
 */
import { connectPinned } from "../linux/pinned-files.ts";
import { LineSplitter } from "../net/line-splitter.ts";
import { startLateTimer } from "../telemetry/late-timer.ts";

export type QmpQuery = {
  /** A command without arguments. */
  readonly execute: string;
  readonly id: string;
  readonly timeoutMs: number;
  /** How many bytes QEMU may send until the end of its answer. */
  readonly heardMax: number;
};

type Answer = { readonly id?: unknown; readonly return?: unknown } | null;

const STATE_QUESTION = { execute: "query-status", id: "state", heardMax: 65_536 } as const;

/** QEMU's run state, such as `prelaunch`; undefined while it does not answer. */
export async function readRunState(qmpPath: string, timeoutMs: number): Promise<string | undefined> {
  const answer = await askMonitor(qmpPath, { ...STATE_QUESTION, timeoutMs }).catch(() => undefined);
  const { status } = (answer ?? {}) as { readonly status?: unknown };
  return typeof status === "string" ? status : undefined;
}

/** Resolves with what the command returns, or with undefined if QEMU refuses it. Rejects if there is no answer. */
export function askMonitor(qmpPath: string, { execute, id, timeoutMs, heardMax }: QmpQuery): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const socket = connectPinned(qmpPath);
    const stopTimer = startLateTimer(timeoutMs, () => {
      socket.destroy(new Error(`QEMU has not answered ${execute} within ${timeoutMs} ms`));
    });
    const lines = new LineSplitter();
    let heardCount = 0;
    socket.once("connect", () => {
      socket.write(`{"execute":"qmp_capabilities"}\n${JSON.stringify({ execute, id })}\n`);
    });
    socket.on("data", (chunk: Buffer) => {
      heardCount += chunk.length;
      const answer = [...lines.split(chunk)].map(parseLine).find((each) => each?.id === id);
      if (answer !== undefined) {
        resolve(answer?.return);
        socket.destroy();
      } else if (heardCount > heardMax) {
        socket.destroy(new Error(`QEMU says too much in answer to ${execute}: delete the guest's pod`));
      }
    });
    socket.on("error", reject);
    socket.once("close", () => {
      stopTimer();
      reject(new Error(`QEMU ended before it answered ${execute}`));
    });
  });
}

function parseLine(line: Buffer): Answer {
  try {
    return JSON.parse(line.toString("utf8")) as Answer;
  } catch {
    return null;
  }
}
