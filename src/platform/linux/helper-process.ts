/**
 * A courier or a migrator: a child process that speaks with us over Node's IPC channel. It has a session of its own and carries
 * MARKER=<run directory>, as engines do theirs, and for the same reasons.
 */
import { type ChildProcess, fork } from "node:child_process";
import { monotonicMs } from "../telemetry/clock.ts";

/** What is read and sent lies outside of V8's heap, and is a few MiB whatever the size of logs and disks. */
const NODE_FLAGS = ["--max-semi-space-size=2", "--expose-gc", "--max-old-space-size=96", "--v8-pool-size=1"];

export class HelperProcess<To extends object, From> {
  onMessage: (message: From) => void = () => undefined;
  /** Is called once, with how long the process lived and what it ended with. */
  onEnded: (livedMs: number, says: string) => void = () => undefined;
  readonly pid: number | undefined;
  readonly #child: ChildProcess;
  readonly #startedAtMs = monotonicMs();
  #heardAtMs = this.#startedAtMs;

  /** `path` names the helper's module in src/main, and `marker` the variable by which the next agent finds the process. */
  constructor({ path, cacheDirectory, logLevel }: EngineProgram, marker: string, runDirectory: string) {
    this.#child = fork(path, [], {
      execArgv: NODE_FLAGS,
      detached: true,
      stdio: ["ignore", "inherit", "inherit", "ipc"],
      env: {
        ...process.env,
        NODE_COMPILE_CACHE: cacheDirectory,
        MALLOC_ARENA_MAX: "2",
        MALLOC_MMAP_THRESHOLD_: "131072",
        TWINRUN_LOG_LEVEL: logLevel,
        [marker]: runDirectory,
      },
    });
    this.pid = this.#child.pid;
    this.#child.on("message", (message) => {
      this.#heardAtMs = monotonicMs();
      // The helper is of the same build as we are: its messages are what the type says.
      this.onMessage(message as From);
    });
    this.#child.on("error", (error) => {
      if (this.pid === undefined) {
        this.onEnded(0, `cannot start it: ${error.message}`);
      }
    });
    this.#child.on("exit", (code, signal) => {
      this.onEnded(monotonicMs() - this.#startedAtMs, signal ?? `status ${code ?? "unknown"}`);
    });
  }

  /** Milliseconds since its last message. */
  get silentMs(): number {
    return monotonicMs() - this.#heardAtMs;
  }

  /** Does nothing once the channel is closed. */
  send(message: To): void {
    if (this.#child.connected) {
      this.#child.send(message, () => undefined);
    }
  }

  /** A helper can simply be killed: the next one finds whatever it has left. */
  kill(): void {
    this.#child.kill("SIGKILL");
  }
}

export type EngineProgram = {
  /** The module to run: main/engine.ts. */
  readonly path: string;
  /** Where Node keeps compiled code between runs; see {@link openEngineCache}. */
  readonly cacheDirectory: string;
  readonly logLevel: string;
};
