/**
 * QEMU lifecycle of one guest: adopts a running QEMU, and starts and kills QEMUs at the engine's request.
 *
 * Invariants:
 * - A guest has at most one QEMU. Starts and kills are queued, and requests of an engine that has exited are dropped.
 * - A QEMU is started with the disks and arguments that its engine was given, whatever has been assigned since.
 * - No engine gets the pod of a later instance, to whose volumes it would apply the earlier one's replica record.
 * - A QEMU that waits for incoming state is passed to the next engine, unless the assigned disks or arguments have changed.
 * - Waiting for a pod blocks nothing else: the wait ends when the engine exits or withdraws its request.
 */
import { mkdirSync } from "node:fs";
import { SerialQueue } from "../../lib/serial-queue.ts";
import { messageOf } from "../../lib/failure.ts";
import type {
  AgentMessage,
  DiskAssignment,
  FoundGuest,
  GuestAssignment,
  GuestShape,
  QemuOrigin,
} from "../../replication/core/assignment.ts";
import { volumeSetOf } from "../../replication/engine/volumes/record-reader.ts";
import type { Log } from "../../platform/telemetry/log.ts";
import { type GuestLauncher, type LaunchedGuest, LaunchFailure } from "./guest-launcher.ts";
import { killProcess } from "../../platform/linux/linux-process.ts";
import { readRunState } from "../../platform/qemu/qmp-query.ts";

export type GuestSupplyOptions = {
  readonly launcher: GuestLauncher;
  /** Returns the guest's current assignment. */
  readonly assignment: () => GuestAssignment;
  readonly runDirectory: string;
  readonly log: Log;
  /** Called when a property of the supply has changed. */
  readonly onChanged: () => void;
  /** Called when a start was refused because another instance is assigned. Only a new engine can get that one's QEMU. */
  readonly onInstanceChanged: () => void;
  /** Called with a user-facing message when something failed. */
  readonly onError: (errorMessage: string) => void;
};

/** An engine's request for a QEMU. */
export type QemuRequest = {
  readonly as: GuestShape;
  /** Start a new QEMU even if one is running. */
  readonly fresh: boolean;
  /** Returns false once the requesting engine has exited. */
  readonly isWanted: () => boolean;
  readonly respond: (message: Extract<AgentMessage, { readonly tag: "guestFound" | "guestFailed" }>) => void;
};

/** A QEMU's startup configuration. */
type Origin = { readonly qemu: QemuOrigin; readonly disks: readonly DiskAssignment[] };

/** The run state of a QEMU that has waited since it was started as a standby. */
const WAITING_STATE = "inmigrate";
const MONITOR_TIMEOUT_MS = 2_000;

export class GuestSupply {
  readonly #options: GuestSupplyOptions;
  #launched: LaunchedGuest | undefined;
  /** The origin given to the latest engine. */
  #pinnedOrigin: Origin | undefined;
  #launching: AbortController | undefined;
  #awaitedShape: GuestShape | undefined;
  /** The QEMU that was killed on request. */
  #failedPid: number | undefined;
  readonly #queue = new SerialQueue();

  constructor(options: GuestSupplyOptions) {
    this.#options = options;
  }

  /** The QEMU that runs, if any. */
  get found(): FoundGuest | undefined {
    return this.#launched?.found;
  }

  /** The configuration of the running QEMU, or else of the next one. An engine's disks must match those of its QEMU. */
  get origin(): Origin {
    const { qemu, disks } = this.#launched ?? this.#pinnedOrigin ?? this.#options.assignment();
    return { qemu, disks };
  }

  /** Returns the origin for a new engine, which applies to every QEMU that it requests. */
  pinOrigin(): Origin {
    const { qemu, disks } = this.#launched ?? this.#options.assignment();
    this.#pinnedOrigin = { qemu, disks };
    return this.#pinnedOrigin;
  }

  /** True if the assigned QEMU arguments or disks differ from those of the running QEMU. */
  get hasPendingChange(): boolean {
    return this.#launched !== undefined && this.#isOutdated(this.#launched);
  }

  /** True if there is no QEMU, and only a new engine would get one with the current assignment. */
  get needsNewEngine(): boolean {
    return this.#launched === undefined && this.#isOutdated(this.origin);
  }

