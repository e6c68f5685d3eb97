/**
 * Process supervisor: restarts a host's process whenever it exits, like an init system, until it is stopped.
 *
 * Output goes directly to a file, so that a busy lab process cannot slow down the system under test.
 */
import { type ChildProcess } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { type HostName, type Lab } from "./hosts.ts";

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
  #isWanted = false;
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
    this.#isWanted = true;
    if (this.#child === undefined) {
      this.#spawn();
    }
  }

  /** Starts another process like this one beside it, with more arguments. */
  startTwin(...args: readonly string[]): Supervised {
    const twin = new Supervised({ ...this.#options, command: [...this.#options.command, ...args] });
    twin.start();
    return twin;
  }

  /** Kills the process with -9. It is then restarted. */
  kill(): void {
    this.#child?.kill("SIGKILL");
  }

  /** Stops the process with `signal` and does not restart it. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    this.abandon();
    const child = this.#child;
    if (child !== undefined) {
      const ended = new Promise((resolve) => child.once("exit", resolve));
      child.kill(signal);
      await ended;
    }
  }

  /** Call before the host loses power, so that the kill causes no restart. */
  abandon(): void {
    this.#isWanted = false;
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
      if (this.#isWanted) {
        this.#timer = setTimeout(() => {
          this.#spawn();
        }, restartAfterMs);
      }
    });
  }
}
