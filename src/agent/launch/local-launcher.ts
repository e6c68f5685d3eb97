/**
 * Local launcher: starts QEMU on this host as a process that outlives the agent.
 *
 * Files in the guest's run directory (all gone when its QEMU is gone, except the log):
 *
 *   qemu.json   {version: 1, bootId, pid, startTime, startedAs, argsHash, qemu, disks}: written before an engine is given
 *               the QEMU, so one without this file has never run a guest instruction that mattered and is killed
 *   qmp.sock    QEMU's monitor
 *   tpm.sock    the control socket of its swtpm, if it has a TPM
 *   qemu.log    QEMU's output; rotated when it grows beyond 4 MiB, the last part is kept in qemu.log.1
 *
 * QEMU gets a dedicated environment: TWINRUN_GUEST, TWINRUN_NODE and TWINRUN_RUN_DIRECTORY mark it as ours (strays are
 * found by them; the run directory keeps apart what belongs to other agents of this host), LD_PRELOAD loads the shim. It
 * has a session of its own, so no signal for the agent's terminal or group reaches it.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { createHash } from "node:crypto";
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, readdirSync, rmSync, statSync } from "node:fs";
import { copyFile, truncate } from "node:fs/promises";
import { join } from "node:path";
import { present } from "../../lib/assert.ts";
import type { FoundGuest, GuestAssignment, GuestShape, QemuOrigin } from "../../replication/core/assignment.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { removeIoThreads } from "../../platform/qemu/io-threads.ts";
import { waitForMonitor } from "../../platform/qemu/starting-monitor.ts";
import { listTpmArguments, startSwtpm } from "../../platform/qemu/swtpm.ts";
import { LaunchFailure, type GuestLauncher, type LaunchedGuest } from "./guest-launcher.ts";
import {
  isAlive,
  killProcess,
  listEnvironments,
  readBootId,
  readIdentity,
  readSession,
  type MarkedProcess,
  type ProcessIdentity,
} from "../../platform/linux/linux-process.ts";
import { readStateFile, removeStateFile, writeStateFile } from "../../platform/linux/state-file.ts";

export type LocalLauncherOptions = {
  readonly node: string;
  /** The agent's run directory, in which each guest has a directory of its name. */
  readonly runDirectory: string;
  readonly shim?: string | undefined;
  readonly log: Log;
};

type StateFile = {
  readonly version: 1;
  readonly bootId: string;
  readonly pid: number;
  readonly startTime: string;
  readonly startedAs: GuestShape;
  /** The hash lets a person compare two command lines; no decision depends on it. */
  readonly argsHash: string;
  readonly qemu: Pick<LocalOrigin, "binary" | "args" | "tpmDirectory">;
  readonly disks: GuestAssignment["disks"];
};

type LocalOrigin = Extract<QemuOrigin, { readonly tag: "local" }>;

const STATE_FILE = "qemu.json";
const STATE_VERSION = 1;
/** In the environment of swtpm, in addition to the markers of its QEMU. */
const TPM_MARKER = "TWINRUN_TPM";
/** sun_path holds 108 bytes with its final zero; the engine puts sockets with longer names beside ours. */
const SOCKET_PATH_BYTES_MAX = 107;
const LONGEST_SOCKET_NAME = "qmp-migration-in.sock";
const START_TIMEOUT_MS = 30_000;
const POLL_MS = 500;
const LOG_BYTES_MAX = 4 * 1024 * 1024;
const POLLS_PER_LOG_CHECK = 20;

export class LocalLauncher implements GuestLauncher {
  readonly ownsGuests = true;
  onDied: (guest: string, pid: number) => void = () => undefined;

  readonly #options: LocalLauncherOptions;
  readonly #bootId = readBootId();
  /** The QEMUs that were returned to callers and have not been seen to exit. */
  readonly #known = new Map<string, LaunchedGuest>();
  readonly #pollTimer: NodeJS.Timeout;
  #pollsCount = 0;