  #isOutdated(origin: Origin): boolean {
    const { qemu, disks } = this.#options.assignment();
    return JSON.stringify([qemu, disks]) !== JSON.stringify([origin.qemu, origin.disks]);
  }

  /** The shape of the QEMU pod that is being waited for. */
  get awaitedShape(): GuestShape | undefined {
    return this.#awaitedShape;
  }

  /** True from a requested kill until the guest has a new QEMU. */
  get wasKilledOnRequest(): boolean {
    return this.#failedPid !== undefined;
  }

  /** Resolves when all queued operations are done. */
  get settled(): Promise<void> {
    return this.#queue.settled;
  }

  /**
   * Adopts a running QEMU. Returns false while its state is unknown: an engine that assumed it was gone would have it killed.
   */
  async adopt(): Promise<boolean> {
    const { launcher, assignment, runDirectory, log } = this.#options;
    let isKnown = false;
    await this.#enqueue(async () => {
      mkdirSync(runDirectory, { recursive: true, mode: 0o700 });
      this.#launched = await launcher.adopt(assignment());
      isKnown = true;
      if (this.#launched !== undefined) {
        log.info({ pid: this.#launched.found.pid }, "adopted a QEMU that runs already");
      }
    });
    return isKnown;
  }

  /**
   * Kills a waiting standby QEMU with outdated disks or arguments, or whose pod was withdrawn. Call before starting an engine, which
   * treats such a QEMU as new. Resolves after all previously queued operations.
   */
  discardOutdatedStandby(): Promise<void> {
    return this.#enqueue(async () => {
      if (this.hasPendingChange || this.#options.assignment().launcherPods?.length === 0) {
        await this.#killIfWaiting("the assignment has changed");
      }
    });
  }

  /**
   * Kills a standby QEMU that has never run. It cannot respond to the power button, so its pod would otherwise stay for the VM's
   * whole grace period, which is an hour for Windows. Call when no engine uses its monitor.
   */
  discardStandby(): Promise<void> {
    return this.#enqueue(() => this.#killIfWaiting("the VM has left this node"));
  }

  async #killIfWaiting(reason: string): Promise<void> {
    const { found } = this;
    if (found?.startedAs === "standby" && (await readRunState(found.qmpPath, MONITOR_TIMEOUT_MS)) === WAITING_STATE) {
      this.#options.log.info({ pid: found.pid, reason }, "killing a waiting QEMU");
      this.#launched = undefined;
      await this.#options.launcher.kill(this.#options.assignment().guest);
    }
  }

  /** Provides a QEMU for an engine, and cancels any start in progress. */
  provide(request: QemuRequest): void {
    this.cancel();
    void this.#enqueue(() => this.#provide(request));
  }

  /** Aborts a start in progress. */
  cancel(): void {
    this.#launching?.abort();
  }

  /** Resolves when the guest has no QEMU; `onKilled` is called then with the pid of the one that it had, or 0. */
  kill(onKilled?: (pid: number) => void): Promise<void> {
    this.cancel();
    return this.#enqueue(async () => {
      const { pid = 0 } = this.found ?? {};
      this.#launched = undefined;
      await this.#options.launcher.kill(this.#options.assignment().guest);
      onKilled?.(pid);
    });
  }

  /** A QEMU that never ran ignores the power button, so its pod would stay for the whole grace period. */
  killUnclaimed(): Promise<void> {
    return this.#enqueue(async () => {
      await this.#options.launcher.killUnclaimed?.(this.#options.assignment());
    });
  }

  /** Kills QEMU to simulate a fault, to which the engine reacts. Returns false if there is no QEMU. */
  fail(): boolean {
    const { found } = this;
    if (found === undefined) {
      return false;
    }
    this.#failedPid = found.pid;
    void killProcess(found, this.#options.log);
    return true;
  }

  /** To be called when a QEMU was seen to die; returns whether it was this guest's. */
  recordExit(pid: number): boolean {
    const isOurs = this.found?.pid === pid;
    this.#launched = isOurs ? undefined : this.#launched;
    return isOurs;
  }

  async #provide({ as, fresh, isWanted, respond }: QemuRequest): Promise<void> {
    if (!isWanted()) {
      return;
    }
    if (!fresh && this.#launched !== undefined) {
      respond({ tag: "guestFound", started: false, ...this.#launched.found });
      return;
    }
    const { launcher, assignment, log, onChanged } = this.#options;
    // QEMU gets the disks that this engine knows, not those of an assignment that came since.
    const desired = { ...assignment(), ...this.origin };
    this.#launched = undefined;
    const launching = new AbortController();
    this.#launching = launching;
    const onWaiting = (): void => {
      if (this.#awaitedShape !== as) {
        this.#awaitedShape = as;
        onChanged();
      }
    };
    try {
      this.#checkInstance(desired);
      this.#launched = await launcher.start(desired, as, {
        signal: launching.signal,
        onWaiting,
        readLauncherPods: () => {
          this.#checkInstance(desired);
          return assignment().launcherPods;
        },
      });
      this.#failedPid = undefined;
      const { found } = this.#launched;
      log.info({ pid: found.pid, as }, "QEMU is ready");
      respond({ tag: "guestFound", started: true, ...found });
    } catch (error) {
      this.#onStartFailed(error, respond);
    } finally {
      this.#launching = undefined;
      this.#awaitedShape = undefined;
      onChanged();
    }
  }

  /** Fails a start for an instance that is no longer assigned, because the assigned pods are those of its successor. */
  #checkInstance(desired: Origin): void {
    const assigned = this.#options.assignment();
    if (assigned.qemu.tag === "pod" && volumeSetOf(desired) !== volumeSetOf(assigned)) {
      void this.kill();
      this.#options.onInstanceChanged();
      const message = `another instance of ${assigned.guest} is assigned: starting again with its volumes`;
      throw new LaunchFailure({ code: "WrongOrigin", origin: desired.qemu.tag }, message);
    }
  }

  /** Notifies the engine of a failed start, unless the start was cancelled. */
  #onStartFailed(error: unknown, respond: QemuRequest["respond"]): void {
    if (error instanceof LaunchFailure && error.detail.code === "StartCancelled") {
      return;
    }
    const message = this.#recordError(error, "cannot start a QEMU");
    respond({ tag: "guestFailed", message });
  }

  /** Runs after all previously queued operations. An error is reported and does not stop the queue. */
  #enqueue(work: () => Promise<void>): Promise<void> {
    return this.#queue.run(work).catch((error: unknown) => {
      this.#recordError(error, "a QEMU operation for the engine failed");
    });
  }

  #recordError(error: unknown, message: string): string {
    const errorMessage = messageOf(error);
    this.#options.onError(errorMessage);
    this.#options.log.error({ error }, message);
    return errorMessage;
  }
}
