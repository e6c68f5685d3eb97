/**
 * Engine supervisor: the state machine that starts, restarts and stops the engine process of one guest.
 *
 *   starting --engine up--> running --engine ended--> waiting --backoff over--> running
 *                              |                                                  |
 *                              +-- guest shut itself down --> ended --start()-----+
 *                              +-- released --> released --release cancelled------+
 *                              +-- stop(), remove() --> stopped
 *
 * During live protection the state is `migrating` instead of `running`, until the migration lets an engine start.
 *
 * Invariants:
 * - At most one engine of the guest at any time.
 * - A guest whose engine exits as `fenced` or `ended` has no QEMU afterwards, whatever messages came before.
 * - `ended` and `released` outlive the agent (the files `ended.json` and `released.json` in the guest's run directory), not
 *   the host. A released guest's QEMU is no longer managed.
 * - While the assignment's power state is Off no engine starts, and the exit of one leads to `ended`. That outlives the host.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { decideRestart, freshHistory } from "../replication/core/engine-restart.ts";
import { shouldRejoin, type PeerRoleReport, type SideShutdown } from "./core/rejoin.ts";
import { messageOf } from "../lib/failure.ts";
import type { EngineReport, GuestAssignment } from "../replication/core/assignment.ts";
import type { Fault } from "../replication/core/faults.ts";
import type { Log } from "../platform/telemetry/log.ts";
import { type EngineEnded, EngineProcess, forkEngine } from "./engine-process.ts";
import { stopEngine, type EngineStopOptions } from "./engine-stop.ts";
import type { GuestSupply } from "./launch/guest-supply.ts";
import type { GuestMigration } from "./guest-migration.ts";
import { tryWriteStateFile, readStateFile, removeStateFile } from "../platform/linux/state-file.ts";
import { isFromFuture } from "../lib/elapsed.ts";
import type { GuestStatus, Supervision } from "./guest-status.ts";
import type { GuestRunnerOptions } from "./guest-runner-options.ts";
import { isSameJson } from "../lib/json-merge.ts";
import { omitUndefined } from "../lib/omit-undefined.ts";
import { monotonicMs } from "../platform/telemetry/clock.ts";

type EngineSupervisorOptions = Pick<GuestRunnerOptions, "program" | "spares" | "log" | "onChanged"> & {
  readonly runDirectory: string;
  readonly supply: GuestSupply;
  readonly migration: GuestMigration;
  readonly assignment: () => GuestAssignment;
  /** Called for each new engine, which waits for its configuration. */
  readonly onStarted: (engine: EngineProcess) => void;
  readonly onEnded: (ended: EngineEnded) => void;
  readonly onFault: (fault: Fault) => void;
};

const FORK_RETRY_MS = 5_000;
/** An engine reports at least every 5 s. One that is silent for this long hangs. */
const ENGINE_SILENCE_MS_MAX = 30_000;
/** Time for an engine to complete a change of owner, and its final recovery point, after the request to power off. */
const POWER_OFF_MS_MAX = 30_000;
/** After the last change of a stopped guest's assignment, a pod that was being created may start a QEMU within this time. */
const LATE_QEMU_MS_MAX = 300_000;

/** The content of ended.json. Files of earlier releases have only some of the fields. */
type EndedFile = Partial<SideShutdown> & { readonly cycle?: number; readonly primaryNode?: string | undefined };

export class EngineSupervisor {
  readonly #options: EngineSupervisorOptions;
  readonly #log: Log;
  #state: Supervision = "starting";
  #engine: EngineProcess | undefined;
  /** The latest report of the running engine. */
  report: EngineReport | undefined;
  /** The latest error, for the guest's status. */
  lastError: string | undefined;
  #history = freshHistory;
  #restartsCount = 0;
  #restartTimer: NodeJS.Timeout | undefined;
  #skipBackoff = false;
  #ended: EndedFile = {};
  #appliedPower: GuestAssignment["power"];
  #appliedColdStart: GuestAssignment["coldStart"];
  #assignedAtMs = monotonicMs();
  readonly #exitWaiters = new Set<() => void>();

  constructor(options: EngineSupervisorOptions) {
    this.#options = options;
    this.#log = options.log;
    this.#appliedPower = options.assignment().power;
  }

  get state(): Supervision {
    return this.#state;
  }

  get engine(): EngineProcess | undefined {
    return this.#engine;
  }

  get restartsCount(): number {
    return this.#restartsCount;
  }

