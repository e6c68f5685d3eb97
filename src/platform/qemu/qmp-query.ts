/**
 * One-shot QMP query to a QEMU that has no engine yet. It occupies the monitor briefly, while the next client waits in
 * the listen backlog. QEMU opens its monitor early and responds once the machine is initialized.
 */
import { connectPinned } from "../linux/pinned-files.ts";
import { LineSplitter } from "../net/line-splitter.ts";
import { startLateTimer } from "../telemetry/late-timer.ts";

export type QmpQuery = {
  readonly execute: string;
  readonly arguments?: object;
  readonly id: string;
  readonly timeoutMs: number;
  /** The limit on bytes received up to the end of the response. */
  readonly receivedBytesMax: number;
};

type QmpResponse = { readonly id?: unknown; readonly return?: unknown } | null;

const STATE_QUERY = { execute: "query-status", id: "state", receivedBytesMax: 65_536 } as const;

/** QEMU's run state, such as `prelaunch`; undefined while it does not answer. */
export async function readRunState(qmpPath: string, timeoutMs: number): Promise<string | undefined> {
  const response = await queryMonitor(qmpPath, { ...STATE_QUERY, timeoutMs }).catch(() => undefined);
  const { status } = (response ?? {}) as { readonly status?: unknown };
  return typeof status === "string" ? status : undefined;
}

/** Resolves with what the command returns, or with undefined if QEMU refuses it. Rejects if there is no response. */
export function queryMonitor(
  qmpPath: string,
  { execute, arguments: args, id, timeoutMs, receivedBytesMax }: QmpQuery,
): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const socket = connectPinned(qmpPath);
    const stopTimer = startLateTimer(timeoutMs, () => {
      socket.destroy(new Error(`QEMU has not answered ${execute} within ${timeoutMs} ms`));
    });
    const lines = new LineSplitter();
    let receivedBytes = 0;
    socket.once("connect", () => {
      socket.write(`{"execute":"qmp_capabilities"}\n${JSON.stringify({ execute, arguments: args, id })}\n`);
    });
    socket.on("data", (chunk: Buffer) => {
      receivedBytes += chunk.length;
      const response = [...lines.split(chunk)].map(parseLine).find((each) => each?.id === id);
      if (response !== undefined) {
        resolve(response?.return);
        socket.destroy();
      } else if (receivedBytes > receivedBytesMax) {
        socket.destroy(new Error(`QEMU's response to ${execute} is too large: delete the VM's pod`));
      }
    });
    socket.on("error", reject);
    socket.once("close", () => {
      stopTimer();
      reject(new Error(`QEMU ended before it answered ${execute}`));
    });
  });
}

function parseLine(line: Buffer): QmpResponse {
  try {
    return JSON.parse(line.toString("utf8")) as QmpResponse;
  } catch {
    return null;
  }
}
