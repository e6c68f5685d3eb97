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

const PROGRAM = "qemu-storage-daemon";
const MONITOR_SOCKET = "daemon.sock";
const START_TIMEOUT_MS = 30_000;
const SAID_LENGTH_MAX = 2000;
/** No time limit, for commands that wait for a disk. They fail only when the daemon ends. */
export const PATIENT = { timeoutMs: 0 } as const;

export type StartedDaemon = {
  readonly process: ChildProcess;
  /** The store's open directory. Sockets are reached through its descriptor, because their paths could be too long. */
  readonly folder: FileHandle;
  readonly qmp: QmpClient;
};

export const socketPath = (folder: FileHandle, name: string): string => `/proc/self/fd/${folder.fd}/${name}`;

export async function startDaemon(directory: string, keyFile: string | undefined): Promise<StartedDaemon> {
  const folder = await open(directory, "r");
  try {
    const path = socketPath(folder, MONITOR_SOCKET);
    await endPredecessor(path);
    // With wait=off, QEMU can accept the connection while it moves the monitor to its I/O thread, and then garbles the stream.
    const monitor = ["--chardev", `socket,id=monitor,path=${MONITOR_SOCKET},server=on,wait=on`];
    const process = spawn(PROGRAM, [...listKeyOptions(keyFile), ...monitor, "--monitor", "chardev=monitor"], {
      cwd: directory,
      stdio: ["ignore", "ignore", "pipe"],
    });
    let said = "";
    process.stderr.setEncoding("utf8").on("data", (text: string) => {
      said = (said + text).slice(-SAID_LENGTH_MAX);
    });
    await once(process, "spawn").catch((error: unknown) => {
      const problem = `${PROGRAM} does not start; install it (Debian: qemu-system-common)`;
      throw new VaultStoreFailure("StoreBroken", problem, error);
    });
    const ended = new AbortController();
    process.once("exit", () => {
      ended.abort();
    });
    const qmp = await connectWithRetry(path, { withinMs: START_TIMEOUT_MS, signal: ended.signal }).catch(
      (error: unknown) => {
        process.kill("SIGKILL");
        throw new VaultStoreFailure("StoreBroken", `${PROGRAM} does not respond: ${said.trim()}`, error);
      },
    );
    return { process, folder, qmp };
  } catch (error) {
    await folder.close();
    throw error;
  }
}

async function endPredecessor(path: string): Promise<void> {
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
    await qmp.execute("quit", {}, PATIENT).catch(() => undefined); // It may exit before it responds.
    await qmp.closed;
  }
}