  constructor(options: LocalLauncherOptions) {
    this.#options = options;
    this.#pollTimer = setInterval(() => this.#poll(), POLL_MS);
  }

  listGuests(): readonly string[] {
    const recorded = readdirSync(this.#options.runDirectory).filter((guest) => existsSync(this.#statePath(guest)));
    const marked = listEnvironments((environment) => this.#isOurs(environment)).map(readMarkedGuest);
    return [...new Set([...recorded, ...marked])].filter((guest) => guest !== "");
  }

  async adopt({ guest }: Pick<GuestAssignment, "guest">): Promise<LaunchedGuest | undefined> {
    const state = this.#readState(guest);
    const identity = state === undefined ? undefined : { pid: state.pid, startTime: state.startTime };
    await this.#killStrays(guest, identity);
    if (state === undefined || identity === undefined || !isAlive(identity)) {
      this.#forget(guest);
      return undefined;
    }
    const found = this.#toFoundGuest(guest, identity, state.startedAs);
    const launched: LaunchedGuest = {
      found,
      qemu: { tag: "local", ...state.qemu },
      disks: state.disks,
    };
    this.#known.set(guest, launched);
    return launched;
  }

  async start(assignment: GuestAssignment, as: GuestShape): Promise<LaunchedGuest> {
    const { guest, qemu, disks } = assignment;
    if (qemu.tag !== "local") {
      const message = `${guest} is started externally (${qemu.tag}), but this agent runs without a cluster`;
      throw new LaunchFailure({ code: "WrongOrigin", origin: qemu.tag }, message);
    }
    await this.kill(guest);
    this.#prepareDirectory(guest);
    if (qemu.tpmDirectory !== undefined) {
      await startSwtpm({
        directory: qemu.tpmDirectory,
        socket: this.#pathOf(guest, "tpm.sock"),
        logPath: this.#pathOf(guest, "qemu.log"),
        env: { ...this.#environmentOf(guest), [TPM_MARKER]: "1" },
      });
    }
    const args = this.#argsOf(guest, qemu, as);
    const child = this.#spawn(guest, qemu.binary, args);
    const identity = child.pid === undefined ? undefined : readIdentity(child.pid);
    try {
      if (identity !== undefined) {
        writeStateFile(this.#statePath(guest), {
          version: STATE_VERSION,
          bootId: this.#bootId,
          ...identity,
          startedAs: as,
          argsHash: createHash("sha256")
            .update(JSON.stringify([qemu.binary, ...args]))
            .digest("hex"),
          qemu: { binary: qemu.binary, args: qemu.args, tpmDirectory: qemu.tpmDirectory },
          disks,
        } satisfies StateFile);
      }
      await this.#waitForMonitor(guest, qemu.binary, child);
    } catch (error) {
      await this.kill(guest);
      throw error;
    }
    const started = present(identity, "a QEMU that responds has a process");
    const launched: LaunchedGuest = { found: this.#toFoundGuest(guest, started, as), qemu, disks };
    this.#known.set(guest, launched);
    child.once("exit", () => this.#poll());
    return launched;
  }

  async kill(guest: string): Promise<void> {
    this.#known.delete(guest);
    await this.#killStrays(guest, undefined);
    const state = this.#readState(guest);
    if (state !== undefined) {
      // Its environment could not be read if it changed its user; the record still knows it.
      await killProcess({ pid: state.pid, startTime: state.startTime }, this.#options.log);
    }
    this.#forget(guest);
  }

  close(): void {
    clearInterval(this.#pollTimer);
  }

  #poll(): void {
    for (const [guest, { found }] of this.#known) {
      if (!isAlive(found)) {
        this.#forget(guest);
        this.onDied(guest, found.pid);
      }
    }
    this.#pollsCount += 1;
    if (this.#pollsCount % POLLS_PER_LOG_CHECK === 0) {
      for (const guest of this.#known.keys()) {
        void this.#rotateLog(this.#pathOf(guest, "qemu.log"));
      }
    }
  }

  /**
   * QEMU writes with O_APPEND, so it continues at the new end. A few lines may be lost between the copy and the truncation.
   */
  async #rotateLog(path: string): Promise<void> {
    try {
      if (statSync(path).size > LOG_BYTES_MAX) {
        await copyFile(path, `${path}.1`);
        await truncate(path, 0);
      }
    } catch (error) {
      this.#options.log.warn({ error, path }, "cannot rotate QEMU's log");
    }
  }

  #prepareDirectory(guest: string): void {
    const longest = this.#pathOf(guest, LONGEST_SOCKET_NAME);
    if (Buffer.byteLength(longest) > SOCKET_PATH_BYTES_MAX) {
      const message = `${longest} is too long for a unix socket: choose a runDirectory or VM name shorter by ${Buffer.byteLength(longest) - SOCKET_PATH_BYTES_MAX}`;
      throw new LaunchFailure({ code: "PathTooLong", path: longest, bytesMax: SOCKET_PATH_BYTES_MAX }, message);
    }
    mkdirSync(this.#pathOf(guest, ""), { recursive: true, mode: 0o700 });
    rmSync(this.#pathOf(guest, "qmp.sock"), { force: true });
  }

  #argsOf(guest: string, qemu: LocalOrigin, as: GuestShape): readonly string[] {
    const qmpPath = this.#pathOf(guest, "qmp.sock").replaceAll(",", ",,");
    return [
      ...removeIoThreads(qemu.args),
      ...(qemu.tpmDirectory === undefined ? [] : listTpmArguments(this.#pathOf(guest, "tpm.sock"))),
      "-S",
      ...(as === "standby" ? ["-incoming", "defer"] : []),
      // The saved device state has no configuration section; both sides must agree on that.
      "-global",
      "migration.send-configuration=off",
      "-qmp",
      `unix:${qmpPath},server=on,wait=off`,
    ];
  }

  #environmentOf(guest: string): NodeJS.ProcessEnv {
    const { node, runDirectory } = this.#options;
    return { PATH: process.env["PATH"], TWINRUN_GUEST: guest, TWINRUN_NODE: node, TWINRUN_RUN_DIRECTORY: runDirectory };
  }

  #spawn(guest: string, binary: string, args: readonly string[]): ChildProcess {
    const { shim } = this.#options;
    const logFile = openSync(this.#pathOf(guest, "qemu.log"), "a", 0o600);
    try {
      const child = spawn(binary, args, {
        detached: true,
        cwd: "/",
        stdio: ["ignore", logFile, logFile],
        env: {
          ...this.#environmentOf(guest),
          TWINRUN_SPEEDUPS: process.env["TWINRUN_SPEEDUPS"],
          // Output starts held, so that nothing leaves before an engine has allowed it.
          ...(shim === undefined ? {} : { LD_PRELOAD: shim, TWINRUN_SHIM: "1", TWINRUN_OUTPUT: "held" }),
        },
      });
      child.unref();
      return child;
    } finally {
      closeSync(logFile);
    }
  }

  /** The connection occupies the monitor briefly; the next client waits in the backlog. */
  async #waitForMonitor(guest: string, binary: string, child: ChildProcess): Promise<void> {
    const start = await waitForMonitor(child, this.#pathOf(guest, "qmp.sock"), START_TIMEOUT_MS);
    const logPath = this.#pathOf(guest, "qemu.log");
    switch (start.tag) {
      case "connected":
        start.qmp.close();
        return;
      case "notRun": {
        const message = `cannot run ${binary} (${start.cause.message}): install QEMU or correct qemu.binary of VM ${guest}`;
        throw new LaunchFailure({ code: "BinaryMissing", binary }, message, { cause: start.cause });
      }
      case "exited": {
        const [{ status }, lastLines] = [start, readLastLines(logPath)];
        const message = `QEMU of ${guest} ended with ${status} while starting; correct qemu.args. Its last output (full log in ${logPath}): ${lastLines}`;
        throw new LaunchFailure({ code: "EndedAtStart", status, lastLines }, message);
      }
      case "timedOut": {
        const message = `QEMU of ${guest} did not respond on its monitor within ${START_TIMEOUT_MS / 1000} s; see ${logPath}`;
        throw new LaunchFailure({ code: "StartTimedOut", afterMs: START_TIMEOUT_MS }, message, { cause: start.cause });
      }
    }
  }

  async #killStrays(guest: string, except: ProcessIdentity | undefined): Promise<void> {
    const marker = `TWINRUN_GUEST=${guest}`;
    const strays = listEnvironments((environment) => environment.includes(marker) && this.#isOurs(environment));
    for (const { identity, environment } of strays) {
      if (except !== undefined && environment.includes(`${TPM_MARKER}=1`) && isAlive(except)) {
        continue;
      }
      // Processes that the known QEMU itself started have its environment, and its session.
      if (except === undefined || readSession(identity.pid) !== except.pid) {
        this.#options.log.info({ guest, pid: identity.pid }, "killing a QEMU");
        await killProcess(identity, this.#options.log);
      }
    }
  }

  #isOurs(environment: readonly string[]): boolean {
    const { node, runDirectory } = this.#options;
    return (
      environment.includes(`TWINRUN_RUN_DIRECTORY=${runDirectory}`) && environment.includes(`TWINRUN_NODE=${node}`)
    );
  }

  #toFoundGuest(guest: string, identity: ProcessIdentity, startedAs: GuestShape): FoundGuest {
    const sharedDirectory = join(this.#options.runDirectory, guest);
    return {
      ...identity,
      qmpPath: this.#pathOf(guest, "qmp.sock"),
      qemuRoot: "/",
      sharedDirectory,
      startedAs,
    };
  }

  #readState(guest: string): StateFile | undefined {
    return readState(this.#statePath(guest), this.#bootId);
  }

  #forget(guest: string): void {
    this.#known.delete(guest);
    removeStateFile(this.#statePath(guest));
    rmSync(this.#pathOf(guest, "qmp.sock"), { force: true });
  }

  #statePath(guest: string): string {
    return this.#pathOf(guest, STATE_FILE);
  }

  #pathOf(guest: string, file: string): string {
    return join(this.#options.runDirectory, guest, file);
  }
}

function readState(path: string, bootId: string): StateFile | undefined {
  const state = readStateFile(path) as Partial<StateFile> | undefined;
  // Only the agent writes this file, atomically, so only the version and boot ID need checking.
  return state?.version === STATE_VERSION && state.bootId === bootId ? (state as StateFile) : undefined;
}

type RunningQemu = { readonly guest: string; readonly pid: number; readonly args: readonly string[] };

/** Lists the QEMUs that a launcher would adopt. Unlike the launcher, it kills and removes nothing. */
export function listRunningQemus(runDirectory: string): readonly RunningQemu[] {
  const bootId = readBootId();
  return (existsSync(runDirectory) ? readdirSync(runDirectory) : []).flatMap((guest) => {
    const state = readState(join(runDirectory, guest, STATE_FILE), bootId);
    return state !== undefined && isAlive(state) ? [{ guest, pid: state.pid, args: state.qemu.args }] : [];
  });
}

function readMarkedGuest({ environment }: MarkedProcess): string {
  return environment.find((entry) => entry.startsWith("TWINRUN_GUEST="))?.slice("TWINRUN_GUEST=".length) ?? "";
}

const LAST_LINES = 5;

function readLastLines(path: string): string {
  try {
    return readFileSync(path, "utf8").trimEnd().split("\n").slice(-LAST_LINES).join(" | ");
  } catch {
    return "(no log)";
  }
}
