/** Child processes with an IPC channel: engines, couriers, migrators and freezers. */
import { type ChildProcess, fork } from "node:child_process";
import { monotonicMs } from "../telemetry/clock.ts";

/** The child gets its own session, so that an interrupt at the terminal reaches only the parent. `env` extends the parent's. */
export function forkDetached(path: string, execArgv: string[], env: NodeJS.ProcessEnv): ChildProcess {
  return fork(path, [], {
    execArgv,
    detached: true,
    stdio: ["ignore", "inherit", "inherit", "ipc"],
    env: { ...process.env, ...env },
  });
}

export class IpcChild<To extends object> {
  /** Undefined if the process could not be started. */
  readonly pid: number | undefined;
  readonly #child: ChildProcess;
  readonly #startedAtMs = monotonicMs();
  #lastMessageAtMs = this.#startedAtMs;

  constructor(child: ChildProcess) {
    this.#child = child;
    this.pid = child.pid;
    child.on("message", () => (this.#lastMessageAtMs = monotonicMs()));
  }

  get uptimeMs(): number {
    return monotonicMs() - this.#startedAtMs;
  }

  /** Milliseconds since the child's last message. */
  get silentMs(): number {
    return monotonicMs() - this.#lastMessageAtMs;
  }

  /** Does nothing once the channel is closed. */
  send(message: To): void {
    if (this.#child.connected) {
      this.#child.send(message, () => undefined);
    }
  }

  /** Safe at any time, because the next child recovers whatever this one leaves behind. */
  kill(): void {
    this.#child.kill("SIGKILL");
  }
}
