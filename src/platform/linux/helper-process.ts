/**
 * A courier or a migrator: a child process that speaks with us over Node's IPC channel. It has a session of its own and carries
 * MARKER=<run directory>, as engines do theirs, and for the same reasons.
 */
import { forkDetached, IpcChild } from "./ipc-child.ts";

/** What is read and sent lies outside of V8's heap, and is a few MiB whatever the size of logs and disks. */
const NODE_FLAGS = ["--max-semi-space-size=2", "--expose-gc", "--max-old-space-size=96", "--v8-pool-size=1"];

export class HelperProcess<To extends object, From> extends IpcChild<To> {
  onMessage: (message: From) => void = () => undefined;
  /** Is called once, with how long the process lived and what it ended with. */
  onEnded: (livedMs: number, says: string) => void = () => undefined;

  /** `program.path` names the helper's module in src/main, and `marker` the variable by which the next agent finds the process. */
  constructor(program: EngineProgram, marker: string, runDirectory: string) {
    const child = forkDetached(program.path, NODE_FLAGS, { ...programEnvironment(program), [marker]: runDirectory });
    super(child);
    child.on("message", (message) => {
      // The helper is of the same build as we are: its messages are what the type says.
      this.onMessage(message as From);
    });
    child.on("error", (error) => {
      if (this.pid === undefined) {
        this.onEnded(0, `cannot start it: ${error.message}`);
      }
    });
    child.on("exit", (code, signal) => {
      this.onEnded(this.uptimeMs, signal ?? `status ${code ?? "unknown"}`);
    });
  }
}

export const programEnvironment = ({ cacheDirectory, logLevel }: EngineProgram): NodeJS.ProcessEnv => ({
  NODE_COMPILE_CACHE: cacheDirectory,
  // Two malloc arenas instead of eight per core: threads of libuv's pool otherwise keep freed memory apart.
  MALLOC_ARENA_MAX: "2",
  // By default malloc raises this threshold when the first large buffer is freed, and the initial sync then fragments the heap.
  MALLOC_MMAP_THRESHOLD_: "131072",
  TWINRUN_LOG_LEVEL: logLevel,
});

export type EngineProgram = {
  /** The module to run: main/engine.ts. */
  readonly path: string;
  /** Where Node keeps compiled code between runs; see {@link openEngineCache}. */
  readonly cacheDirectory: string;
  readonly logLevel: string;
};
