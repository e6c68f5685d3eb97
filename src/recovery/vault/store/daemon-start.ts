/**
 * Starts the storage daemon of a store, unless another vault has it open.
 *
 * The daemon's monitor accepts one client at a time, which makes it the lock of the store. A monitor that sends its
 * greeting belongs to the daemon of a killed vault, and that daemon is terminated. A silent one belongs to a live
 * vault.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { type FileHandle, open } from "node:fs/promises";
import { connectWithRetry, QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { QmpFailure } from "../../../platform/qemu/qmp-failure.ts";
import { listKeyOptions } from "./layer-file.ts";
import { VaultStoreFailure } from "./vault-store-failure.ts";

const EXECUTABLE = "qemu-storage-daemon";
const MONITOR_SOCKET = "daemon.sock";
const START_TIMEOUT_MS = 30_000;
const STDERR_LENGTH_MAX = 2000;
/** No time limit, for commands that wait for a disk. They fail only when the daemon ends. */
export const NO_QMP_TIMEOUT = { timeoutMs: 0 } as const;

export type StartedDaemon = {
  readonly process: ChildProcess;
  /** The store's open directory. Sockets are reached through its descriptor, because their paths could be too long. */
  readonly directoryHandle: FileHandle;
  readonly qmp: QmpClient;
};

export const socketPath = (directoryHandle: FileHandle, name: string): string =>
  `/proc/self/fd/${directoryHandle.fd}/${name}`;

export async function startDaemon(directory: string, keyFile: string | undefined): Promise<StartedDaemon> {
  const directoryHandle = await open(directory, "r");
  try {
    const path = socketPath(directoryHandle, MONITOR_SOCKET);
    await stopOrphanedDaemon(path);
    // With wait=off, QEMU can accept the connection while it moves the monitor to its I/O thread, and then garbles the stream.
    const monitor = ["--chardev", `socket,id=monitor,path=${MONITOR_SOCKET},server=on,wait=on`];
    const process = spawn(EXECUTABLE, [...listKeyOptions(keyFile), ...monitor, "--monitor", "chardev=monitor"], {
      cwd: directory,
      stdio: ["ignore", "ignore", "pipe"],
    });
    let stderrTail = "";
    process.stderr.setEncoding("utf8").on("data", (text: string) => {
      stderrTail = (stderrTail + text).slice(-STDERR_LENGTH_MAX);
    });
    await once(process, "spawn").catch((error: unknown) => {
      const problem = `${EXECUTABLE} does not start; install it (Debian: qemu-system-common)`;
      throw new VaultStoreFailure("StoreBroken", problem, error);
    });
    const exited = new AbortController();
    process.once("exit", () => {
      exited.abort();
    });
    const qmp = await connectWithRetry(path, { withinMs: START_TIMEOUT_MS, signal: exited.signal }).catch(
      (error: unknown) => {
        process.kill("SIGKILL");
        throw new VaultStoreFailure("StoreBroken", `${EXECUTABLE} does not respond: ${stderrTail.trim()}`, error);
      },
    );
    return { process, directoryHandle, qmp };
  } catch (error) {
    await directoryHandle.close();
    throw error;
  }
}

async function stopOrphanedDaemon(path: string): Promise<void> {
  const qmp = await QmpClient.connect(path).catch((error: unknown) => {
    // A daemon that was killed a moment ago may still accept the connection, and then drops it.
    if (
      error instanceof QmpFailure &&
      /ECONNREFUSED|ENOENT|ECONNRESET|EPIPE|closed the connection/.test(error.message)
    ) {
      return undefined;
    }
    throw new VaultStoreFailure("StoreInUse", "another vault has this store open; stop that vault first", error);
  });
  if (qmp !== undefined) {
    await qmp.execute("quit", {}, NO_QMP_TIMEOUT).catch(() => undefined); // It may exit before it responds.
    await qmp.closed;
  }
}
