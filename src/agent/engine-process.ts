/**
 * Engine child process, connected over Node's IPC channel (messages: replication/core/assignment.ts).
 *
 * `onEnded` is called exactly once, after the last message. The engine has its own session, so that an interrupt at the
 * terminal reaches only the agent, which then stops the engines gracefully. Its environment has TWINRUN_ENGINE=<run
 * directory>, so that the next agent can find an engine that hangs instead of exiting when its channel closes.
 *
 * Memory: the engine's data is outside V8's heap, so the heap is kept small. With a compile cache, Node loads neither
 * its type stripper nor the sources: before its first message the engine is 71 MiB resident instead of 94, and 103
 * without our flags (Node 24.21, x64). This applies per guest, so the agent warms the cache with an engine that has no
 * channel and exits at once.
 */
import { spawn, type ChildProcess } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { forkDetached, IpcChild } from "../platform/linux/ipc-child.ts";
import type { AgentMessage, EngineExitReason, EngineMessage } from "../replication/core/assignment.ts";
import type { EngineTotals } from "../replication/core/engine-totals.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { programEnvironment, type EngineProgram } from "../platform/linux/helper-process.ts";

export type EngineEnded = {
  /** The reason that the engine gave; undefined when it ended without giving one. */
  readonly reason: EngineExitReason | undefined;
  readonly message: string;
  readonly uptimeMs: number;
};

/**
 * The young generation sets how much garbage piles up before it is collected: with 4 MiB semi-spaces the standby of a guest
 * at 60 checkpoints a second spent a fifth of its time on collections. One worker thread for V8 is enough beside one busy
 * main thread on hosts with few cores.
 */
const NODE_FLAGS = ["--max-semi-space-size=8", "--expose-gc", "--max-old-space-size=192", "--v8-pool-size=1"];
export const ENGINE_MARKER = "TWINRUN_ENGINE";
const WARM_UP_TIMEOUT_MS = 20_000;

/** Starts the engine of the guest with this run directory. It loads its code, and then waits to be configured. */
export function forkEngine(program: EngineProgram, runDirectory: string): ChildProcess {
  return forkDetached(program.path, NODE_FLAGS, {
    ...programEnvironment(program),
    // A checkpoint detects QEMU's stop on a pool thread, which must not queue behind disk reads.
    UV_THREADPOOL_SIZE: "12",
    [ENGINE_MARKER]: runDirectory,
  });
}

function formatExitStatus(code: number | null, signal: NodeJS.Signals | null): string {
  return signal === null ? `status ${code ?? "unknown"}` : `signal ${signal}`;
}

export class EngineProcess extends IpcChild<AgentMessage> {
  onMessage: (message: Exclude<EngineMessage, { tag: "totals" }>) => void = () => undefined;
  onEnded: (ended: EngineEnded) => void = () => undefined;

  #exitMessage: Extract<EngineMessage, { tag: "exiting" }> | undefined;
  #hasEnded = false;
  #totals: EngineTotals | undefined;
  #totalsFreshUntilMs = -Infinity;
  #pendingTotals: PromiseWithResolvers<void> | undefined;

