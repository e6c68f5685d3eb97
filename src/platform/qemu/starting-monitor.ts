/** Connects to the monitor of a QEMU that has just been started. */
import type { ChildProcess } from "node:child_process";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { hasBusyThread } from "../linux/linux-process.ts";
import { connectWithRetry, type QmpClient } from "./qmp-client.ts";

export type MonitorStart =
  | { readonly tag: "connected"; readonly qmp: QmpClient }
  | { readonly tag: "notRun"; readonly cause: Error }
  | { readonly tag: "exited"; readonly status: string }
  | { readonly tag: "timedOut"; readonly cause: unknown };

const POLL_MS = 5;
/** A QEMU that is still busy after this time has long handed its monitor over. */
const SETTLE_MS = 5_000;

/**
 * Call this in the same tick as `spawn`, so that it sees the child's events. The main thread executes commands only once the machine
 * is built, so a connected QEMU has accepted its arguments.
 */
export async function waitForMonitor(child: ChildProcess, path: string, withinMs: number): Promise<MonitorStart> {
  const end = new AbortController();
  const ended = new Promise<MonitorStart>((resolve) => {
    child.once("error", (cause) => resolve({ tag: "notRun", cause }));
    child.once("exit", (code, signal) => resolve({ tag: "exited", status: signal ?? `status ${code ?? "unknown"}` }));
  }).finally(() => end.abort());
  const connected = connect(child, path, { withinMs, signal: end.signal }).then(
    (qmp): MonitorStart => ({ tag: "connected", qmp }),
    (cause: unknown): MonitorStart => ({ tag: "timedOut", cause }),
  );
  return Promise.race([ended, connected]);
}

/**
 * QEMU hands its monitor to another thread while it starts. If a client connects just then, both threads accept, and the main thread
 * hangs in accept(). The hand-over is done once all threads sleep.
 */
async function connect(
  { pid }: ChildProcess,
  path: string,
  { withinMs, signal }: { readonly withinMs: number; readonly signal: AbortSignal },
): Promise<QmpClient> {
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  const isBusy = (): boolean => pid !== undefined && elapsedMs() < SETTLE_MS && hasBusyThread(pid);
  while ((!existsSync(path) || isBusy()) && elapsedMs() < withinMs) {
    await sleep(POLL_MS, undefined, { signal });
  }
  return connectWithRetry(path, { withinMs: withinMs - elapsedMs(), signal });
}
