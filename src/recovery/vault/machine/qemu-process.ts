/**
 * A QEMU that outlives the process that started it. It is identified by its monitor socket: a client that can connect
 * reaches the right QEMU, and if nothing listens there, no QEMU runs.
 *
 * Its directory contains its sockets, `qemu.pid` and its output in `qemu.log`. It runs in its own session, with a
 * minimal environment.
 */
import { spawn } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Failure } from "../../../lib/failure.ts";
import { connectWithRetry, type QmpClient } from "../../../platform/qemu/qmp-client.ts";
import { type MonitorStart, waitForMonitor } from "../../../platform/qemu/starting-monitor.ts";
import { MACHINE_FILES } from "./machine-arguments.ts";
import { omitUndefined } from "../../../lib/omit-undefined.ts";
import { type RunTpm, startRunTpm } from "./run-tpm.ts";

/** QEMU failed to start; the message includes the tail of its log. */
export class QemuStartFailure extends Failure<{ readonly code: "QemuNotStarted" }> {}

export type QemuLaunch = {
  readonly binary: string;
  readonly args: readonly string[];
  readonly directory: string;
  /** The working directory: an encrypted layer names the one below it without a path. */
  readonly workDirectory: string;
  /** Runs at a low CPU priority. */
  readonly isNiced: boolean;
  /** The shim, for a guest that resumes from saved memory. */
  readonly preload?: string | undefined;
  readonly tpm?: RunTpm | undefined;
};

const START_TIMEOUT_MS = 30_000;
const QUIT_TIMEOUT_MS = 5_000;
const LOG_TAIL_LENGTH = 600;

const monitorOf = (directory: string): string => join(directory, MACHINE_FILES.monitor);
const logOf = (directory: string): string => join(directory, "qemu.log");
const pidOf = (directory: string): string => join(directory, "qemu.pid");

export async function launchQemu(launch: QemuLaunch): Promise<QmpClient> {
  const { binary, args, directory, workDirectory, isNiced, preload } = launch;
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  rmSync(monitorOf(directory), { force: true });
  const output = openSync(logOf(directory), "w", 0o600);
  const tpm =
    launch.tpm &&
    (await startRunTpm(launch.tpm, output).catch((cause: unknown) => {
      closeSync(output);
      throw new QemuStartFailure({ code: "QemuNotStarted" }, "the VM has a TPM, and swtpm cannot be run: install it", {
        cause,
      });
    }));
  const child = spawn(isNiced ? "nice" : binary, isNiced ? ["-n", "15", binary, ...args] : args, {
    detached: true,
    cwd: workDirectory,
    stdio: ["ignore", output, output, ...(tpm === undefined ? [] : [tpm.channel])],
    env: {
      PATH: process.env["PATH"] ?? "/usr/bin:/bin",
      LC_ALL: "C",
      ...omitUndefined({ LD_PRELOAD: preload, TWINRUN_SPEEDUPS: process.env["TWINRUN_SPEEDUPS"] }),
    },
  });
  closeSync(output);
  tpm?.channel.destroy();
  child.unref();
  for (const event of ["error", "exit"]) {
    child.once(event, () => tpm?.child.kill());
  }
  writeFileSync(pidOf(directory), String(child.pid ?? 0), { mode: 0o600 });
  return requireMonitor(await waitForMonitor(child, monitorOf(directory), START_TIMEOUT_MS), launch);
}

function requireMonitor(start: MonitorStart, { binary, directory }: QemuLaunch): QmpClient {
  switch (start.tag) {
    case "connected":
      return start.qmp;
    case "notRun": {
      const message = `${binary} cannot be run (${start.cause.message}): install QEMU, or set qemu to its path in the vault's configuration`;
      throw new QemuStartFailure({ code: "QemuNotStarted" }, message, { cause: start.cause });
    }
    case "exited": {
      const message = `QEMU exited with ${start.status} at startup: ${readRecoveryQemuLog(directory)}`;
      throw new QemuStartFailure({ code: "QemuNotStarted" }, message);
    }
    case "timedOut":
      throw start.cause;
  }
}

export function readRecoveryQemuLog(directory: string): string {
  try {
    const text = readFileSync(logOf(directory), "utf8").trim();
    return text === "" ? "no output" : text.slice(-LOG_TAIL_LENGTH);
  } catch {
    return "no output";
  }
}

/** True if there is a QEMU whose monitor is in this directory. */
export function isQemuListening(directory: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(monitorOf(directory));
    socket.once("connect", () => {
      socket.destroy();
      resolve(true);
    });
    socket.once("error", () => resolve(false));
  });
}

/** Terminates QEMU, which powers its guest off, and resolves when it has exited. */
export async function terminateRecoveryQemu(directory: string, monitor?: QmpClient): Promise<void> {
  const qmp = monitor ?? ((await isQemuListening(directory)) ? await findMonitor(directory) : undefined);
  await qmp?.execute("quit", {}, { timeoutMs: QUIT_TIMEOUT_MS }).catch(() => undefined);
  qmp?.close();
  const deadlineMs = performance.now() + QUIT_TIMEOUT_MS;
  for (let pid = findPid(directory); pid !== undefined; pid = findPid(directory)) {
    if (performance.now() > deadlineMs) {
      process.kill(pid, "SIGKILL");
    }
    await sleep(20);
  }
}

/** Resolves with undefined if the monitor does not respond, as when QEMU's main loop hangs. */
const findMonitor = (directory: string): Promise<QmpClient | undefined> =>
  connectWithRetry(monitorOf(directory), { withinMs: QUIT_TIMEOUT_MS }).catch(() => undefined);

/** Process ids are reused, so the recorded one counts only if its process has the monitor's path in its arguments. */
function findPid(directory: string): number | undefined {
  try {
    const pid = Number(readFileSync(pidOf(directory), "utf8"));
    return pid > 0 && readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(monitorOf(directory)) ? pid : undefined;
  } catch {
    return undefined;
  }
}