  /** `child` comes from {@link forkEngine}, and has not been sent a message yet. */
  constructor(child: ChildProcess) {
    super(child);
    child.on("message", (message) => {
      // The engine is from the same build, so its messages need no validation.
      this.#receive(message as EngineMessage);
    });
    child.on("error", (error) => {
      if (child.pid === undefined) {
        this.#onExit(`cannot start it: ${error.message}`);
      }
      // Otherwise a message could not be sent, because the channel is closing: the exit follows.
    });
    // "exit" may fire before the last messages are read. "close" waits for the channel, but a grandchild could hold it
    // open forever. So wait for "disconnect" after the exit, plus one event loop turn.
    child.on("exit", (code, signal) => {
      const exitStatus = formatExitStatus(code, signal);
      if (child.connected) {
        const timer = setTimeout(() => this.#onExit(exitStatus), 200);
        child.once("disconnect", () => {
          clearTimeout(timer);
          setImmediate(() => this.#onExit(exitStatus));
        });
      } else {
        setImmediate(() => this.#onExit(exitStatus));
      }
    });
  }

  /** The totals that the engine sent last; undefined before its first report. */
  get totals(): EngineTotals | undefined {
    return this.#totals;
  }

  /**
   * Resolves at once while the last totals are fresh, and otherwise when the engine has sent new ones or has ended. An engine that
   * hangs gets only one request, however many callers wait.
   */
  refreshTotals(): Promise<void> {
    if (monotonicMs() < this.#totalsFreshUntilMs) {
      return Promise.resolve();
    }
    if (this.#pendingTotals === undefined) {
      this.#pendingTotals = Promise.withResolvers();
      this.send({ tag: "totalsWanted" });
    }
    return this.#pendingTotals.promise;
  }

  #receive(message: EngineMessage): void {
    if (message.tag === "exiting") {
      this.#exitMessage = message;
    }
    if (message.tag === "totals" || message.tag === "report") {
      this.#totals = message.totals;
      this.#totalsFreshUntilMs = monotonicMs() + (message.totals?.freshForMs ?? 0);
    }
    if (message.tag === "totals") {
      this.#pendingTotals?.resolve();
      this.#pendingTotals = undefined;
      return;
    }
    this.onMessage(message);
  }

  #onExit(exitStatus: string): void {
    if (this.#hasEnded) {
      return;
    }
    this.#hasEnded = true;
    this.#pendingTotals?.resolve();
    this.onEnded({
      reason: this.#exitMessage?.reason,
      message: this.#exitMessage?.message ?? `engine exited unexpectedly with ${exitStatus}`,
      uptimeMs: this.uptimeMs,
    });
  }
}

/**
 * Returns the compile cache for this version of the code, and fills it if needed so that even the first engine starts
 * small. That costs half a second of CPU after an installation or upgrade. Caches of other versions are removed.
 */
export async function openEngineCache(cacheDirectory: string, enginePath: string, log: Log): Promise<string> {
  const name = `compiled-${readCodeKey(dirname(dirname(enginePath)))}`;
  const directory = join(cacheDirectory, name);
  mkdirSync(cacheDirectory, { recursive: true, mode: 0o700 });
  const present = readdirSync(cacheDirectory).filter((each) => each.startsWith("compiled-"));
  for (const outdated of present.filter((each) => each !== name)) {
    rmSync(join(cacheDirectory, outdated), { recursive: true, force: true });
  }
  if (!present.includes(name)) {
    await fillCache(enginePath, directory, log);
  }
  return directory;
}

/** Fingerprints the code: Node's version, and size and time of every file (npm gives all files the same time). */
function readCodeKey(codeDirectory: string): string {
  const files = readdirSync(codeDirectory, { recursive: true, withFileTypes: true })
    .filter((file) => file.isFile() && /[.][jt]s$/.test(file.name))
    .map((file) => join(file.parentPath, file.name));
  const states = files.sort().map((path) => {
    const { size, mtimeMs } = statSync(path);
    return `${path} ${size} ${mtimeMs}`;
  });
  return createHash("sha256")
    .update([process.version, ...states].join("\n"))
    .digest("hex")
    .slice(0, 16);
}

/** A missing cache only costs memory, so errors are logged and ignored. */
async function fillCache(enginePath: string, directory: string, log: Log): Promise<void> {
  // Renamed only when complete: a partial cache would be mistaken for a full one.
  const temporary = `${directory}.${process.pid}`;
  await warmUp(enginePath, temporary, log);
  try {
    renameSync(temporary, directory);
  } catch (error) {
    log.warn({ error }, "discarding the compiled code; another agent has filled the cache meanwhile");
    rmSync(temporary, { recursive: true, force: true });
  }
}

/** An engine without a channel loads all modules and exits, which fills the cache. */
async function warmUp(enginePath: string, directory: string, log: Log): Promise<void> {
  const child = spawn(process.execPath, [...NODE_FLAGS, enginePath], {
    stdio: "ignore",
    env: { ...process.env, NODE_COMPILE_CACHE: directory },
  });
  const timer = setTimeout(() => child.kill("SIGKILL"), WARM_UP_TIMEOUT_MS);
  const exitStatus = await new Promise<string>((resolve) => {
    child.once("error", (error) => resolve(error.message));
    child.once("exit", (code, signal) => resolve(signal ?? `status ${code ?? "unknown"}`));
  });
  clearTimeout(timer);
  log.info({ directory, says: exitStatus }, "compiled the engine's code into the cache");
}
