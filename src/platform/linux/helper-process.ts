/**
 * Helper process (courier or migrator), connected through Node's IPC channel. Like an engine, it has its own session
 * and MARKER=<run directory> in its environment.
 */
import { forkDetached, IpcChild } from "./ipc-child.ts";

/** I/O buffers are outside V8's heap, and take a few MiB regardless of the size of logs and disks. */
const NODE_FLAGS = ["--max-semi-space-size=2", "--expose-gc", "--max-old-space-size=96", "--v8-pool-size=1"];

export class HelperProcess<To extends object, From> extends IpcChild<To> {
  onMessage: (message: From) => void = () => undefined;
  /** Called once, with the process's uptime and exit reason. */
  onExit: (uptimeMs: number, message: string) => void = () => undefined;

  /** `program.path` names the helper's module in src/main, and `marker` the variable by which the next agent finds the process. */
  constructor(program: EngineProgram, marker: string, runDirectory: string) {
    const child = forkDetached(program.path, NODE_FLAGS, { ...programEnvironment(program), [marker]: runDirectory });
    super(child);
    child.on("message", (message) => {
      // The helper is from the same build, so its messages need no validation.
      this.onMessage(message as From);
    });
    child.on("error", (error) => {
      if (this.pid === undefined) {
        this.onExit(0, `cannot start it: ${error.message}`);
      }
    });
    child.on("exit", (code, signal) => {
      this.onExit(this.uptimeMs, signal ?? `status ${code ?? "unknown"}`);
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
  /** Node's compile cache; see {@link openEngineCache}. */
  readonly cacheDirectory: string;
  readonly logLevel: string;
};