  /** Restores the state that the previous agent has stored, or starts the first engine. */
  async start(): Promise<void> {
    if (existsSync(this.#endedPath)) {
      this.#ended = readStateFile(this.#endedPath) ?? {};
      await this.#options.supply.kill();
      this.#state = this.#state === "starting" ? "ended" : this.#state;
      this.reconcilePower();
    } else if (this.#options.assignment().isReleasing === true && existsSync(this.#releasedPath)) {
      this.#state = "released";
    } else if (this.#state === "starting") {
      removeStateFile(this.#releasedPath);
      this.startEngine();
    }
    this.#options.onChanged();
  }

  get #isOff(): boolean {
    return this.#options.assignment().power?.state === "Off";
  }

  get powerStatus(): Pick<GuestStatus, "power" | "endedIn"> {
    const { term = 0, primaryNode = "" } = this.#ended;
    const endedIn = this.#state === "ended" && primaryNode !== "" ? { term, primaryNode } : undefined;
    return omitUndefined({ power: this.#options.assignment().power, endedIn });
  }

  /** Applies the assignment's power state. Call after every change of the assignment. */
  reconcilePower(): void {
    const { power } = this.#options.assignment();
    this.#assignedAtMs = monotonicMs();
    this.#reconcileColdStart();
    if (!isSameJson(power, this.#appliedPower)) {
      this.#appliedPower = power;
      this.#engine?.send({ tag: "power", power });
    }
    if (this.#state === "waiting" && this.#isOff) {
      clearTimeout(this.#restartTimer);
      this.startEngine();
    } else if (this.#state === "ended" && this.#isNewCycle) {
      this.startEnded();
    } else if (power !== undefined) {
      this.#options.onChanged();
    }
  }

  #reconcileColdStart(): void {
    const { coldStart: request } = this.#options.assignment();
    if (request !== this.#appliedColdStart) {
      this.#appliedColdStart = request;
      this.#engine?.send({ tag: "coldStart", request });
    }
  }

  get #isNewCycle(): boolean {
    const { power } = this.#options.assignment();
    return power?.state === "Running" && power.cycle !== (this.#ended.cycle ?? 0);
  }

  #checkPowerOff(): void {
    const offForMs = monotonicMs() - this.#assignedAtMs;
    if (this.#engine !== undefined && offForMs > POWER_OFF_MS_MAX) {
      this.#log.warn({ pid: this.#engine.pid }, "the engine has not powered the VM off; killing both");
      this.#engine.kill();
    } else if (this.#state === "ended" && offForMs < LATE_QEMU_MS_MAX) {
      void this.#options.supply.killUnclaimed();
    }
  }

  #saveEnded(message: string): void {
    const { term = 0, primaryNode } = this.report ?? {};
    this.#ended = {
      at: new Date().toISOString(),
      term,
      primaryNode,
      cycle: this.#options.assignment().power?.cycle ?? 0,
    };
    tryWriteStateFile(this.#endedPath, { version: 1, message, ...this.#ended }, this.#log);
  }

  /** Starts an engine for a guest in the state `released`. */
  startReleased(): void {
    removeStateFile(this.#releasedPath);
    this.startEngine();
  }

  /** Starts an engine for a guest in the state `ended`. */
  startEnded(): void {
    if (!this.#isOff) {
      removeStateFile(this.#endedPath);
      this.startEngine();
    }
  }

  /** Starts a guest that has shut itself down. With `isHere`, also on a standby, whose engine may be waiting already. */
  requestStart(isHere: boolean): { readonly accepted: boolean; readonly message: string } {
    const { guest } = this.#options.assignment();
    const isWaiting = ["starting", "waiting"].includes(this.report?.state ?? "");
    if (this.#state === "ended") {
      this.startEnded();
    } else if (!isHere || !isWaiting) {
      return { accepted: false, message: `${guest} has not shut itself down; there is nothing to start` };
    }
    if (!isHere) {
      return { accepted: true, message: `starting ${guest}` };
    }
    this.#engine?.send({ tag: "coldStart", request: "Claim" });
    return {
      accepted: true,
      message: `starting ${guest} here; if that is refused, its condition InSync has the reason`,
    };
  }

  /** Restarts a shut-down side as a standby if its peer runs the guest again. Otherwise does nothing. */
  rejoin(peer: PeerRoleReport): void {
    // The file of an earlier release has neither time nor term.
    const shutdown = (readStateFile(this.#endedPath) ?? {}) as Partial<SideShutdown>;
    const { at = "", term = 0 } = shutdown;
    if (isFromFuture(Date.parse(at), Date.now())) {
      // No report of the peer would be later than that time.
      tryWriteStateFile(this.#endedPath, { ...shutdown, at: new Date().toISOString() }, this.#log);
    }
    if (this.#state === "ended" && !this.#isOff && shouldRejoin({ at, term }, peer)) {
      this.#log.warn({ peer: peer.node }, "the VM runs again on the peer; this replica rejoins as its standby");
      this.startEnded();
    }
  }

  /** Replaces the engine without a backoff. Without `stopOptions` it is killed, which its standby takes for a failure. */
  restart(stopOptions?: EngineStopOptions): void {
    this.#skipBackoff = this.#engine !== undefined;
    if (stopOptions === undefined) {
      this.#engine?.kill();
    } else {
      void this.#stopEngine(stopOptions);
    }
    if (this.#state === "migrating") {
      this.startEngine();
    }
  }

  /** Finishes the migration of a guest that is being removed. No engine starts afterwards. */
  finishMigration(): Promise<void> {
    this.#state = "stopping";
    return this.#options.migration.finish();
  }

  async stop(stopOptions: EngineStopOptions): Promise<void> {
    clearTimeout(this.#restartTimer);
    this.#state = "stopping";
    this.#options.supply.cancel();
    await this.#options.migration.stop(stopOptions.timeoutMs);
    await this.#stopEngine(stopOptions);
    await this.#options.supply.settled;
    this.#state = "stopped";
  }

  async #stopEngine(stopOptions: EngineStopOptions): Promise<void> {
    const engine = this.#engine;
    if (engine !== undefined) {
      const ended = new Promise<void>((resolve) => this.#exitWaiters.add(resolve));
      await stopEngine(engine, ended, stopOptions, this.#log);
    }
  }

  removeEndedFile(): void {
    removeStateFile(this.#endedPath);
  }

  /** Kills a hung engine. Call every few seconds. */
  checkEngine(): void {
    this.#options.migration.check();
    if (this.#isOff) {
      this.#checkPowerOff();
    }
    if (this.#engine !== undefined && this.#engine.silentMs > ENGINE_SILENCE_MS_MAX) {
      this.#log.error({ silentMs: this.#engine.silentMs, pid: this.#engine.pid }, "the engine hangs; killing it");
      this.#engine.kill();
    }
  }

  get #endedPath(): string {
    return join(this.#options.runDirectory, "ended.json");
  }

  get #releasedPath(): string {
    return join(this.#options.runDirectory, "released.json");
  }

  startEngine(): void {
    if (this.#isOff) {
      this.#saveEnded("the VM is stopped");
      this.#state = "ended";
      void this.#options.supply.kill();
      this.#options.onChanged();
      return;
    }
    if (this.#options.migration.reconcile(this.#options.assignment().migration)) {
      this.#state = "migrating";
      this.#options.onChanged();
      return;
    }
    this.#state = "running";
    try {
      const { spares, program } = this.#options;
      const child = spares?.take(this.#options.runDirectory) ?? forkEngine(program, this.#options.runDirectory);
      this.#superviseEngine(new EngineProcess(child));
    } catch (error) {
      // The host has no memory for another process.
      this.lastError = messageOf(error);
      this.#log.error({ error }, "cannot start an engine");
      this.#scheduleRestart(FORK_RETRY_MS);
    }
    this.#options.onChanged();
  }

  #superviseEngine(engine: EngineProcess): void {
    this.#engine = engine;
    engine.onEnded = (ended) => this.#onEngineExit(ended);
    this.#log.info({ pid: engine.pid }, "started an engine");
    this.#options.onStarted(engine);
    this.#appliedColdStart = undefined;
    this.#reconcileColdStart();
  }

  #onEngineExit(exit: EngineEnded): void {
    const ended: EngineEnded = this.#isOff ? { ...exit, reason: "ended" } : exit;
    this.#saveFinalState(ended);
    this.#engine = undefined;
    this.report = undefined;
    this.#options.onEnded(ended);
    if (!this.#skipBackoff) {
      this.#recordExit(ended);
    }
    if (ended.reason === "fenced" || ended.reason === "ended") {
      void this.#options.supply.kill();
    }
    if (this.#state === "running") {
      this.#planNext(ended);
    }
    for (const resolve of this.#exitWaiters) {
      resolve();
    }
    this.#exitWaiters.clear();
    this.#options.onChanged();
  }

  /** Runs even while the agent stops: the next agent must not boot a guest that shut itself down meanwhile. */
  #saveFinalState({ reason, message }: EngineEnded): void {
    if (reason === "ended") {
      this.#saveEnded(message);
    } else if (reason === "released" && !this.#skipBackoff) {
      tryWriteStateFile(this.#releasedPath, { version: 1, message }, this.#log);
    }
  }

  #recordExit({ reason, message, uptimeMs }: EngineEnded): void {
    if (reason === undefined && this.#state === "running") {
      this.#options.onFault({ component: "engine", code: "EngineFailed", message });
    }
    if (reason === undefined || reason === "failed") {
      this.lastError = message;
      this.#log.error({ reason, livedMs: uptimeMs }, message);
    }
  }

  #planNext(ended: EngineEnded): void {
    // A new engine would boot a guest that shut itself down just before its engine was to be replaced.
    const skipBackoff = this.#skipBackoff && ended.reason !== "ended";
    this.#skipBackoff = false;
    if (skipBackoff) {
      this.#scheduleRestart(0);
      return;
    }
    const decision = decideRestart(ended, this.#history);
    if (decision.tag === "rest") {
      this.#state = ended.reason === "released" ? "released" : "ended";
      return;
    }
    this.#history = decision.history;
    this.#scheduleRestart(decision.afterMs);
  }

  #scheduleRestart(afterMs: number): void {
    this.#state = "waiting";
    this.#restartTimer = setTimeout(() => {
      // The start waits for pending work on QEMU, so that the new engine is given the QEMU that really exists.
      void this.#options.supply.discardOutdatedStandby().then(() => {
        if (this.#state === "waiting") {
          this.#restartsCount += 1;
          this.startEngine();
        }
      });
    }, afterMs);
  }
}
