/**
 * Freezes and thaws a local guest at its engine's request, through a helper process (main/freeze.ts).
 *
 * The helper thaws the guest on request, on timeout, and when this process dies. In case the helper itself dies, a file
 * in the guest's run directory records that the guest may be frozen, and the next process to find it thaws the guest.
 */
import type { ChildProcess } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { messageOf } from "../../lib/failure.ts";
import { forkDetached } from "../../platform/linux/ipc-child.ts";
import type { FreezeUpdate, FreezeTarget, FreezeRequest, ToFreezer } from "../../replication/core/journal/freeze.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { tryWriteStateFile, removeStateFile } from "../../platform/linux/state-file.ts";

export type GuestFreezerOptions = {
  readonly runDirectory: string;
  /** Returns the current freeze target, or a user-facing reason why there is none. */
  readonly findTarget: () => FreezeTarget | string;
  readonly onUpdate: (update: FreezeUpdate) => void;
  readonly log: Log;
};

const PROGRAM = fileURLToPath(new URL("../../main/freeze.ts", import.meta.url));
const NODE_FLAGS = ["--max-semi-space-size=2", "--max-old-space-size=32", "--v8-pool-size=1"];
/** A variable in the freezer's environment that tells an administrator what this process is. */
const MARKER = "TWINRUN_FREEZER";
const RETRY_MS = 1_000;

export class GuestFreezer {
  readonly #options: GuestFreezerOptions;
  readonly #path: string;
  #process: ChildProcess | undefined;

  constructor(options: GuestFreezerOptions) {
    this.#options = options;
    this.#path = join(options.runDirectory, "frozen.json");
  }

  request(request: FreezeRequest): void {
    if (request === "thaw") {
      this.thaw();
    } else if (this.#process !== undefined) {
      this.#options.onUpdate({ tag: "thawed", why: "they are still being thawed after the last recovery point" });
    } else {
      this.#start("freeze");
    }
  }

  /** Does nothing if the guest is not frozen. */
  thaw(): void {
    if (this.#process?.connected === true) {
      const target = { tag: "guestAgent", socketPath: "" } as const; // The freezer knows its target already.
      this.#process.send({ tag: "thaw", target } satisfies ToFreezer, () => undefined);
    }
  }

  /** To be called when an agent starts: the one before may have died with all its processes. */
  thawLeftover(): void {
    if (existsSync(this.#path)) {
      this.ensureThawed();
    }
  }

  /** Call when a guest resumes here that may have been frozen on the other side. */
  ensureThawed(): void {
    if (this.#process === undefined) {
      this.#start("thaw");
    }
  }

  #start(request: FreezeRequest): void {
    const { findTarget, onUpdate, log } = this.#options;
    const target = findTarget();
    if (typeof target === "string") {
      removeStateFile(this.#path);
      onUpdate({ tag: "thawed", why: target });
      return;
    }
    const mayBeFrozen = request === "thaw" || existsSync(this.#path);
    tryWriteStateFile(this.#path, { version: 1 }, log);
    try {
      this.#fork({ tag: request, target }, mayBeFrozen);
    } catch (error) {
      this.#onSpawnError(error, mayBeFrozen); // The host has no memory for another process.
    }
  }

  #fork(command: ToFreezer, mayBeFrozen: boolean): void {
    const { runDirectory, onUpdate } = this.#options;
    const child = forkDetached(PROGRAM, NODE_FLAGS, { [MARKER]: runDirectory });
    this.#process = child;
    child.on("message", (update) => {
      onUpdate(update as FreezeUpdate); // The child is of the same build as this process.
    });
    child.on("error", (error) => {
      if (child.pid === undefined) {
        this.#onSpawnError(error, mayBeFrozen);
      }
    });
    child.on("exit", (code) => this.#onExit(code));
    // Without file descriptors the child has no channel and no `send`; its error follows.
    if (child.connected) {
      child.send(command, () => undefined);
    }
  }

  /** A point can do without a freeze, but a guest that may be frozen has to be thawed. */
  #onSpawnError(error: unknown, mayBeFrozen: boolean): void {
    this.#process = undefined;
    this.#options.log.error({ error }, "cannot start the process that freezes and thaws the VM");
    this.#options.onUpdate({ tag: "thawed", why: `no process could be started for it: ${messageOf(error)}` });
    if (mayBeFrozen) {
      setTimeout(() => this.ensureThawed(), RETRY_MS).unref();
    } else {
      removeStateFile(this.#path);
    }
  }

  #onExit(code: number | null): void {
    this.#process = undefined;
    if (code === 0) {
      removeStateFile(this.#path);
      return;
    }
    this.#options.log.error({ code }, "the process that freezes the VM has died; another one thaws it");
    this.#options.onUpdate({ tag: "thawed", why: "the process that freezes them has died" });
    setTimeout(() => this.ensureThawed(), RETRY_MS);
  }
}
