/**
 * Pool of preforked engines in a successor agent, one for each engine of the current agent. A spare has loaded its
 * code, and does not touch its guest until it is configured.
 */
import type { ChildProcess } from "node:child_process";
import { monotonicMs } from "../platform/telemetry/clock.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { sleep } from "../platform/telemetry/sleep.ts";
import { ENGINE_MARKER, forkEngine } from "./engine-process.ts";
import { listEnvironments } from "../platform/linux/linux-process.ts";
import type { EngineProgram } from "../platform/linux/helper-process.ts";

const POLL_MS = 5_000;
/** Loading an engine takes about this much CPU time, which the node's guests need too. */
const FORK_EVERY_MS = 300;
/** An agent gets its assignments within seconds, so a spare that is unclaimed after this time is not needed. */
const UNCLAIMED_MS = 30_000;
/** A guest without an engine for this long has left the node, since an agent stops sooner. A successor may wait for days. */
const DEPARTED_MS = 600_000;

/** A process's exit may be seen before its channel closes. */
const isWaiting = (spare: ChildProcess | undefined): boolean =>
  spare?.connected === true && !spare.killed && spare.exitCode === null && spare.signalCode === null;

export class SpareEngines {
  readonly #program: EngineProgram;
  readonly #runDirectory: string;
  readonly #log: Log;
  /** By the run directory of the guest. */
  readonly #spares = new Map<string, ChildProcess>();
  /** When each guest was last seen to have an engine, by its run directory. */
  readonly #seenAtMs = new Map<string, number>();
  readonly #polling = new AbortController();

  constructor(program: EngineProgram, runDirectory: string, log: Log) {
    this.#program = program;
    this.#runDirectory = runDirectory;
    this.#log = log;
  }

  /**
   * Forks a spare for each running engine. A spare outlives its engine, because all engines exit shortly before their agent.
   */
  startPolling(): void {
    this.#poll().catch((error: unknown) => {
      this.#log.warn({ error }, "cannot prefork engines; they will start when this agent takes over");
    });
  }

  stopPolling(): void {
    this.#polling.abort();
    setTimeout(() => {
      this.#spares.forEach((spare) => spare.kill("SIGKILL"));
      this.#spares.clear();
    }, UNCLAIMED_MS).unref();
  }

  /** Removes and returns a guest's spare, if any. */
  take(guestDirectory: string): ChildProcess | undefined {
    const spare = this.#spares.get(guestDirectory);
    this.#spares.delete(guestDirectory);
    return isWaiting(spare) ? spare : undefined;
  }

  has(pid: number): boolean {
    return [...this.#spares.values()].some((spare) => spare.pid === pid);
  }

  async #poll(): Promise<void> {
    const { signal } = this.#polling;
    while (!signal.aborted) {
      const directories = this.#listEngines();
      this.#killDeparted(directories);
      for (const directory of directories.filter((each) => !isWaiting(this.#spares.get(each)))) {
        this.#fork(directory);
        await sleep(FORK_EVERY_MS, signal);
      }
      await sleep(POLL_MS, signal);
    }
  }

  #killDeparted(directories: readonly string[]): void {
    const nowMs = monotonicMs();
    directories.forEach((directory) => this.#seenAtMs.set(directory, nowMs));
    for (const [directory, seenAtMs] of this.#seenAtMs) {
      if (nowMs - seenAtMs >= DEPARTED_MS) {
        // It stays listed until it exits, or the next poll would mistake it for the guest's engine.
        this.#spares.get(directory)?.kill("SIGKILL");
        this.#seenAtMs.delete(directory);
      }
    }
  }

  #fork(directory: string): void {
    if (this.#polling.signal.aborted) {
      return;
    }
    // A spare that could not be started is not connected, and is skipped.
    const spare = forkEngine(this.#program, directory).on("error", () => undefined);
    this.#spares.set(directory, spare);
    spare.once("exit", () => {
      if (this.#spares.get(directory) === spare) {
        this.#spares.delete(directory);
      }
    });
  }

  /** The run directories of the guests that have an engine other than their spare. */
  #listEngines(): readonly string[] {
    const isMarker = (entry: string): boolean => entry.startsWith(`${ENGINE_MARKER}=${this.#runDirectory}/`);
    const engines = listEnvironments((environment) => environment.some(isMarker)).filter(
      ({ identity }) => !this.has(identity.pid),
    );
    const markers = new Set(engines.flatMap(({ environment }) => environment.filter(isMarker)));
    return [...markers].map((entry) => entry.slice(ENGINE_MARKER.length + 1));
  }
}
