/**
 * Process supervisor: restarts a host's process whenever it exits, like an init system, until it is stopped.
 *
 * Output goes directly to a file, so that a busy lab process cannot slow down the system under test.
 */
import type { ChildProcess } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import type { HostName, Lab } from "./hosts.ts";

const restartAfterMs = 200;

export type SupervisedOptions = {
  readonly lab: Lab;
  readonly host: HostName;
  readonly command: readonly string[];
  readonly logPath: string;
  readonly environment?: Readonly<Record<string, string>>;
};

export class Supervised {
  readonly #options: SupervisedOptions;
  #child: ChildProcess | undefined;
  #timer: NodeJS.Timeout | undefined;
  #shouldRun = false;
  startsCount = 0;

  constructor(options: SupervisedOptions) {
    this.#options = options;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get isRunning(): boolean {
    return this.#child !== undefined;
  }

  start(): void {
    this.#shouldRun = true;
    if (this.#child === undefined) {
      this.#spawn();
    }
  }

  /** Starts another process like this one beside it, with more arguments. */
  startCopy(...args: readonly string[]): Supervised {
    const copy = new Supervised({ ...this.#options, command: [...this.#options.command, ...args] });
    copy.start();
    return copy;
  }

  /** Kills the process with -9. It is then restarted. */
  kill(): void {
    this.#child?.kill("SIGKILL");
  }

  /** Stops the process with `signal` and does not restart it. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    this.disableRestart();
    const child = this.#child;
    if (child !== undefined) {
      const ended = new Promise((resolve) => child.once("exit", resolve));
      child.kill(signal);
      await ended;
    }
  }

  /** Call before the host loses power, so that the kill causes no restart. */
  disableRestart(): void {
    this.#shouldRun = false;
    clearTimeout(this.#timer);
  }

  #spawn(): void {
    const { lab, host, command, logPath, environment } = this.#options;
    // A restart that is still due would start a second process beside this one.
    clearTimeout(this.#timer);
    if (lab.isDestroyed || !lab.isPoweredOn(host)) {
      return;
    }
    const log = openSync(logPath, "a");
    const child = lab.spawn(host, command, {
      stdio: ["ignore", log, log],
      ...(environment === undefined ? {} : { environment }),
    });
    closeSync(log);
    this.startsCount += 1;
    this.#child = child;
    child.once("exit", () => {
      this.#child = undefined;
      if (this.#shouldRun) {
        this.#timer = setTimeout(() => {
          this.#spawn();
        }, restartAfterMs);
      }
    });
  }
}
